//! What each command costs as its key grows, and as the database does: the rows that it touches and
//! the bytes that it writes. `complexity.txt` has the cases, and explains their form.

use std::collections::BTreeSet;

use storage::Effort;

use crate::client::{Client, NOW};
use crate::lone::Lone;

const CASES: &str = include_str!("complexity.txt");

/// Half of the smaller key is still more than the 1,024 elements up to which some commands scan.
const SMALL: Sizes = Sizes { key: 2_200, database: 1_200 };
const GROWTH: u64 = 3;

/// What any command may cost more, for where random choices fall.
const SCATTER: Effort = Effort { rows_count: 260, written_size: 500 };

#[derive(Clone, Copy)]
struct Sizes {
    key: u64,
    database: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    /// Constant or logarithmic.
    Flat,
    Linear,
    Worse,
}

/// A line of the file.
#[derive(Clone, Copy)]
struct Line {
    class: &'static str,
    commands: &'static str,
}

fn lines(text: &'static str) -> impl Iterator<Item = Line> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("//"));
    lines.map(|line| {
        let (class, commands) = line.split_once(' ').expect("a class and commands");
        Line { class, commands: commands.trim() }
    })
}

/// Runs the cases in order on a new node.
fn measure(filling: Line, cases: &[Line], sizes: Sizes) -> Vec<Effort> {
    let mut client = Client::new();
    let mut node = Lone::start(NOW);
    node.offer_ranks();
    client.view.has_one_primary = true;
    let mut run = |commands: &str, count: u64| {
        for command in commands.split("; ") {
            let command = command.replace('@', &(count / 2).to_string());
            for number in 1..=if command.contains('#') { count } else { 1 } {
                let reply = client.reply_to(&command.replace('#', &number.to_string()), &mut node);
                assert!(reply[0] != b'-', "{command}: {}", reply.escape_ascii());
            }
        }
        node.touched.clear();
        node.take_effort()
    };
    run("SET other:# v EX 1000#", sizes.database);
    run(filling.commands, sizes.key);
    cases.iter().map(|case| run(case.commands, sizes.key)).collect()
}

fn growth(small: Effort, large: Effort) -> Growth {
    let is_within = |percent: u64| {
        large.rows_count <= small.rows_count * percent / 100 + SCATTER.rows_count
            && large.written_size <= small.written_size * percent / 100 + SCATTER.written_size
    };
    if is_within(120) {
        Growth::Flat
    } else if is_within(120 * GROWTH) {
        Growth::Linear
    } else {
        Growth::Worse
    }
}

fn fits(class: &str, by_key: Growth, by_database: Growth) -> bool {
    use Growth::{Flat, Linear};
    match class {
        "flat" => matches!((by_key, by_database), (Flat, Flat)),
        "key" => matches!((by_key, by_database), (Flat | Linear, Flat)),
        "keys" => matches!((by_key, by_database), (Flat, Flat | Linear)),
        "all" => matches!((by_key, by_database), (Flat | Linear, Flat | Linear)),
        "cliff" => matches!((by_key, by_database), (Linear, Flat)),
        _ => panic!("there is no class {class}"),
    }
}

#[test]
#[ignore = "runs in CI"]
fn costs_grow_as_declared() {
    let of_any_type = CASES.split("\n\n").find(|part| part.starts_with("// Keys of any type"));
    let mut misfits = Vec::new();
    for part in CASES.split("\n\n") {
        let (fillings, mut cases): (Vec<_>, Vec<_>) =
            lines(part).partition(|it| it.class == "with");
        cases.extend(lines(of_any_type.unwrap()));
        for filling in fillings {
            let small = measure(filling, &cases, SMALL);
            let key = measure(filling, &cases, Sizes { key: GROWTH * SMALL.key, ..SMALL });
            let database = GROWTH * SMALL.database;
            let database = measure(filling, &cases, Sizes { database, ..SMALL });
            for (at, Line { class, commands }) in cases.iter().enumerate() {
                if !fits(class, growth(small[at], key[at]), growth(small[at], database[at])) {
                    let all = [small[at], key[at], database[at]];
                    let rows = all.map(|effort| effort.rows_count);
                    let bytes = all.map(|effort| effort.written_size);
                    let with = filling.commands;
                    misfits.push(format!("{class} {commands}: {rows:?} rows, {bytes:?} B; {with}"));
                }
            }
        }
    }
    assert!(misfits.is_empty(), "small, large key, large database:\n{}", misfits.join("\n"));
}

#[test]
fn every_command_has_a_class() {
    let mut declared = BTreeSet::new();
    let mut without_keys = BTreeSet::new();
    for Line { class, commands } in lines(CASES).filter(|line| line.class != "with") {
        if class == "none" {
            without_keys.extend(commands.split(' ').map(str::to_lowercase));
            continue;
        }
        for command in commands.to_lowercase().split("; ") {
            let words = Vec::from_iter(command.split(' ').take(2));
            declared.extend([words[0].to_owned(), words.join("|")]);
        }
    }
    let mut client = Client::new();
    let list = client.local("COMMAND LIST");
    let names = list.split("\\r\\n").filter(|line| line.starts_with(char::is_lowercase));
    let missing = names.filter(|name| !declared.contains(*name)).filter(|name| {
        let container = name.split('|').next().unwrap();
        let takes_keys = client.local(&format!("COMMAND INFO {name}")).contains("begin_search");
        let is_covered = without_keys.contains(container) || name.ends_with("|help");
        !without_keys.contains(*name) && (takes_keys || !is_covered)
    });
    assert_eq!(Vec::from_iter(missing), [""; 0], "add these to complexity.txt");
}
