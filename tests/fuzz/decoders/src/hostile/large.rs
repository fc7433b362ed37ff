//! Large values, and the short commands that can make much more of them.

use super::target::{Target, Words};
use super::{fill_shape, pick};
use crate::Script;

/// So many elements times the long name are more than any command may take.
const ELEMENTS_COUNT: usize = 20_000;
const LONG_SIZE: usize = 60_000;

/// The last bit of a bitmap: within the largest string, the largest answer, the largest bitmap.
const OFFSETS: [u64; 4] = [400_000_000, 2_000_000_000, 2_000_000_000, (1 << 32) - 1];

/// A key with a large value.
pub(super) struct Large {
    key: String,
    shapes: Vec<&'static str>,
}

impl Large {
    /// Chooses a value, and stores it.
    pub(super) fn build(target: &mut Target, script: &mut Script<'_>) -> Self {
        let kinds =
            ["hash", "hash", "list", "set", "zset", "stream", "text", "json", "bitmap", "bitmap"];
        let kind = *pick(&kinds, script);
        let key = "k".repeat(*pick(&[2, 2, 2, 2_000], script));
        let each = |words: fn(usize) -> String| (0..ELEMENTS_COUNT).map(words).collect::<String>();
        let names = each(|number| format!(" v{number}"));
        let lines = match kind {
            "hash" => vec![
                format!("HSET {key}{}", each(|number| format!(" v{number} 1"))),
                format!("HEXPIRE {key} 1000 FIELDS {ELEMENTS_COUNT}{names}"),
            ],
            "list" => vec![format!("RPUSH {key}{names}")],
            "set" => vec![format!("SADD {key}{names}")],
            "zset" => vec![format!("ZADD {key}{}", each(|number| format!(" 1 v{number}")))],
            "stream" => {
                let add = format!("for i = 1, {ELEMENTS_COUNT} do redis.call(unpack(ARGV)) end");
                let add = ["EVAL", &add, "0", "XADD", &key, "*", "f", "v"];
                target.send(&add.map(Vec::from).into());
                vec![
                    format!("XGROUP CREATE {key} g 0"),
                    format!("XREADGROUP GROUP g v COUNT 10000 STREAMS {key} >"),
                ]
            }
            "json" => {
                vec![format!("JSON.SET {key} $ [[]{}]", each(|number| format!(",[{number}]")))]
            }
            "text" => vec![format!("TEXT.EDIT {key} 0 0 {}", "a".repeat(ELEMENTS_COUNT))],
            _ => vec![format!("SETBIT {key} {} 1", pick(&OFFSETS, script))],
        };
        for line in lines {
            let reply = target.send_line(&line);
            assert!(!reply.starts_with(b"-"), "{}", reply.escape_ascii());
        }
        let lines = include_str!("growth.txt").lines();
        let own = lines.skip_while(|line| *line != format!("[{kind}]")).skip(1);
        Self { key, shapes: own.take_while(|line| !line.starts_with('[')).collect() }
    }

    /// Chooses a command on it.
    pub(super) fn command(&self, script: &mut Script<'_>) -> Words {
        let shape = *pick(&self.shapes, script);
        let mut words = fill_shape(shape, script);
        for word in &mut words {
            match &word[..] {
                b"BIG" => *word = self.key.clone().into(),
                b"LONG" => *word = vec![b'k'; LONG_SIZE],
                _ => {}
            }
        }
        words
    }
}
