//! Bitmaps: chunks against plain bytes, and how concurrent writes merge.

use cells::ReadControl;
use cells::types::bitmap::{self, CHUNK_SIZE, Edit};
use cells::types::key::{self, Kind};
use cells::types::string;
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::seed_count;

fn write(cluster: &mut Cluster, at: usize, offset: usize, bytes: &[u8], mask: &[u8]) {
    let written = cluster.run(at, |view, draft| {
        let kind = key::kinds(view)?.map_or(Kind::String, |kinds| kinds.shown);
        let mut edit = Edit::begin(view, kind)?;
        edit.write(offset, bytes, mask)?;
        edit.finish(draft)
    });
    written.unwrap();
}

fn value(cluster: &Cluster, at: usize) -> Vec<u8> {
    cluster.query(at, |view| {
        let mut value = vec![0; bitmap::size(view)?];
        bitmap::visit(view, 0..value.len(), |offset, piece| {
            value[offset..offset + piece.len()].copy_from_slice(piece);
            ReadControl::Continue
        })?;
        Ok(value)
    })
}

/// Every third bit belongs to one replica, which sets and clears it as it likes.
#[test]
fn no_write_undoes_a_concurrent_write_of_another_bit() {
    for seed in 0..seed_count(100) {
        let (rng, mut cluster) = (&mut Rng::with_seed(seed), Cluster::new(3));
        let mut model: Vec<u8> = (0..rng.usize(..2) * 600).map(|_| rng.u8(..)).collect();
        if !model.is_empty() {
            cluster.run(0, |view, draft| string::set(view, &model, None, draft)).unwrap();
            cluster.settle(rng);
        }
        for _ in 0..80 {
            let (at, size) = (rng.usize(..3), rng.usize(1..4));
            let offset = rng.usize(1..4) * CHUNK_SIZE - 2 + rng.usize(..3);
            let bytes: Vec<u8> = (0..size).map(|_| rng.u8(..)).collect();
            let mask = vec![0b0100_1001 << at & rng.u8(..); size];
            write(&mut cluster, at, offset, &bytes, &mask);
            model.resize(model.len().max(offset + size), 0);
            for (old, new) in model[offset..].iter_mut().zip(&bytes) {
                *old = *old & !mask[0] | new & mask[0];
            }
            if rng.u8(..4) == 0 {
                cluster.send(rng.usize(..3), rng.usize(..3));
            }
        }
        cluster.settle(rng);
        (0..3).for_each(|at| assert_eq!(value(&cluster, at), model, "seed {seed}"));
    }
}

#[test]
fn a_field_that_is_written_concurrently_has_one_of_the_values() {
    for seed in 0..seed_count(100) {
        let (rng, mut cluster) = (&mut Rng::with_seed(seed), Cluster::new(3));
        let (offset, mut written) = (rng.usize(..2) * (CHUNK_SIZE - 4), Vec::new());
        for _ in 0..rng.usize(2..30) {
            let bytes = rng.u64(..).to_be_bytes();
            write(&mut cluster, rng.usize(..3), offset, &bytes, &[u8::MAX; 8]);
            written.push(bytes.to_vec());
            if rng.u8(..3) == 0 {
                cluster.send(rng.usize(..3), rng.usize(..3));
            }
        }
        cluster.settle(rng);
        assert!(written.contains(&value(&cluster, 0).split_off(offset)), "seed {seed}");
    }
}

#[test]
fn a_bit_costs_a_chunk_at_most() {
    let mut cluster = Cluster::new(1);
    write(&mut cluster, 0, 125_000_000, &[1], &[1]);
    (0..CHUNK_SIZE).for_each(|at| write(&mut cluster, 0, at, &[1], &[1]));
    let sizes: Vec<usize> =
        cluster.minted.iter().map(|one| one.op.borrow().payload().len()).collect();
    assert_eq!((sizes.len(), sizes[0], sizes[CHUNK_SIZE]), (CHUNK_SIZE + 1, 8, CHUNK_SIZE + 7));
}
