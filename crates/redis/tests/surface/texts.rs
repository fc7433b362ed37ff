//! `TEXT.*` against a real node: replies, contexts, refusals, and the commands on whole keys.

use crate::client::{Client, NOW};
use crate::lone::Lone;

/// A client of a node.
struct Editor(Client, Lone);

impl Editor {
    fn with_text(text: &str) -> Self {
        let mut editor = Self(Client::new(), Lone::start(NOW));
        editor.ask(&format!("TEXT.EDIT k 0 0 {text}"));
        editor
    }

    /// Returns the lines of the reply, without the sizes of arrays and strings.
    fn ask(&mut self, line: &str) -> Vec<String> {
        let reply = String::from_utf8(self.0.reply_to(line, &mut self.1)).expect("it is text");
        reply.lines().filter(|line| !line.starts_with(['$', '*'])).map(str::to_owned).collect()
    }

    #[track_caller]
    fn check(&mut self, line: &str, expected: &str) {
        assert_eq!(self.ask(line), [expected], "{line}");
    }
}

#[test]
fn indexes_count_characters_and_an_absent_key_is_empty() {
    let mut editor = Editor::with_text("\u{1f426}\u{e9}c");
    editor.check("TEXT.EDIT k 1 1 ab 4 0 d", ":5");
    editor.check("TEXT.GET k", "\u{1f426}abcd");
    editor.check("TEXT.LEN k", ":5");
    editor.check("TYPE k", "+text");
    editor.check(r#"TEXT.EDIT k 0 5 """#, ":0");
    editor.check("EXISTS k", ":0");
    editor.check("TEXT.GET k", "");
    editor.check("TEXT.LEN k", ":0");
}

#[test]
fn indexes_refer_to_the_text_of_the_context() {
    let mut editor = Editor::with_text("cat");
    let context = editor.ask("TEXT.GET k WITHCONTEXT").remove(1);
    editor.check("TEXT.EDIT k 0 0 wild", ":7");
    let next = editor.ask(&format!("TEXT.EDIT k CONTEXT {context} 3 0 s")).remove(0);
    editor.ask(&format!("TEXT.EDIT k CONTEXT {next} 4 0 ! 0 1 b"));
    editor.check("TEXT.GET k", "wildbats!");
}

#[test]
fn invalid_commands_change_nothing() {
    let mut editor = Editor::with_text("abc");
    let foreign = editor.ask("TEXT.GET other WITHCONTEXT").remove(1);
    editor.check("SET string v", "+OK");
    for (line, expected) in [
        ("TEXT.EDIT k 0 0 x 5 0 y", "-ERR an edit reaches beyond the end of the text, which has 4"),
        ("TEXT.EDIT k 1 9223372036854775807 x", "-ERR an edit reaches beyond"),
        ("TEXT.EDIT k -1 0 x", "-ERR value is out of range"),
        ("TEXT.EDIT k 0 -1 x", "-ERR value is out of range"),
        (r#"TEXT.EDIT k 0 0 x 0 0 "\xff""#, "-ERR text is not valid UTF-8"),
        ("TEXT.EDIT k 0 0 x 1", "-ERR wrong number of arguments"),
        ("TEXT.EDIT k CONTEXT 00 0", "-ERR wrong number of arguments"),
        ("TEXT.EDIT k CONTEXT nonsense 0 0 x", "-ERR this context was not issued"),
        (&format!("TEXT.EDIT k CONTEXT {foreign} 0 0 x"), "-ERR this context was not issued"),
        (&format!("STARLING RESOLVE other {foreign} v"), "-ERR this context was not issued"),
        ("TEXT.GET k CONTEXT", "-ERR syntax error"),
        ("TEXT.EDIT string 0 0 x", "-WRONGTYPE"),
        ("TEXT.GET string", "-WRONGTYPE"),
        ("GET k", "-WRONGTYPE"),
        ("RPUSH k x", "-WRONGTYPE"),
    ] {
        let reply = editor.ask(line).concat();
        assert!(reply.starts_with(expected), "{line}: {reply}");
        editor.check("TEXT.GET k", "abc");
    }
}

#[test]
fn a_text_is_copied_renamed_and_replaced_with_its_expiry() {
    let mut editor = Editor::with_text("na\u{ef}ve");
    editor.check("EXPIRE k 100", ":1");
    editor.check("TEXT.EDIT k 5 0 !", ":6");
    editor.check("TEXT.EDIT copy 0 0 something", ":9");
    editor.check("COPY k copy REPLACE", ":1");
    editor.check("RENAME copy renamed", "+OK");
    editor.check("TEXT.GET renamed", "na\u{ef}ve!");
    editor.check("TTL renamed", ":100");
    editor.check("OBJECT ENCODING renamed", "text");
    editor.check("SET k v", "+OK");
    editor.check("TYPE k", "+string");
}
