//! Sends the requests of `starling bench` to a simulated cluster: `commands MIX SHAPE COUNT`.
//! The shape is a number of nodes, or `follower` for the clients of one that is not primary.
//!
//! `perf/run instructions` runs it under callgrind, which counts from the start of `measure`.

use anyhow::{Context as _, Error};
use bench::{Encoder, Mix};
use sim::Loaded;

const KEYS_COUNT: u64 = 256;
const VALUE_SIZE: usize = 100;
/// A small store does not prefetch, so it is filled with some large values first.
const BALLAST_COUNT: usize = 5;
const BALLAST_SIZE: usize = 900_000;
const PIPELINE: usize = 16;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [mix, shape, count] = arguments.as_array().context("usage: commands MIX SHAPE COUNT")?;
    let mix: Mix = mix.parse()?;
    let is_at_follower = shape == "follower";
    let setup = Loaded::setup(if is_at_follower { 3 } else { shape.parse()? });
    let mut cluster = Loaded::start(&setup, usize::from(is_at_follower));
    let mut encoder = Encoder::new(1, KEYS_COUNT, VALUE_SIZE);
    let mut numbers = 0..BALLAST_COUNT;
    let ballast = |out: &mut Vec<u8>| {
        let value = "v".repeat(BALLAST_SIZE);
        let set =
            |number| format!("*3\r\n$3\r\nSET\r\n$1\r\n{number}\r\n${BALLAST_SIZE}\r\n{value}\r\n");
        numbers.by_ref().map(|number| out.extend(set(number).as_bytes())).count()
    };
    cluster.round(ballast).map_err(Error::msg)?;
    cluster.round(|out| mix.encode_scripts(out)).map_err(Error::msg)?;
    // Each key is preloaded several times, so that there is an element for every pop.
    let count = count.parse()?;
    let mut keys = (0..KEYS_COUNT).cycle().take(3 * count).peekable();
    while keys.peek().is_some() {
        let preload = |out: &mut Vec<u8>| {
            keys.by_ref().take(PIPELINE).map(|key| mix.encode_preload(&mut encoder, out, key)).sum()
        };
        cluster.round(preload).map_err(Error::msg)?;
    }
    send(&mut cluster, &mix, &mut encoder, count)?;
    measure(|| send(&mut cluster, &mix, &mut encoder, count))
}

#[inline(never)]
fn measure(send: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    send()
}

fn send(
    cluster: &mut Loaded<'_>,
    mix: &Mix,
    encoder: &mut Encoder,
    count: usize,
) -> anyhow::Result<()> {
    let mut requests = 0..count;
    while !requests.is_empty() {
        let pipeline = |out: &mut Vec<u8>| {
            requests.by_ref().take(PIPELINE).map(|_| mix.encode(encoder, out)).count()
        };
        cluster.round(pipeline).map_err(Error::msg)?;
    }
    Ok(())
}
