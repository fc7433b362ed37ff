//! The encoding of amounts, and entry overflow.

use causality::HybridTime;

use super::*;
use crate::Version;

#[test]
fn amounts_round_trip_and_whole_ones_are_small() {
    let mut rng = fastrand::Rng::with_seed(4);
    for _ in 0..20_000 {
        let amounts = Amounts {
            plus: rng.u128(..) >> rng.u32(2..128),
            minus: rng.u128(..) >> rng.u32(2..128),
        };
        assert_eq!(Amounts::decode(&amounts.encode()), Ok(amounts));
    }
    let one = Amounts::default().add(Fixed::from_integer(1)).unwrap();
    assert_eq!(one.encode(), [0, 1, 0, 0]);
}

#[test]
fn random_bytes_decode_to_amounts_or_fail() {
    let mut rng = fastrand::Rng::with_seed(5);
    for _ in 0..50_000 {
        let bytes: Vec<u8> = (0..rng.usize(0..12)).map(|_| rng.u8(..) >> rng.u32(0..8)).collect();
        if let Ok(amounts) = Amounts::decode(&bytes) {
            assert_eq!(Amounts::decode(&amounts.encode()), Ok(amounts));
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
    let me = Actor::from_bits(7);
    let column = column(Family::RegisterCount, &[], Dot::new(me, 1));
    let mut edge = |edges: &[i64]| match rng.u32(..4) {
        0 => edges[rng.usize(..edges.len())],
        bits => rng.i64(..) >> (rng.u32(..40) + bits),
    };
    for _ in 0..20_000 {
        let [plus, minus] = [(); 2].map(|()| edge(&[0, 1, i64::MAX]).unsigned_abs());
        let by = edge(&[0, 1, -1, i64::MIN, i64::MAX]);
        let counted = Amounts { plus: u128::from(plus) * ONE, minus: u128::from(minus) * ONE };
        let payload = counted.encode();
        let time = HybridTime::default();
        let only = Version { dot: Dot::new(me, 2), time, expiry: None, payload: &payload };
        let mut grown = Vec::new();
        let sum = grow(&column, &only, (me, by), &mut grown);
        let is_begun = by != 0 && counted != Amounts::default();
        let exact = i128::from(plus) - i128::from(minus);
        let shown = exact.clamp(i64::MIN.into(), i64::MAX.into());
        let expected = i64::try_from(shown + i128::from(by)).ok();
        assert_eq!(sum, expected.filter(|_| is_begun), "{plus} - {minus} and {by}");
        if sum.is_some() {
            let amounts = counted.add(Fixed::from_integer(by)).unwrap();
            assert_eq!(Amounts::decode(&grown), Ok(amounts));
            assert_eq!(grown, amounts.encode());
        }
    }
}
