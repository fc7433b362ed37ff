//! Redis's glob patterns: `*`, `?`, `[a-z]`, `[^...]` and `\` escapes. Matching ignores case for
//! command and parameter names, but not for keys.
//!
//! Invariant: no recursion, and a bounded number of steps for any input. Only the last star
//! backtracks, and a match that exceeds the step budget counts as a mismatch.

use crate::work::Work;

/// The base step budget; each input byte adds to it.
const STEPS_COUNT_MAX: usize = 1 << 16;
/// How many steps count as a unit of work.
const STEPS_PER_UNIT: u64 = 3;

/// How letters are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    /// `a` matches `A`.
    Insensitive,
    Sensitive,
}

/// Whether all of `text` matches `pattern`, ignoring case.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_as(pattern, text, Case::Insensitive, &mut steps_for(pattern, text))
}

/// Whether all of `text` matches `pattern`, case-sensitively.
#[must_use]
pub fn matches_exactly(pattern: &[u8], text: &[u8]) -> bool {
    matches_as(pattern, text, Case::Sensitive, &mut steps_for(pattern, text))
}

/// Like [`matches_exactly`] for a client's pattern, whose steps count as work.
pub(crate) fn matches_counted(pattern: &[u8], text: &[u8], work: &Work) -> bool {
    let given = steps_for(pattern, text);
    let mut left = given;
    let is_match = matches_as(pattern, text, Case::Sensitive, &mut left);
    work.spend(2 + (given - left) as u64 / STEPS_PER_UNIT);
    is_match
}

const fn steps_for(pattern: &[u8], text: &[u8]) -> usize {
    STEPS_COUNT_MAX + 4 * (pattern.len() + text.len())
}

fn matches_as(pattern: &[u8], text: &[u8], case: Case, steps: &mut usize) -> bool {
    let (mut pattern_at, mut text_at) = (0, 0);
    // The backtracking point of the last star.
    let mut retry: Option<(usize, usize)> = None;
    while let Some(&byte) = text.get(text_at) {
        if pattern.get(pattern_at) == Some(&b'*') {
            *steps = steps.saturating_sub(1);
            pattern_at += 1;
            retry = Some((pattern_at, text_at));
            continue;
        }
        let rest = pattern.get(pattern_at..).unwrap_or_default();
        let (size, fits) = match_one(rest, byte, case);
        // A character set costs one step per byte of its pattern.
        *steps = steps.saturating_sub(size.max(1));
        if *steps == 0 {
            return false;
        }
        if fits {
            (pattern_at, text_at) = (pattern_at + size, text_at + 1);
        } else if let Some((after_star, tried)) = retry {
            retry = Some((after_star, tried + 1));
            (pattern_at, text_at) = (after_star, tried + 1);
        } else {
            return false;
        }
    }
    let rest = pattern.get(pattern_at..).unwrap_or_default();
    let stars_count = rest.iter().take_while(|&&byte| byte == b'*').count();
    *steps = steps.saturating_sub(stars_count);
    stars_count == rest.len()
}

/// Returns the size of the next pattern item, and whether it matches `byte`.
fn match_one(pattern: &[u8], byte: u8, case: Case) -> (usize, bool) {
    match pattern {
        [] => (0, false),
        [b'?', ..] => (1, true),
        [b'[', set @ ..] => match_set(set, byte, case),
        [b'\\', escaped, ..] => (2, case.are_same(*escaped, byte)),
        [literal, ..] => (1, case.are_same(*literal, byte)),
    }
}

/// Matches a set, given the text after its `[`. An unclosed set ends with the pattern, as in Redis.
fn match_set(set: &[u8], byte: u8, case: Case) -> (usize, bool) {
    let is_inverted = set.first() == Some(&b'^');
    let mut at = usize::from(is_inverted);
    let mut is_found = false;
    loop {
        let (first, last, size) = match set.get(at..).unwrap_or_default() {
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', escaped, ..] => (*escaped, *escaped, 2),
            [first, b'-', last, ..] => (*first.min(last), *first.max(last), 3),
            [one, ..] => (*one, *one, 1),
        };
        is_found |= (case.fold(first)..=case.fold(last)).contains(&case.fold(byte));
        at += size;
    }
    (1 + at, is_found != is_inverted)
}

impl Case {
    const fn are_same(self, one: u8, other: u8) -> bool {
        self.fold(one) == self.fold(other)
    }

    const fn fold(self, byte: u8) -> u8 {
        match self {
            Self::Insensitive => byte.to_ascii_lowercase(),
            Self::Sensitive => byte,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, fits: &[&str], others: &[&str]) {
        for text in fits {
            assert!(matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
        for text in others {
            assert!(!matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
    }

    #[test]
    fn patterns_match_whole_strings() {
        check("", &[""], &["a"]);
        check("*", &["", "a", "abc"], &[]);
        check("h?llo", &["hello", "hallo"], &["hllo", "heello", "hell"]);
        check("h*llo", &["hllo", "heeeello"], &["hell", "hllo!"]);
        check("*a*b*", &["ab", "xaxbx", "aab"], &["ba", "a", ""]);
        check("h[ae]llo", &["hello", "hallo"], &["hillo"]);
        check("h[^e]llo", &["hallo"], &["hello"]);
        check("h[b-d]", &["hb", "hc", "hd"], &["ha", "he"]);
        check("h[d-b]", &["hc"], &["ha"]);
        check("a\\*b", &["a*b"], &["axb"]);
        check("[\\]]", &["]"], &["\\"]);
        check("a[b", &["ab"], &["aa", "a"]);
        check("a\\", &["a\\"], &["a"]);
        check("a**", &["a", "ab"], &["b"]);
    }

    #[test]
    fn case_folding() {
        check("MaxM[A-F]*", &["maxmEmory", "MAXMa"], &["maxmg"]);
        assert!(matches_exactly(b"M[A-F]*", b"MAx"));
        assert!(!matches_exactly(b"M[A-F]*", b"Max") && !matches_exactly(b"M", b"m"));
    }

    #[test]
    fn many_stars_match_quickly() {
        let text = [b'a'; 20_000];
        assert!(!matches(b"*a*a*a*a*a*a*a*b", &text));
    }
}
