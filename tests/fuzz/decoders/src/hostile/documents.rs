//! JSON values, paths and regular expressions: each construct of their grammars, repeated or nested
//! a few times or very often.

use super::pick;
use crate::Script;

const DEPTHS: [usize; 4] = [0, 1, 3, 100];
const WIDTHS: [usize; 4] = [1, 3, 100, 3_000];

/// Chooses a value: many equal ones in a container, which may lie deep in others.
pub(super) fn value(script: &mut Script<'_>) -> String {
    let scalars = ["null", "1", "true", "\"a\"", "\"a\"", "{}", "[1]", "{\"a\":\"b\"}"];
    let (inner, width) = (*pick(&scalars, script), *pick(&WIDTHS, script));
    let member = |number| format!("\"m{number}\":{inner}");
    let wide = match script.byte() % 8 {
        0 => inner.to_owned(),
        1 => format!("[\"{}\"]", "ab".repeat(width * 10)),
        2..5 => format!("[{}]", vec![inner; width].join(",")),
        _ => format!("{{{}}}", Vec::from_iter((0..width).map(member)).join(",")),
    };
    if script.byte() < 160 { wide } else { nest(&wide, &[("[", "]"), ("{\"a\":", "}")], script) }
}

/// Chooses a path.
pub(super) fn path(script: &mut Script<'_>) -> String {
    let steps = ["", ".a", "[0]", "[*]", "..*", "..a", "[0,0]", "[::-1]"];
    let steps = pick(&steps, script).repeat(*pick(&[1, 1, 3, 100], script));
    match script.byte() % 4 {
        0 | 1 => format!("${steps}"),
        2 => format!("$..[?{}]", filter(&steps, script)),
        _ => format!("$..[?@=~{}]", json::quote(&pattern(script))),
    }
}

fn filter(steps: &str, script: &mut Script<'_>) -> String {
    let start = pick(&["@", "$"], script);
    let calls = [("length(", ")"), ("length (", ")"), ("count(@[?", "])"), ("value($[?", "])")];
    let operand = nest(&format!("{start}{steps}"), &calls, script);
    let test = format!("{operand}{}", pick(&["", "==1", "==@", "<$..*", " @==1"], script));
    let test = nest(&test, &[("(", ")"), ("!(", ")"), ("@[?", "]"), ("$[?", "]")], script);
    vec![test; *pick(&[1, 1, 3, 100], script)].join(pick(&["||", "&&"], script))
}

fn pattern(script: &mut Script<'_>) -> String {
    let flags = pick(&["", "(?i)", "(?i)", "(?s)"], script);
    let atom = pick(&["a", ".", r"\w", r"\S", r"\b", r"\pL", r"\p{Any}", "[^a]"], script);
    let groups = [("(", ")"), ("(?:", ")*"), ("(", "|b)"), ("[", "a]"), ("[^", "]"), ("[", "--b]")];
    let nested = nest(atom, &groups, script);
    let repeats = pick(&["", "*", "?", "{0}", "{30}", "{1,900}"], script);
    format!("{flags}{}c", format!("{nested}{repeats}").repeat(*pick(&[1, 1, 3, 100], script)))
}

/// Puts one kind of brackets around a text, any number of times.
fn nest(inner: &str, brackets: &[(&str, &str)], script: &mut Script<'_>) -> String {
    let ((open, close), depth) = (pick(brackets, script), *pick(&DEPTHS, script));
    format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
}
