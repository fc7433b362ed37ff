//! `JSON.*` against a real node. `json.txt` has the cases, and explains their form.

use std::rc::Rc;

use resp::{ParsedReply, Reply, ReplyLimits, ReplyParser};

use crate::client::{Client, NOW};
use crate::lone::Lone;

struct Session(Client, Lone);

impl Session {
    fn start() -> Self {
        let mut client = Client::new();
        let node = Lone::start(NOW);
        client.view.has_one_primary = true;
        client.session.enter(Rc::clone(&node.hub));
        Self(client, node)
    }

    fn ask(&mut self, line: &str) -> String {
        let bytes = self.0.reply_to(line, &mut self.1);
        match ReplyParser::new(ReplyLimits::default()).parse(&bytes) {
            Ok(ParsedReply::Complete { reply, consumed }) if consumed == bytes.len() => {
                show(&reply)
            }
            other => panic!("{line}: {other:?}"),
        }
    }
}

fn show(reply: &Reply) -> String {
    let text = String::from_utf8_lossy;
    match reply {
        Reply::Bulk(bytes) => text(bytes).into_owned(),
        Reply::Simple(bytes) => format!("+{}", text(bytes)),
        Reply::Error(bytes) => format!("-{}", text(bytes)),
        Reply::Integer(number) => format!(":{number}"),
        Reply::Null | Reply::NullArray => "nil".to_owned(),
        Reply::Array(all) => format!("({})", Vec::from_iter(all.iter().map(show)).join(" ")),
        Reply::Map(all) => {
            all.iter().map(|(name, it)| format!("<{} {}>", show(name), show(it))).collect()
        }
        other => format!("{other:?}"),
    }
}

#[test]
fn commands_answer_as_documented_and_errors_change_nothing() {
    let mut wrong = String::new();
    for part in include_str!("json.txt").split("\n\n") {
        let mut session = Session::start();
        for line in part.lines().filter(|line| !line.starts_with('#')) {
            let (command, expected) = line.split_once(" -> ").unwrap_or((line, ""));
            let before = expected.starts_with('-').then(|| session.ask("DUMP k"));
            let answered = session.ask(command);
            let is_right = match before {
                Some(before) => answered.starts_with(expected) && session.ask("DUMP k") == before,
                None if expected.is_empty() => !answered.starts_with('-'),
                None => answered == expected,
            };
            if !is_right {
                wrong += &format!("{line}\n    but {answered}\n");
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn what_is_too_deep_or_too_costly_is_refused() {
    let mut session = Session::start();
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert_eq!(session.ask(&format!("JSON.SET k $ {}", nested(127))), "+OK");
    assert_eq!(session.ask(&format!("JSON.SET long $ '[\"{}\"]'", "a".repeat(60_000))), "+OK");
    for (line, expected) in [
        (format!("JSON.SET k $ {}", nested(128)), "-ERR invalid JSON: recursion limit exceeded"),
        (format!("JSON.SET k $[0] {}", nested(127)), "-ERR recursion limit exceeded"),
        ("JSON.ARRAPPEND k $..* []".to_owned(), "-ERR recursion limit exceeded"),
        ("JSON.DEL k $..*..*..*..*..*..*".to_owned(), "-LIMIT"),
        (format!("JSON.DEL k ${}", "[0,0,0,0]".repeat(40)), "-LIMIT"),
        (format!("JSON.DEL k ${}", "[*]".repeat(2_000)), "-ERR invalid path: it has more"),
        ("JSON.DEL k $[?@[?@[?@[?@]]]]".to_owned(), "-ERR invalid path: too many levels"),
        ("JSON.DEL long '$[?@=~\"(a?){3000}b\"]'".to_owned(), "-LIMIT"),
        ("JSON.DEL long '$[?@=~\"(a{999}){999}\"]'".to_owned(), "-ERR invalid path: a regular"),
        (format!("JSON.GET k INDENT {}", "x".repeat(1 << 16)), "-LIMIT"),
    ] {
        let answered = session.ask(&line);
        assert!(answered.starts_with(expected), "{line:.60}: {answered:.100}");
        assert_eq!(session.ask("JSON.GET k"), nested(127));
    }
}
