//! `docs/redis/races.md` shows the rows of `races.txt`; `STARLING_REWRITE=1` writes it again.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::table::{PAUSE, Race, races};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/redis/races.md");

/// Everything from this line on is generated.
const MARK: &str = "<!-- Written from crates/redis/tests/races/races.txt by its test. -->\n";

fn cell(race: &Race, lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let code = |line: &str| match line {
        PAUSE => "a pause".to_owned(),
        _ => format!("`{}`", line.replace(&race.key, "k")),
    };
    lines.into_iter().map(|line| code(line.as_ref())).collect::<Vec<_>>().join("<br>")
}

fn tables() -> String {
    let (mut topics, mut rows) = (Vec::new(), BTreeMap::<_, String>::new());
    for race in races() {
        let (topic, rule) = race.name.split_once(": ").expect("a name begins with its topic");
        if !topics.contains(&topic) {
            topics.push(topic);
        }
        let shown = race.shows.iter().map(|(asked, answer)| {
            format!("{} gives {}", cell(&race, [asked]), answer.unwrap_or("the same everywhere"))
        });
        let shown = shown.collect::<Vec<_>>().join("<br>");
        let [both, left, right] = [&race.both, &race.left, &race.right].map(|all| cell(&race, all));
        let rows = rows.entry(topic).or_default();
        writeln!(rows, "| {rule} | {both} | {left} | {right} | {shown} |").expect("a string grows");
    }
    let head =
        "| rule | before | one side | the other, later | afterwards |\n|---|---|---|---|---|";
    let table = |topic: &&str| {
        format!("\n## {}{}\n\n{head}\n{}", topic[..1].to_uppercase(), &topic[1..], rows[topic])
    };
    topics.iter().map(table).collect()
}

#[test]
fn the_document_shows_every_race() {
    let document = std::fs::read_to_string(PATH).unwrap();
    let (introduction, _) = document.split_once(MARK).expect("the document has the mark");
    let expected = format!("{introduction}{MARK}{}", tables());
    if std::env::var_os("STARLING_REWRITE").is_some() {
        std::fs::write(PATH, &expected).unwrap();
    } else {
        assert!(document == expected, "races.md is out of date: run with STARLING_REWRITE=1");
    }
}
