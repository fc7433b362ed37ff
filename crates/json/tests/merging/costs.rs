//! What hostile commands cost: each is refused, or charged to the budget for its work.

use api::{CallError, JsonAction, JsonError, JsonOperation, Outcome};
use cells::Draft;
use json::{Rules, quote};

use crate::site::{Site, set};

/// The default of `command_elements_max`.
const BUDGET: u64 = 2_000_000;

/// A command's outcome, with what it was charged.
type Charged = Result<(Outcome, u64), CallError>;

fn site_with(document: &str) -> Site {
    let mut site = Site::new(1, Rules::USUAL);
    site.run("$", set(document)).unwrap();
    site
}

fn attempt(site: &mut Site, budget: u64, path: &str, action: JsonAction) -> Charged {
    let rules = Rules { values_count_max: usize::try_from(budget / 4).unwrap(), ..Rules::USUAL };
    let operation = JsonOperation { path: path.to_owned(), action };
    let mut draft = Draft::new(site.replica.next_dot());
    let mut cells = site.cells();
    cells.set_budget(budget);
    let outcome = json::run(&mut cells, &operation, rules, &mut draft);
    assert!(outcome.is_ok() || draft.is_empty());
    Ok((outcome?, budget - cells.budget_left().unwrap()))
}

fn get(document: &str, path: &str) -> Charged {
    attempt(&mut site_with(document), BUDGET, path, JsonAction::Get)
}

fn search(string: &str, pattern: &str) -> Charged {
    get(&format!("[{}]", quote(string)), &format!("$[?@=~{}]", quote(pattern)))
}

fn merge(patch: &str) -> JsonAction {
    JsonAction::Merge { patch: patch.into(), keeps_nulls: true }
}

fn insert(index: Option<i64>, value: &str, count: usize) -> JsonAction {
    JsonAction::Insert { index, values: vec![value.into(); count] }
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(",")
}

fn array_of(count: usize, element: &str) -> String {
    format!("[{}]", list(count, |_| element.to_owned()))
}

fn object_of(count: usize, member: &str) -> String {
    format!("{{{}}}", list(count, |index| format!("\"{index}\":{member}")))
}

#[track_caller]
fn assert_over_budget(charged: Charged) {
    assert_eq!(charged.map(|(_, cost)| cost), Err(CallError::TooManyElements));
}

#[test]
fn ordinary_patterns_match_and_cost_little() {
    for (pattern, string) in [
        (r"(?i)^[\w.+-]+@[\w-]+\.[a-z]{2,}$", "Ann.B@example.ORG"),
        (r"(?i)^\p{Lu}[\p{L}\p{M}' -]+$", "\u{e9}mile d'Or"),
        (r"(?i)<b>[\s\S]*</b>[^\s,]\P{Greek}", "<B>\n</B>xy"),
        (r"(?i)^[\p{Cyrillic}&&\pL]+\b", "\u{416}\u{443}\u{43a}"),
        (r"^(\d{1,3}\.){3}\d{1,3}$", "10.0.0.1"),
        (r"^\w{3,16}$", "ann_7"),
        (r"^.{1,500}$", "anything"),
        ("", ""),
    ] {
        let (outcome, cost) = search(string, pattern).unwrap();
        assert_eq!(outcome, Outcome::Optionals(vec![Some(quote(string).into())]), "{pattern}");
        assert!(cost < BUDGET / 25, "{pattern}: {cost}");
    }
    for unmatched in ["b", "(", r"(?i)\p{Unknown}"] {
        assert_eq!(search("a", unmatched).unwrap().0, Outcome::Optionals(Vec::new()));
    }
}

#[test]
fn a_pattern_that_is_slow_to_compile_is_refused() {
    let too_large = JsonError::InvalidPath("a regular expression is too large".into());
    let patterns = [
        format!(r"(?i){}\S{}{{0}}", "[".repeat(100), "a]".repeat(100)),
        format!("(?i:{}){{0}}", r"\p{Any}".repeat(100)),
        format!("(?i:{}){{0}}", r"\P{Any}".repeat(100)),
        format!("(?i:{}){{0}}", r"[ -\x{10ffff}]".repeat(100)),
        format!("(?i:{}){{0}}", r"[[^a]b]".repeat(100)),
        format!("(?i:{}){{0}}", r"[[:^alpha:]b]".repeat(100)),
        format!(r"(?i)[\S{}]", r"~~\S".repeat(100)),
        format!("(?:ab{}){{3000}}", "|cd".repeat(1_000)),
    ];
    for refused in patterns.map(|pattern| search("a", &pattern)) {
        assert_eq!(refused, Err(too_large.clone().into()));
    }
}

#[test]
fn the_patterns_of_a_command_share_its_budget() {
    let pattern = |index| quote(&format!("(?i:{}){{0}}b{index}", r"[\Sa]".repeat(6)));
    assert!(get(&format!("[{}]", list(2, pattern)), "$[?'a'=~@]").is_ok());
    assert_over_budget(get(&format!("[{}]", list(40, pattern)), "$[?'a'=~@]"));
}

