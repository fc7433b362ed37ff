//! Memory use of decoding. A separate binary, because the allocator counts the whole process.
//!
//! Decoding allocates at most 64 bytes per byte of any frame. A compressed frame counts with its
//! expanded size, which is at most 255 times its own.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "tests panic and print")]

#[path = "main/generate.rs"]
mod generate;

use causality::{Actor, Clock, Dot};
use generate::Generator;
use peak_alloc::PeakAlloc;
use wire::{
    Decoder, Encoder, Frame, FrameLimit, Kind, Message, ProtocolVersion, RequestId, Scan, ShardId,
    scan,
};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Returns the peak additional memory in bytes.
fn peak_during(work: impl FnOnce()) -> usize {
    MEMORY.reset_peak_usage();
    let before = MEMORY.current_usage();
    work();
    MEMORY.peak_usage().saturating_sub(before)
}

fn frame(kind: Kind, body: &[u8]) -> Frame<'_> {
    Frame::plain(kind, body)
}

fn complete(bytes: &[u8]) -> Frame<'_> {
    match scan(bytes, FrameLimit::USUAL) {
        Ok(Scan::Complete { frame, .. }) => frame,
        other => panic!("not a frame: {other:?}"),
    }
}

/// A single test, so that no other test allocates concurrently.
#[test]
fn decoding_is_bounded_in_memory() {
    let worst =
        worst_case_frames().into_iter().map(|(name, kind, body)| measure(name, kind, &body));
    assert!(worst.fold(0.0, f64::max) > 20.0, "the worst-case frames use too little memory");
    check_corrupt_frames();
}

/// Frames that maximise memory use per byte.
fn worst_case_frames() -> Vec<(&'static str, Kind, Vec<u8>)> {
    const COUNT: usize = 50_000;
    let count = [0xd0, 0x86, 3];
    let head = |flags: u64, extra: u64| {
        let mut bytes = Vec::new();
        codec::put_varint(&mut bytes, extra << 2 | flags);
        bytes
    };
    let key = [&[64][..], &[b'k'; 64]].concat();
    let stamp = [0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 2, 0];
    // The first cell has the key and the actor in full; the others refer back to them.
    let first_cell = [&[2][..], &key, &[1, 3]].concat();
    let ops = [&first_cell[..], &[0], &stamp, &[3, 1, 3, 0xc0, 0].repeat(COUNT - 1)].concat();
    // Each a clear that covers a clock of one dot.
    let first_clear = [&[2][..], &key, &[1, 1, 3], &stamp, &[1, 1, 4]].concat();
    let clears = [&first_clear[..], &[3, 1, 1, 0xc3, 0, 1, 1, 4].repeat(COUNT - 1)].concat();
    let cells = [&[0; 3][..], &count, &first_cell, &[3, 1, 3].repeat(COUNT - 1)].concat();
    let versions = [&[0; 3][..], &[1], &head(2, (COUNT as u64) << 1), &key, &[1, 3, 0], &stamp];
    let versions = [&versions.concat()[..], &[0xc0, 0].repeat(COUNT - 1)].concat();
    let runs = [&[0, 0, 3, 0, 0, 1][..], &stamp[..10], &[3], &count, &[0].repeat(COUNT)].concat();
    let prefix = |bytes: &[u8], rest: Vec<u8>| [bytes, &rest].concat();
    vec![
        ("operations", Kind::Unit, prefix(&[&[0, 0, 1, 0, 0, 0][..], &count].concat(), ops)),
        ("parts", Kind::Unit, [&[0, 0][..], &count, &[0; 4].repeat(COUNT)].concat()),
        ("clears", Kind::Unit, prefix(&[&[0, 0, 1, 0, 0, 0][..], &count].concat(), clears)),
        ("cells", Kind::VersionList, prefix(&[0, 0], cells)),
        ("versions", Kind::VersionList, prefix(&[0, 0], versions)),
        ("runs", Kind::OpsResponse, runs),
        ("actors", Kind::OpsResponse, clock_of_known_actors(&[0, 0, 3, 0, 0])),
        ("sealed", Kind::OpsRequest, clock_of_known_actors(&[0, 0, 1])),
    ]
}

/// A clock with as many actors as a link's actor table holds, at two bytes each.
fn clock_of_known_actors(prefix: &[u8]) -> Vec<u8> {
    let entries = [&[0xff, 0x3f, 1, 4][..], &[3, 4].repeat(8190)].concat();
    let end: &[u8] = if prefix == [0, 0, 1] { &[0, 0, 0] } else { &[] };
    [prefix, &entries, end].concat()
}

/// A decoder with a full actor table.
fn full_decoder() -> Decoder {
    let clock: Clock = (0..8191).map(|bits| Dot::new(Actor::from_bits(bits), 1)).collect();
    let (shard, request) = (ShardId(0), RequestId(0));
    let horizon = causality::Millis(0);
    let response =
        wire::shard::OpsResponse::Dots { dots: clock, oldest: None, horizon, sealed: None };
    let all = Message::OpsResponse { shard, request, response };
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
    encoder.message(&all, &mut bytes).unwrap();
    let mut decoder = Decoder::new();
    assert_eq!(decoder.message(&complete(&bytes)), Ok(all));
    decoder
}

/// Returns the bytes of memory that decoding takes for each byte of a body.
fn measure(name: &str, kind: Kind, body: &[u8]) -> f64 {
    let is_full = matches!(name, "actors" | "sealed");
    let mut decoder = if is_full { full_decoder() } else { Decoder::new() };
    let mut decoded = None;
    let peak = peak_during(|| decoded = Some(decoder.message(&frame(kind, body))));
    let decoded = decoded.expect("the closure ran");
    assert!(decoded.is_ok(), "{name}: the frame must be valid: {decoded:?}");
    let factor = peak as f64 / body.len() as f64;
    println!("{name}: {} bytes take {peak} bytes of memory, {factor:.1} times", body.len());
    assert!(peak <= 64 * body.len() + 1024, "{name}: {factor}");
    factor
}

fn check_corrupt_frames() {
    for seed in 0..300 {
        let mut generator = Generator::new(seed);
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
        for _ in 0..20 {
            let mut bytes = Vec::new();
            encoder.message(&generator.message(), &mut bytes).unwrap();
            for _ in 0..rng.usize(..4) {
                let at = rng.usize(5..bytes.len());
                bytes[at] ^= 1 << rng.u8(..8);
            }
            let Ok(Scan::Complete { frame, .. }) = scan(&bytes, FrameLimit::USUAL) else {
                continue;
            };
            let mut decoder = Decoder::new();
            let peak = peak_during(|| drop(decoder.message(&frame)));
            let note = format!("seed {seed}, {:?}: {} bytes take {peak}", frame.kind, bytes.len());
            let size = frame.expanded_size().clamp(bytes.len(), 255 * bytes.len());
            assert!(peak <= 64 * size + 1024, "{note}");
        }
    }
}
