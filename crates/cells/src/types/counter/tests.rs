//! The encoding of entries, and their overflow.

use super::amounts::{AMOUNT_MAX, ONE};
use super::*;

const BIRTH: Dot = Dot::new(Actor::from_bits(7), 1);

const WRITERS: [Option<SharedWriter>; 3] =
    [None, Some(SharedWriter(NonZeroU32::MIN)), Some(SharedWriter(NonZeroU32::MAX))];

fn entry(before: Amounts, by: i64, writer: Option<SharedWriter>) -> Option<Part> {
    Some(Part {
        birth: BIRTH,
        totals: before.add(Fixed::from_integer(by))?,
        before: Some(before),
        writer,
    })
}

#[test]
fn entries_and_floors_round_trip_and_whole_ones_are_small() {
    let mut rng = fastrand::Rng::with_seed(4);
    for _ in 0..20_000 {
        let [plus, minus, step] = [(); 3].map(|()| 1 + (rng.u128(..) >> rng.u32(4..128)));
        let before = Amounts { plus, minus };
        let totals = match rng.bool() {
            true => Amounts { plus: plus + step, minus },
            false => Amounts { plus, minus: minus + step },
        };
        for before in [Some(before), None] {
            let part =
                Part { birth: BIRTH, totals, before, writer: before.and(WRITERS[rng.usize(..3)]) };
            assert_eq!(Part::decode(&part.encode()), Ok(Some(part)));
        }
    }
    let one = entry(Amounts::default(), 1, None).unwrap();
    assert_eq!(one.encode(), [4, 0, 0, 0, 0, 0, 0, 0, 7, 1, 0, 1, 0, 0, 0, 1]);
}

#[test]
fn random_bytes_decode_to_a_part_or_fail() {
    let mut rng = fastrand::Rng::with_seed(5);
    for _ in 0..50_000 {
        let mut bytes = vec![rng.u8(ENTRY..=FLOOR)];
        put_birth(&mut bytes, BIRTH);
        bytes.extend((0..rng.usize(0..12)).map(|_| rng.u8(..) >> rng.u32(0..8)));
        if let Ok(Some(part)) = Part::decode(&bytes) {
            assert_eq!(Part::decode(&part.encode()), Ok(Some(part)));
        }
    }
}

#[test]
fn adding_to_a_full_entry_fails() {
    let full = Amounts { plus: AMOUNT_MAX, minus: 0 };
    assert_eq!(full.add(Fixed::from_integer(1)), None);
    assert!(full.add(Fixed::from_integer(-1)).is_some());
}

#[test]
fn the_integer_fast_path_matches_exact_arithmetic() {
    let mut rng = fastrand::Rng::with_seed(6);
    let mut edge = |edges: &[i64]| match rng.u32(..4) {
        0 => edges[rng.usize(..edges.len())],
        bits => rng.i64(..) >> (rng.u32(..40) + bits),
    };
    let mut fast_count = 0;
    for writer in WRITERS.into_iter().cycle().take(20_000) {
        let [plus, minus] = [(); 2].map(|()| edge(&[0, 1, i64::MAX]).unsigned_abs());
        let by = edge(&[0, 1, -1, i64::MIN, i64::MAX]);
        let totals = Amounts { plus: u128::from(plus) * ONE, minus: u128::from(minus) * ONE };
        let only = Part { birth: BIRTH, totals, before: Some(totals), writer }.encode();
        let mut out = Vec::new();
        if let Some(sum) = grow(&only, BIRTH.actor, writer, by, &mut out) {
            assert_eq!(i128::from(sum), i128::from(plus) - i128::from(minus) + i128::from(by));
            assert_eq!(out, entry(totals, by, writer).unwrap().encode());
            fast_count += 1;
            for other in WRITERS {
                let mut grows = |actor| grow(&only, actor, other, by, &mut out).is_some();
                assert_eq!(grows(BIRTH.actor), other == writer);
                assert_eq!(grows(Actor::from_bits(8)), other == writer && writer.is_some());
            }
        }
        if begin(BIRTH, writer, by, &mut out).is_some() {
            assert_eq!(out, entry(Amounts::default(), by, writer).unwrap().encode());
        }
    }
    assert!(fast_count > 15_000, "{fast_count}");
}
