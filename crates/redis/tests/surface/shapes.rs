//! Commands drawn from the shapes in `shapes.txt`, with usual arguments or odd ones.

use std::sync::LazyLock;

use fastrand::Rng;

/// A placeholder's letter, its typical values and its edge cases.
///
/// Fractions are powers of two, which Redis 7.0 and 7.2 print alike.
const PLACES: [(&str, &str, &str); 13] = [
    ("K", "a b c", r#"{a}b "\xff\x00""#),
    ("V", "m n o 1 22 zz", r#""" "\xff\xfe" "\r\n" "\xc3\xa9" a -0 007 +1 1.0 0x10 "\x201" 1e2"#),
    ("I", "0 1 2 -1 -2 5 -9 100", r#"2147483648 -2147483649 9223372036854775807 01 1.0 """#),
    ("C", "0 1 2 3 17", r#"-1 +1 x """#),
    ("S", "0 1 -1 2.5 7 1.5 inf -inf 100", r#"+Infinity nan 1e2 .5 5. 0x10 1e999 "" "\x201""#),
    ("B", "-inf +inf 0 (1 2.5 (2.5 7 -1", r#"(inf (-inf -0 nan ( [1 0x2 1e999 """#),
    ("L", "- + [m (m [o (1", r#"[ ( m +m "[\xff" """#),
    ("N", "1 -1 10 0 -7 9223372036854775807", "-9223372036854775808 9223372036854775808 -0 +1 1.0"),
    ("D", "0.5 -1.5 2 1e2 2.5", r#"0 -0 .5 5. +1 25E-2 0x10 inf nan 1e """#),
    ("E", "1 2-1 5 9-0 9-1 9-2 9-4", "0 0-1 - + (5 1- 05 9-18446744073709551615 x"),
    ("T", "4000000000 4000000100 1", "0 -1 9223372036854775807 x"),
    ("G", "0 1 13.361389 15.087269 -2.5 38.115556", "85.05 86 -179.9 181 x"),
    ("P", "* ? [a-m] *2", r#"[^a] [ "\\a" [z-a] *?*"#),
];

/// The families that have a type of their own, and can be mixed at will.
pub(crate) const TYPES: [&str; 7] =
    ["streams", "strings", "hashes", "sets", "sorted sets", "lists", "bits"];

static FAMILIES: LazyLock<Vec<(&str, Vec<&str>)>> = LazyLock::new(|| {
    let family = |section: &'static str| {
        let (name, shapes) = section.split_once("]\n").expect("a family has a name");
        (name, shapes.lines().collect())
    };
    include_str!("shapes.txt").split("\n\n[").skip(1).map(family).collect()
});

/// Draws a shape of a family.
pub(crate) fn shape_of(family: &str, rng: &mut Rng) -> &'static str {
    let (_, shapes) = FAMILIES.iter().find(|(name, _)| *name == family).expect("a family");
    shapes[rng.usize(..shapes.len())]
}

/// Draws a shape of any of [`TYPES`].
pub(crate) fn any_shape(rng: &mut Rng) -> &'static str {
    shape_of(TYPES[rng.usize(..TYPES.len())], rng)
}

/// Draws a usual word for a word of a shape.
pub(crate) fn fill<'a>(word: &'a str, rng: &mut Rng) -> &'a str {
    match PLACES.iter().find(|(letter, ..)| *letter == word) {
        Some((_, usual, _)) => one_of(usual, ' ', rng),
        None => one_of(word, '|', rng),
    }
}

/// Draws an odd word for a word of a shape.
pub(crate) fn fill_oddly<'a>(word: &'a str, rng: &mut Rng) -> &'a str {
    match PLACES.iter().find(|(letter, ..)| *letter == word) {
        Some((.., odd)) => one_of(odd, ' ', rng),
        None => fill(word, rng),
    }
}

fn one_of<'a>(words: &'a str, separator: char, rng: &mut Rng) -> &'a str {
    let index = rng.usize(..words.split(separator).count());
    words.split(separator).nth(index).expect("they were counted")
}
