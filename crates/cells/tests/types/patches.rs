//! Long strings: patches against plain bytes, their cost, and how concurrent edits merge.

use causality::Millis;
use cells::ReadControl;
use cells::types::key::Kind;
use cells::types::patches::{self, Head, PATCHED_SIZE_MIN};
use cells::types::{bitmap, key, string};
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::seed_count;

/// Replicas that all have a string of so many dots.
fn start(size: usize) -> Cluster {
    let mut cluster = Cluster::new(3);
    set(&mut cluster, 0, &".".repeat(size));
    settle(&mut cluster);
    cluster
}

fn settle(cluster: &mut Cluster) {
    cluster.settle(&mut Rng::with_seed(0));
}

fn set(cluster: &mut Cluster, at: usize, value: &str) {
    cluster.run(at, |view, draft| string::set(view, value.as_bytes(), None, draft)).unwrap();
}

fn append(cluster: &mut Cluster, at: usize, text: &str) -> usize {
    cluster.run(at, |view, draft| string::append(view, text.as_bytes(), draft)).unwrap()
}

/// Also checks that reading by offsets agrees with replaying, wherever the head allows it.
fn value(cluster: &Cluster, at: usize) -> String {
    cluster.query(at, |view| {
        let value = string::get(view)?.unwrap_or_default();
        if let Some(head) = Head::of(view)? {
            assert!(head.read(view, 0..head.size)? == value, "the head is wrong");
        }
        Ok(String::from_utf8(value).unwrap())
    })
}

#[test]
fn edits_one_after_another_give_what_they_give_on_plain_bytes() {
    for seed in 0..seed_count(30) {
        let rng = &mut Rng::with_seed(seed);
        let mut cluster = start(PATCHED_SIZE_MIN - 100);
        let mut model = vec![b'.'; PATCHED_SIZE_MIN - 100];
        for _ in 0..100 {
            let at = rng.usize(..3);
            let size = if rng.u8(..8) == 0 { rng.usize(..3_000) } else { rng.usize(..4) };
            let text: String = (0..size).map(|_| rng.alphabetic()).collect();
            let offset = (size > 0 && rng.bool()).then(|| rng.usize(..model.len() + 2_000));
            let length = cluster.run(at, |view, draft| match offset {
                Some(offset) => string::set_range(view, offset, text.as_bytes(), draft),
                None => string::append(view, text.as_bytes(), draft),
            });
            let start = offset.unwrap_or(model.len());
            model.resize(model.len().max(start + size), 0);
            model[start..start + size].copy_from_slice(text.as_bytes());
            (0..3).for_each(|to| cluster.send(at, to));

            assert_eq!(length, Ok(model.len()), "seed {seed}");
            assert!(value(&cluster, 0).as_bytes() == model, "seed {seed}");
            if model.len() >= PATCHED_SIZE_MIN {
                let first = rng.usize(..model.len());
                let range = first..model.len().min(first + rng.usize(..2_000));
                let read = cluster.query(1, |it| Head::of(it)?.unwrap().read(it, range.clone()));
                assert_eq!(read, model[range], "seed {seed}");
            }
        }
    }
}

#[test]
fn an_append_costs_the_same_on_average_whatever_the_length() {
    const COUNT: usize = 1_100;
    for size in [PATCHED_SIZE_MIN, 1 << 20] {
        let mut cluster = start(size);
        (0..COUNT).for_each(|_| _ = append(&mut cluster, 0, "abc"));
        let written: usize =
            cluster.minted[1..].iter().map(|it| it.op.borrow().payload().len()).sum();
        assert!(written / COUNT < 2_100, "{written} B for {size}");
        assert!(cluster.replicas[0].cells.len() < size / 1_000);
    }
}

/// One may be lost as a write of a short string is: in a value that has lost, once that is seen.
#[test]
fn concurrent_appends_are_whole_and_there_once() {
    for seed in 0..seed_count(100) {
        let rng = &mut Rng::with_seed(seed);
        let mut cluster = start(2 * PATCHED_SIZE_MIN);
        let mut unseen = Vec::new();
        for number in 0..rng.usize(2..40) {
            let at = rng.usize(..3);
            let before = value(&cluster, at);
            let record = format!("{};", format!("{number},").repeat(rng.usize(1..200)));
            assert_eq!(append(&mut cluster, at, &record), before.len() + record.len());
            assert!(value(&cluster, at) == before + &record, "seed {seed}");
            unseen.push(record);
            cluster.send(rng.usize(..3), rng.usize(..3));
        }
        cluster.settle(rng);
        for record in value(&cluster, 0).trim_start_matches('.').split_inclusive(';') {
            let index = unseen.iter().position(|it| it == record);
            unseen.remove(index.unwrap_or_else(|| panic!("seed {seed}: {record}")));
        }
    }
}

#[test]
fn a_head_is_not_believed_while_operations_are_missing() {
    for seed in 0..seed_count(100) {
        let rng = &mut Rng::with_seed(seed);
        let mut cluster = start(PATCHED_SIZE_MIN);
        for number in 0..30 {
            append(&mut cluster, 0, &format!("{number};"));
            cluster.deliver(rng, 12);
            assert!(!value(&cluster, 1).contains('\0'), "seed {seed}");
        }
    }
}

