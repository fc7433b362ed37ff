//! A user with few rights sends commands with extreme names, counts and sizes to one node: plainly,
//! in transactions and from scripts. Some inputs build a large value first.
//!
//! The checks are those of [`Target`]. Memory is measured only in a program whose allocator is
//! [`peak_alloc::PeakAlloc`], and which runs nothing else meanwhile.

pub mod costs;
mod documents;
mod large;
mod pair;
mod target;

use std::sync::LazyLock;

pub use target::{Target, Words};

use crate::Script;
use large::Large;

/// The most commands of one input, and the most bytes of one command or transaction.
const COMMANDS_COUNT_MAX: usize = 24;
const COMMAND_SIZE_MAX: usize = 8 << 20;

/// So many of the first commands are on the large value, if there is one.
const GROWING_COUNT: usize = 4;

const SIZES: [usize; 8] = [0, 300, 1_024, 1_025, 4_096, 4_097, 70_000, 2 << 20];
const COUNTS: [usize; 8] = [1, 1, 2, 3, 40, 1_500, 6_000, 40_000];
const NUMBERS: &str = "0 1 -1 2 100 65536 -65536 1000000 2147483648 4294967295 9223372036854775807 \
                       -9223372036854775808 1e308 inf";

/// The shapes of this target, and those of the data types.
static SHAPES: LazyLock<[Vec<&str>; 2]> = LazyLock::new(|| {
    [
        include_str!("hostile/shapes.txt"),
        include_str!("../../../../crates/redis/tests/surface/shapes.txt"),
    ]
    .map(|text| text.lines().filter(|line| line.starts_with(char::is_uppercase)).collect())
});

/// Runs the commands that an input stands for.
pub(crate) fn commands(input: &[u8]) {
    let (mut script, mut target) = (Script::new(input), Target::start());
    fill_keys(&mut target, *pick(&[0, 3, 500], &mut script));
    let large = (script.byte() >= 192).then(|| Large::build(&mut target, &mut script));
    for index in 0..COMMANDS_COUNT_MAX {
        if script.is_empty() {
            break;
        }
        let words = match &large {
            Some(large) if index < GROWING_COUNT => large.command(&mut script),
            _ => command(&mut script),
        };
        match script.byte() % 8 {
            0 | 1 => {
                target.send_line("MULTI");
                let count = (*pick(&COUNTS, &mut script)).min(COMMAND_SIZE_MAX / size_of(&words));
                (0..count.min(2_000)).for_each(|_| _ = target.send(&words));
                // The queue may also stay open.
                if script.byte() >= 64 {
                    target.send_line("EXEC");
                }
            }
            2 | 3 => {
                let count = (*pick(&COUNTS, &mut script)).min(COMMAND_SIZE_MAX / size_of(&words));
                let body = format!(
                    "local t = {{}} for i = 1, {count} do t[i] = redis.pcall(unpack(ARGV)) end \
                     return t"
                );
                target.send(&[vec!["EVAL".into(), body.into(), "0".into()], words].concat());
            }
            _ => _ = target.send(&words),
        }
    }
    target.leave();
}

/// Gives the user a key of each type, named after the first letter of its commands.
fn fill_keys(target: &mut Target, count: usize) {
    for number in 1..=count {
        target.send_line(&format!("RPUSH kL v{number}"));
        target.send_line(&format!("SADD kS v{number}"));
        target.send_line(&format!("HSET kH v{number} {number}"));
        target.send_line(&format!("ZADD kZ {number} v{number}"));
        target.send_line(&format!("XADD kX 1-{number} f v"));
    }
    target.send_line("XGROUP CREATE kX g 0");
    target.send_line(&format!("XREADGROUP GROUP g v COUNT {} STREAMS kX >", count / 2));
}

fn size_of(words: &Words) -> usize {
    words.iter().map(|word| 64 + word.len()).sum()
}

fn pick<'a, T>(choices: &'a [T], script: &mut Script<'_>) -> &'a T {
    &choices[usize::from(u16::from_le_bytes(script.array())) % choices.len()]
}

fn command(script: &mut Script<'_>) -> Words {
    let shapes = &SHAPES[usize::from(script.byte() % 2)];
    let shape = *pick(shapes, script);
    fill_shape(shape, script)
}

fn fill_shape(shape: &str, script: &mut Script<'_>) -> Words {
    let parts: Vec<&str> = shape.split(' ').collect();
    let is_repeated = |part: &&str| part.len() > 1 && part.ends_with('+');
    let fill =
        |part: &&str| fill(if is_repeated(part) { &part[..part.len() - 1] } else { part }, script);
    let mut filled: Words = parts.iter().map(fill).collect();
    for key in filled.iter_mut().filter(|word| *word == b"k") {
        key.push(shape.as_bytes()[0]);
    }
    let repeated = parts.iter().zip(&filled).filter(|(part, _)| is_repeated(part));
    let size = size_of(&repeated.map(|(_, word)| word.clone()).collect());
    let count = (*pick(&COUNTS, script)).min(COMMAND_SIZE_MAX / size.max(1)).max(1);
    let are_distinct = script.byte() >= 64;
    let (mut words, all): (_, Vec<_>) = (Words::new(), parts.iter().copied().zip(filled).collect());
    for run in all.chunk_by(|(one, _), (other, _)| is_repeated(one) && is_repeated(other)) {
        match run {
            [("|", _)] => {}
            [("#", _)] => words.push(count.to_string().into()),
            [(part, word)] if !is_repeated(part) => words.push(word.clone()),
            _ => words.extend((0..count).flat_map(|number| {
                run.iter().map(move |(part, word)| match *part {
                    "K+" | "V+" | "H+" | "P+" | "E+" if are_distinct && number > 0 => {
                        [word, number.to_string().as_bytes()].concat()
                    }
                    "<path>+" if are_distinct && number > 0 => {
                        [word, format!(".m{number}").as_bytes()].concat()
                    }
                    _ => word.clone(),
                })
            })),
        }
    }
    words
}

/// Chooses a word for a part of a shape: a capital letter is a place, `|` separates choices.
fn fill(part: &str, script: &mut Script<'_>) -> Vec<u8> {
    let choice = script.byte();
    let text = |start: &str, script: &mut Script<'_>| {
        let mut word = Vec::from(start);
        if choice.is_multiple_of(4) {
            word.resize(*pick(&SIZES, script), b'a');
        }
        word
    };
    let one_of = |words: &'static str, script: &mut Script<'_>| {
        *pick(&words.split(' ').collect::<Vec<_>>(), script)
    };
    match part {
        "K" => text(one_of("k k k k1 k2 secret", script), script),
        "H" => text(one_of("c c c1 other", script), script),
        "V" => text(one_of("v w 1 g", script), script),
        "g" => text("g", script),
        "P" => [
            text(one_of("* c* k* *a* [a", script), script),
            "b".repeat(usize::from(choice & 8) / 8).into(),
        ]
        .concat(),
        "E" => one_of("0 1 1-1 9-1 - + 18446744073709551615", script).into(),
        "L" => text(one_of("- + [v (w", script), script),
        _ if part.len() == 1 && part.starts_with(char::is_uppercase) => {
            one_of(NUMBERS, script).into()
        }
        "<value>" => documents::value(script).into(),
        "<path>" => documents::path(script).into(),
        "|" => Vec::new(),
        _ => pick(&part.split('|').collect::<Vec<_>>(), script).as_bytes().to_vec(),
    }
}
