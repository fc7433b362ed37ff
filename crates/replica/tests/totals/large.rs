//! Large keys: deleting one reads none of its elements, and an index into a list needs no scan.

use causality::Millis;
use cells::Family;
use cells::types::list::{self, End, Side as Beside};
use cells::types::{key, map, zset};
use fastrand::Rng;
use storage::{Row, ScanControl, Store};

use crate::{BUSY_KEY, Side};

const NOW: Millis = Millis(1_000_000);

/// Overwrites the rows of a family with bytes that cannot be read.
fn garble(side: &mut Side, family: Family) {
    let mut rows = Vec::new();
    let scanned = side.store.scan_shard(0, &[0, 0, 0, 1], &mut |row, _| {
        rows.extend(
            (row.column[0] == family as u8).then(|| (row.group.to_vec(), row.column.to_vec())),
        );
        ScanControl::Continue
    });
    scanned.unwrap();
    // A deletion looks at the first few, to see whether there are more.
    for (group, column) in &rows[10..] {
        side.store.put(Row { shard: 0, group, column }, &[0xff]).unwrap();
    }
}

#[test]
fn a_large_key_is_deleted_unread_and_keeps_a_concurrent_write() {
    let [mut side, mut other] = [1, 2].map(Side::new);
    for number in (0..500_u32).chain(0..100) {
        let field = number.to_be_bytes();
        side.run(BUSY_KEY, NOW, |cells, draft| {
            map::set(cells, &field, &field[number as usize % 4..], draft).map(drop)
        });
    }
    side.run(BUSY_KEY, NOW, |cells, draft| key::expire(cells, NOW.plus(9_000), draft).map(drop));
    other.pull(NOW, &mut side);
    [&mut side, &mut other].into_iter().for_each(|side| garble(side, Family::MapField));
    other.run(BUSY_KEY, NOW, |cells, draft| zset::add(cells, b"new", 1.0, draft).map(drop));
    side.run(BUSY_KEY, NOW, |cells, draft| key::delete(cells, draft).map(drop));
    other.pull(NOW, &mut side);
    side.pull(NOW, &mut other);
    assert_eq!(side.replica.summary(), other.replica.summary());
    for side in [&mut side, &mut other] {
        let bytes = side.replica.data_bytes();
        assert_eq!(side.replica.scrub(&mut side.store).unwrap(), replica::Scrubbed::Sound);
        assert_eq!(side.replica.data_bytes(), bytes);
        side.run(BUSY_KEY, NOW, |cells, _| {
            assert_eq!((map::count(cells)?, zset::count(cells)?), (0, 1));
            Ok(())
        });
    }
}

#[test]
fn the_middle_of_a_changing_list_is_found_without_a_scan() {
    let (mut side, rng) = (Side::new(1), &mut Rng::with_seed(1));
    let mut model: Vec<Vec<u8>> = (0..5_000_u32).map(|one| one.to_be_bytes().to_vec()).collect();
    let values: Vec<&[u8]> = model.iter().map(Vec::as_slice).collect();
    side.run(BUSY_KEY, NOW, |cells, draft| list::push(cells, End::Back, &values, draft));
    for step in 0..600_u64 {
        let (at, value) = (rng.usize(..model.len()), step.to_be_bytes());
        side.run(BUSY_KEY, NOW, |cells, draft| match step % 4 {
            0 => {
                model.splice(..0, vec![value.to_vec(); 9]);
                list::push(cells, End::Front, &[&value[..]; 9], draft)
            }
            1 => {
                model.drain(..at % 12);
                list::pop(cells, End::Front, at % 12, draft).map(drop)
            }
            2 => {
                let first = model.iter().position(|one| *one == model[at]).unwrap();
                model.insert(first, value.to_vec());
                list::insert(cells, Beside::Before, &model[first + 1], &value, draft).map(drop)
            }
            _ => {
                model[at] = value.to_vec();
                list::set(cells, at.try_into().unwrap(), &value, draft)
            }
        });
        let at = rng.usize(..model.len() - 2);
        side.run(BUSY_KEY, NOW, |cells, _| {
            cells.set_budget(300);
            let index = i64::try_from(at).unwrap();
            assert_eq!(list::range(cells, index, index + 2)?, model[at..at + 3], "step {step}");
            Ok(())
        });
    }
}
