//! Generates `docs/settings.md` from `default.toml` and the table of settings.

use clap::{Args as _, Command};

use super::{DEFAULT_TOML, Settings};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/settings.md");

const OPENING: &str = "\
# Settings

<!-- Generated from default.toml: STARLING_REWRITE=1 cargo test -p starling-config reference -->

Every setting of a node is a key in its configuration file, a flag of `starling serve`, and an
environment variable. Flags override the environment, which overrides the file.
`starling config default` prints a file with all keys and these explanations. A node does not
start with an unknown variable `STARLING_*`, unless Kubernetes has set that for a service.

Sizes are written like `512kb`, `64mb` or `4gb`, and durations like `80ms`, `30s`, `10m`, `3h` or
`7d`. A plain number means bytes, or milliseconds.
";

const TABLE_HEAD: &str = "| key | default | flag | environment variable |\n|---|---|---|---|\n";

/// The key and the value on a line of `default.toml`, even if it is commented out.
fn setting(line: &str) -> Option<(&str, &str)> {
    let line = line.trim_start_matches("# ");
    let list = || Some((line.strip_circumfix("[[", "]]")?, "[]"));
    line.split_once(" = ").or_else(list).filter(|(key, _)| Settings::KEYS.contains(key))
}

fn row(line: &str, command: &Command) -> String {
    let (key, value) = setting(line).unwrap();
    let default = match line.starts_with('#') {
        true if value != "[]" => format!("unset; example: `{value}`"),
        _ => format!("`{value}`"),
    };
    let argument = command.get_arguments().find(|argument| argument.get_id() == key).unwrap();
    let (flag, variable) = (argument.get_long().unwrap(), argument.get_env().unwrap().display());
    format!("| `{key}` | {default} | `--{flag}` | `{variable}` |\n")
}

/// A group of `default.toml`, which is an explanation and then keys; `None` if it has no keys.
fn section(group: &str, command: &Command) -> Option<String> {
    let lines: Vec<&str> = group.lines().collect();
    let (explanation, keys) = lines.split_at(lines.iter().position(|it| setting(it).is_some())?);
    let uncommented = |lines: &[&str]| -> String {
        lines.iter().map(|line| format!("{}\n", line.trim_start_matches("# "))).collect()
    };
    // The keys below the head of a list are those of its elements.
    let (keys, example) = match keys[0].ends_with("]]") {
        true => (&keys[..1], format!("\n```toml\n{}```\n", uncommented(keys))),
        false => (keys, String::new()),
    };
    let names: Vec<String> =
        keys.iter().map(|it| format!("`{}`", setting(it).unwrap().0)).collect();
    let rows: String = keys.iter().map(|line| row(line, command)).collect();
    let (names, explanation) = (names.join(", "), uncommented(explanation));
    Some(format!("\n## {names}\n\n{explanation}\n{TABLE_HEAD}{rows}{example}"))
}

#[test]
fn the_reference_is_up_to_date() {
    let command = Settings::augment_args(Command::new("serve"));
    let sections = DEFAULT_TOML.split("\n\n").filter_map(|group| section(group, &command));
    let page = OPENING.to_owned() + &sections.collect::<String>();
    assert_eq!(page.matches("| `STARLING_").count(), Settings::KEYS.len());
    if std::env::var_os("STARLING_REWRITE").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let is_same = std::fs::read_to_string(PAGE).unwrap() == page;
    assert!(is_same, "docs/settings.md is out of date: run this test with STARLING_REWRITE=1");
}
