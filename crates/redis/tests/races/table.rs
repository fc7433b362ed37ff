//! Parses `races.txt`, for tests that run its rows on two datacenters.

use resp::Reply;

const TEXT: &str = include_str!("races.txt");

/// The line that lets time pass, and for how long.
pub(crate) const PAUSE: &str = "pause";
pub(crate) const PAUSE_MS: u64 = 100;

/// One thing that both sides do.
#[derive(Debug, Default)]
pub(crate) struct Race {
    pub(crate) name: &'static str,
    pub(crate) key: String,
    pub(crate) both: Vec<String>,
    pub(crate) left: Vec<String>,
    pub(crate) right: Vec<String>,
    /// The command run at every node and its expected reply; none if nodes need only agree.
    pub(crate) shows: Vec<(String, Option<&'static str>)>,
}

/// Every row, each with a key of its own.
pub(crate) fn races() -> Vec<Race> {
    let mut races: Vec<Race> = Vec::new();
    for line in TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (word, rest) = line.split_once(' ').expect("a line has a word and more");
        if word == "*" {
            let key = format!("race:{}", races.len());
            races.push(Race { name: rest, key, ..Race::default() });
            continue;
        }
        let race = races.last_mut().expect("a name comes first");
        let with_key = rest.replace('$', &race.key);
        match word {
            "both" => race.both.push(with_key),
            "left" => race.left.push(with_key),
            "right" => race.right.push(with_key),
            "shows" => {
                let (asked, answer) = rest.split_once(" = ").expect("an answer");
                race.shows.push((asked.replace('$', &race.key), Some(answer)));
            }
            "agrees" => race.shows.push((with_key, None)),
            _ => panic!("{line}"),
        }
    }
    assert!(races.len() > 20 && races.iter().all(|race| !race.shows.is_empty()));
    races
}

/// Shows a reply as the table writes it.
pub(crate) fn show(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
        Reply::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Reply::Integer(number) => number.to_string(),
        Reply::Array(all) => all.iter().map(show).collect::<Vec<_>>().join(" "),
        Reply::Null | Reply::NullArray => "nothing".to_owned(),
        other => panic!("{other:?} is not of this protocol"),
    }
}