#[test]
fn a_search_is_charged_for_its_string_times_its_pattern() {
    let long = "a".repeat(1 << 20);
    let ranges = String::from_iter((1..63).map(|index| format!(r"\x{:02x}", 2 * index)));
    assert!(search(&long, r"\b\w+.*b").is_ok());
    assert_over_budget(search(&long, "(a?){300}b"));
    assert_over_budget(search(&long, r"(?:\B\B\B\B.){20}b"));
    assert_over_budget(search(&long, &format!("[{ranges}]{{100}}")));
}

#[test]
fn parsing_a_path_is_charged_even_without_a_document() {
    let cost = |path: &str| {
        attempt(&mut Site::new(1, Rules::USUAL), BUDGET, path, JsonAction::Get).unwrap().1
    };
    assert!(cost("$.orders[0].sum") < 5);
    assert!(cost("$.orders[?(@.sum > 10 && @.name =~ 'a')].sum") < 1_000);
    assert!(cost("$[?@.a[?@.b[?@.c > 1] > 1] > 1]") < 20_000);
    assert!(cost(&format!("$[?@{}]", "||@=~'a'".repeat(500))) > 4_000);
    assert!(cost(&format!("$['{}']", "\n".repeat(1 << 20))) > 4_000);
}

#[test]
fn a_path_that_makes_the_parser_backtrack_is_refused() {
    let steps = ".a".repeat(2_000);
    assert_over_budget(get("1", &format!("$[?length(length(@{steps} @==1)==1)==1]")));
}

#[test]
fn a_space_does_not_hide_a_call_from_the_limit_of_nesting() {
    let path = format!("$[?{}@ @{}]", "length (".repeat(11), ")".repeat(11));
    let refusal = get("1", &path).unwrap_err().to_string();
    assert!(refusal.contains("too many levels"), "{refusal}");
}

#[test]
fn the_nulls_of_a_patch_are_charged_for_each_match() {
    let mut site = site_with(&array_of(3_000, "0"));
    let patch = merge(&object_of(3_000, "null"));
    assert!(attempt(&mut site, BUDGET, "$[0]", patch.clone()).is_ok());
    assert_over_budget(attempt(&mut site, BUDGET, "$[*]", patch));
    let mut site = site_with(&array_of(3_000, "{}"));
    let patch = merge(&format!("{{\"a\":{}}}", object_of(3_000, "null")));
    assert_over_budget(attempt(&mut site, BUDGET, "$[*]", patch));
}

#[test]
fn a_patch_is_not_applied_inside_what_it_has_replaced() {
    let mut site = site_with(&format!("[{}]", array_of(3_000, "[0]")));
    let (_, cost) = attempt(&mut site, BUDGET, "$..*", merge(&array_of(3_000, "0"))).unwrap();
    let (_, outermost) = attempt(&mut site, BUDGET, "$.*", merge(&array_of(3_000, "0"))).unwrap();
    let (_, selected) = attempt(&mut site, BUDGET, "$..*", JsonAction::StringLength).unwrap();
    assert!(cost <= selected + outermost, "{cost}");
}

#[test]
fn a_lookup_is_charged_for_the_entries_that_it_passes() {
    let document = format!("[{}]", object_of(400, "0"));
    let path = format!("$[{}][{}]", list(900, |_| "0".into()), list(500, |_| "'x'".into()));
    assert_over_budget(get(&document, &path));
}

#[test]
fn the_limit_of_written_values_is_for_all_matches_together() {
    let mut site = site_with(&array_of(10, "[]"));
    let mut run = |action| attempt(&mut site, 4_000, "$[*]", action);
    assert!(run(insert(None, "0", 100)).is_ok());
    assert_over_budget(run(insert(None, "0", 101)));
    assert!(run(set(&array_of(99, "0"))).is_ok());
    assert_over_budget(run(set(&array_of(100, "0"))));
    assert_over_budget(run(merge(&array_of(100, "0"))));
}

#[test]
fn values_under_a_repeated_name_count_as_arguments() {
    let value = format!("{{\"a\":{},\"a\":0}}", array_of(600, "0"));
    let mut site = site_with("[]");
    assert!(attempt(&mut site, 4_000, "$", insert(None, &value, 1)).is_ok());
    assert_over_budget(attempt(&mut site, 4_000, "$", insert(None, &value, 2)));
}

#[test]
fn an_insertion_is_charged_for_long_positions() {
    let mut site = site_with("[0,0]");
    for count in 2..400 {
        site.run("$", insert(Some(count / 2), "0", 1)).unwrap();
    }
    assert!(attempt(&mut site, 40_000, "$", insert(None, "0", 5_000)).is_ok());
    assert_over_budget(attempt(&mut site, 40_000, "$", insert(Some(200), "0", 5_000)));
}
