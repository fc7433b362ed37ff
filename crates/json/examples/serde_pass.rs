//! Prints the microseconds in which `serde_json` parses a text to a `Value`, and prints that again:
//! the yardstick of `perf/run json`.

#![expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use std::hint::black_box;
use std::time::Instant;

use serde_json::Value;

const PASSES_COUNT: u32 = 500;
const ROUNDS_COUNT: usize = 20;

fn main() {
    let text = std::env::args().nth(1).expect("the argument is a JSON text");
    let parse = || serde_json::from_str::<Value>(black_box(&text)).expect("the text is JSON");
    let value = parse();
    println!("{} {}", best_us(parse), best_us(|| serde_json::to_vec(black_box(&value))));
}

fn best_us<T>(pass: impl Fn() -> T) -> f64 {
    let round = |_| {
        let begun = Instant::now();
        (0..PASSES_COUNT).for_each(|_| drop(black_box(pass())));
        begun.elapsed().as_secs_f64() * 1e6 / f64::from(PASSES_COUNT)
    };
    (0..ROUNDS_COUNT).map(round).fold(f64::MAX, f64::min)
}
