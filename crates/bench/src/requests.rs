//! The kinds of request, and their bytes.
//!
//! A command is a template, in whose words these are replaced:
//!
//! | | by |
//! |---|---|
//! | `{key}` | the number of the request's key |
//! | `{other}` | the number of any key |
//! | `{few}` | the number of the key's collection; there are few, so that each grows large |
//! | `{random}` | a number below a million |
//! | `{count}` | a number from 1 to 100 |
//! | `{value}` | the value |

use std::io::Write as _;

const COLLECTIONS: u64 = 16;

/// A limiter with a fixed window. `LIMIT` has its hash.
const LIMITER: &str = "local count = redis.call('INCR', KEYS[1]) \
    if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end \
    if count > tonumber(ARGV[2]) then return 0 end return 1";
const LIMIT: &str =
    "EVALSHA 26823b6e604d1641cdb6331a727d53fe83f8ab50 1 bench:limit:{key} 60000 100";

const SET: &str = "SET bench:{key} {value}";
const SET_EX: &str = "SET bench:{key} {value} EX 3600";
const LPUSH: &str = "LPUSH bench:list:{few} {value}";
const ZADD: &str = "ZADD bench:zset:{few} {random} bench:{key}";
const INDEX: &str = "ZADD bench:index 0 bench:{key}";
const STOCK: &str = "BOUNDED.ADD bench:stock:{key} 1000000000";
const MGET: &str = "MGET bench:{key} bench:{other} bench:{other} bench:{other} bench:{other} \
    bench:{other} bench:{other} bench:{other} bench:{other} bench:{other}";
const HSET_5: &str =
    "HSET bench:record:{key} f0 {random} f1 {random} f2 {random} f3 {random} f4 {random}";
const HSET_10: &str = "HSET bench:profile:{key} f0 {random} f1 {random} f2 {random} f3 {random} \
    f4 {random} f5 {random} f6 {random} f7 {random} f8 {random} f9 {random}";

/// One kind of request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) name: &'static str,
    pub(crate) command: &'static str,
    /// What each key needs before the run, so that the command finds something.
    pub(crate) preload: Option<&'static str>,
}

/// Makes the bytes of requests.
#[derive(Debug)]
pub struct Encoder {
    pub(crate) rng: fastrand::Rng,
    pub(crate) keys_count: u64,
    /// Values are parts of it. If all were alike, compression would leave little of them on disk.
    text: Vec<u8>,
    value: std::ops::Range<usize>,
    word: Vec<u8>,
}

const fn action(name: &'static str, command: &'static str) -> Action {
    Action { name, command, preload: None }
}

pub(crate) static ACTIONS: [Action; 29] = [
    action("get", "GET bench:{key}").after(SET),
    action("set", SET),
    action("insert", SET),
    action("modify", "GET bench:{key}").after(SET),
    action("setex", SET_EX),
    action("expire", "EXPIRE bench:{key} 3600").after(SET_EX),
    action("del", "DEL bench:{key}"),
    action("mget", MGET).after(SET),
    action("lock", "SET bench:lock:{key} {random} NX PX 30000"),
    action("incr", "INCR bench:count:{key}"),
    action("limit", LIMIT),
    action("hset", "HSET bench:hash:{few} bench:{key} {value}"),
    action("hset5", HSET_5),
    action("hgetall", "HGETALL bench:profile:{key}").after(HSET_10),
    action("sadd", "SADD bench:set:{few} bench:{key}"),
    action("zadd", ZADD),
    action("zincrby", "ZINCRBY bench:zset:{few} {count} bench:{key}").after(ZADD),
    action("zscore", "ZSCORE bench:zset:{few} bench:{key}").after(ZADD),
    action("zrank", "ZREVRANK bench:zset:{few} bench:{key}").after(ZADD),
    action("zrange", "ZRANGE bench:zset:{few} 0 9 REV").after(ZADD),
    action("index", INDEX),
    action("scan", "ZRANGEBYLEX bench:index [bench:{key} + LIMIT 0 {count}").after(INDEX),
    action("lpush", LPUSH),
    action("rpop", "RPOP bench:list:{few}").after(LPUSH),
    action("lrange", "LRANGE bench:list:{few} 0 99").after(LPUSH),
    action("xadd", "XADD bench:stream:{few} * field {value}"),
    action("publish", "PUBLISH bench:channel:{few} {value}"),
    action("stock", STOCK),
    action("take", "BOUNDED.TAKE bench:stock:{key} 1").after(STOCK),
];

impl Action {
    const fn after(self, preload: &'static str) -> Self {
        Self { preload: Some(preload), ..self }
    }

    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        ACTIONS.iter().find(|action| action.name == name)
    }

    /// Whether each request is about a key that was not there.
    pub(crate) fn is_insert(&self) -> bool {
        matches!(self.name, "insert" | "index")
    }

    /// The command that follows the reply, and counts as a part of the request.
    pub(crate) fn write_back(&self) -> Option<&'static str> {
        (self.name == "modify").then_some(SET)
    }

    /// The script that the server must have.
    pub(crate) fn script(&self) -> Option<&'static str> {
        (self.command == LIMIT).then_some(LIMITER)
    }
}

/// How many different values an encoder has; a prime, so that it reaches all.
const VALUES_COUNT: usize = 65_521;

impl Encoder {
    /// An encoder whose numbers depend on the seed alone.
    #[must_use]
    pub fn new(seed: u64, keys_count: u64, value_size: usize) -> Self {
        let rng = fastrand::Rng::with_seed(seed);
        let mut letters = rng.clone();
        let text = (0..value_size + VALUES_COUNT).map(|_| letters.u8(b'a'..=b'z')).collect();
        Self { rng, keys_count, text, value: 0..value_size, word: Vec::new() }
    }

    /// Appends the command of a template.
    pub(crate) fn encode(&mut self, out: &mut Vec<u8>, template: &str, key: u64) {
        let mut writer = resp::Writer::new(out, resp::Protocol::Resp2);
        writer.array(template.split(' ').count());
        for word in template.split(' ') {
            let Some((prefix, name)) = word.split_once('{') else {
                writer.bulk(word.as_bytes());
                continue;
            };
            let (number, digits) = match name {
                "value}" => {
                    let start = (self.value.end + 1) % VALUES_COUNT;
                    self.value = start..start + self.value.len();
                    writer.bulk(&self.text[self.value.clone()]);
                    continue;
                }
                "key}" => (key, 12),
                "other}" => (self.rng.u64(..self.keys_count.max(1)), 12),
                "few}" => (key % COLLECTIONS, 1),
                "random}" => (self.rng.u64(..1_000_000), 1),
                "count}" => (self.rng.u64(1..=100), 1),
                _ => unreachable!("{word} is in no template"),
            };
            self.word.clear();
            write!(self.word, "{prefix}{number:0digits$}").expect("a vector grows");
            writer.bulk(&self.word);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_become_commands() {
        let (mut encoder, mut out) = (Encoder::new(1, 10, 2), Vec::new());
        encoder.encode(&mut out, "HSET a:{few} b:{key} {value}", 17);
        let head = b"*4\r\n$4\r\nHSET\r\n$3\r\na:1\r\n$14\r\nb:000000000017\r\n$2\r\n";
        assert_eq!(out, [head, &encoder.text[3..5], b"\r\n"].concat());
        for action in &ACTIONS {
            encoder.encode(&mut out, action.command, 1);
        }
    }
}