#[test]
fn a_cut_loses_no_append_however_long_it_is() {
    for counts in [[3, 3], [3, 40], [40, 3], [40, 40]] {
        let mut cluster = start(PATCHED_SIZE_MIN);
        for (at, count) in counts.into_iter().enumerate() {
            (0..count).for_each(|_| _ = append(&mut cluster, at, &at.to_string()));
        }
        settle(&mut cluster);
        let siblings = cluster.query(2, |view| string::siblings(view));
        assert_eq!(siblings.len(), if counts == [40, 40] { 2 } else { 1 });
        let texts = Vec::from_iter(siblings.iter().map(|it| String::from_utf8_lossy(&it.value)));
        let most = |digit| texts.iter().map(|it| it.matches(digit).count()).max().unwrap();
        assert_eq!(['0', '1'].map(most), counts);
    }
}

/// The siblings without their dots, the shown one first.
fn siblings(cluster: &Cluster) -> Vec<String> {
    let all = cluster.query(2, |view| string::siblings(view));
    all.iter().map(|it| String::from_utf8_lossy(&it.value).replace('.', "")).collect()
}

#[test]
fn a_context_replaces_what_was_read_also_where_that_has_not_arrived() {
    for at in 0..3 {
        let mut cluster = start(PATCHED_SIZE_MIN);
        append(&mut cluster, 0, "read");
        cluster.send(0, 1);
        append(&mut cluster, 0, " too");
        let seen = cluster.query(0, |view| string::seen(view));
        cluster.run(at, |view, draft| string::resolve(view, b"new", None, &seen, draft)).unwrap();
        assert_eq!(cluster.replicas[at].cells.len(), 1);
        settle(&mut cluster);
        assert_eq!(siblings(&cluster), ["new"]);
    }
}

#[test]
fn a_context_spares_a_string_that_was_edited_since() {
    for size in [1, PATCHED_SIZE_MIN] {
        let mut cluster = start(size);
        append(&mut cluster, 2, "read");
        cluster.run(2, |view, draft| key::expire(view, Millis(9_000), draft)).unwrap();
        let seen = cluster.query(2, |view| string::seen(view));
        append(&mut cluster, 2, " later");
        cluster.run(2, |view, draft| string::remove_observed(view, &seen, draft)).unwrap();
        assert_eq!(siblings(&cluster), ["read later"]);
        assert_eq!(cluster.query(2, |view| key::expiry(view)), Some(Millis(9_000)));
        cluster.run(2, |view, draft| string::resolve(view, b"new", None, &seen, draft)).unwrap();
        assert_eq!(siblings(&cluster), ["new", "read later"]);
        assert_eq!(cluster.query(2, |view| key::expiry(view)), None);
    }
}

#[test]
fn a_patch_shows_only_in_the_string_that_it_was_made_to() {
    let mut cluster = start(PATCHED_SIZE_MIN);
    append(&mut cluster, 0, "dropped");
    for at in 1..3 {
        cluster.set_time(2_000 + at as u64);
        set(&mut cluster, at, &".".repeat(PATCHED_SIZE_MIN));
        append(&mut cluster, at, &format!("of {at}"));
    }
    settle(&mut cluster);
    assert_eq!(siblings(&cluster), ["of 2", "of 1"]);
    let count = cluster.replicas[2].cells.len();
    cluster.run(2, |view, draft| patches::sweep(view, |_| true, draft)).unwrap();
    assert_eq!(siblings(&cluster), ["of 2", "of 1"]);
    assert_eq!(cluster.replicas[2].cells.len(), count - 1);
}

fn write_bits(cluster: &mut Cluster, kind: Kind, offset: usize, byte: u8) {
    let written = cluster.run(1, |view, draft| {
        let mut edit = bitmap::Edit::begin(view, kind)?;
        edit.write(offset, &[byte], &[u8::MAX])?;
        edit.finish(draft)
    });
    assert_eq!(written, Ok(true));
}

/// The bytes of a bitmap, without dots and zeros.
fn bits(cluster: &Cluster) -> String {
    cluster.query(1, |view| {
        let mut bytes = Vec::new();
        let size = bitmap::size(view)?;
        bitmap::visit(view, 0..size, |offset, piece| {
            assert!(offset >= bytes.len());
            bytes.resize(offset, 0);
            bytes.extend_from_slice(piece);
            ReadControl::Continue
        })?;
        Ok(String::from_utf8(bytes).unwrap().replace(['.', '\0'], ""))
    })
}

#[test]
fn the_first_bit_that_is_written_drops_no_concurrent_edit() {
    let mut cluster = start(PATCHED_SIZE_MIN);
    append(&mut cluster, 0, "seen");
    settle(&mut cluster);
    append(&mut cluster, 0, "first");
    for (offset, text) in [(511, b"in"), (PATCHED_SIZE_MIN + 2_000, b"to")] {
        cluster.run(0, |view, draft| string::set_range(view, offset, text, draft)).unwrap();
    }
    append(&mut cluster, 2, "second");
    write_bits(&mut cluster, Kind::String, 2 * PATCHED_SIZE_MIN, b'A');
    cluster.send(0, 1);
    cluster.run(1, |view, draft| patches::sweep(view, |_| true, draft)).unwrap();
    assert_eq!(bits(&cluster), "inseentoAfirst");
    write_bits(&mut cluster, Kind::Bitmap, 512, b'B');
    assert_eq!(bits(&cluster), "iBseentoAfirst");
    settle(&mut cluster);
    assert_eq!(bits(&cluster), "iBseentoAfirstsecond");
}
