//! Sends the requests of `starling bench` to a simulated cluster: `commands MIX NODES COUNT`.
//!
//! `perf/run instructions` runs it under callgrind, which counts from the start of `measure`.

use anyhow::{Context as _, Error};
use bench::{Encoder, Mix};
use sim::Loaded;

const KEYS_COUNT: u64 = 256;
const VALUE_SIZE: usize = 100;
const PIPELINE: usize = 16;

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [mix, nodes, count] = arguments.as_array().context("usage: commands MIX NODES COUNT")?;
    let (mix, setup): (Mix, _) = (mix.parse()?, Loaded::setup(nodes.parse()?));
    let (mut cluster, mut encoder) =
        (Loaded::start(&setup), Encoder::new(1, KEYS_COUNT, VALUE_SIZE));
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
