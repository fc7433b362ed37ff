//! A group against an ordered map, with the columns and values that its packing cares about.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::*;
use crate::memtable::LOADED;

type Owned = (Vec<u8>, Epoch, Option<Vec<u8>>);

struct Subject {
    group: Group,
    model: BTreeMap<Vec<u8>, (Epoch, Option<Vec<u8>>)>,
    epoch: Epoch,
    flushed: Epoch,
}

impl Subject {
    /// All that an epoch must tell: whether a row is clean, frozen or changed since.
    fn class(&self, epoch: Epoch) -> Epoch {
        Epoch::from(epoch > self.flushed) + Epoch::from(epoch == self.epoch)
    }

    fn scan(&self, from: &[u8], direction: Direction, wanted: Wanted, count: usize) -> Vec<Owned> {
        let mut rows = Vec::new();
        self.group.scan(from, direction, wanted, |(column, epoch, value)| {
            rows.push((column.to_vec(), self.class(epoch), value.map(<[u8]>::to_vec)));
            ScanControl::continue_if(rows.len() < count)
        });
        rows
    }

    fn check_scans(&self, from: &[u8], count: usize) {
        for wanted in [Wanted::Live, Wanted::All, Wanted::ChangedAfter(self.flushed)] {
            let own = |(column, (epoch, value)): (&Vec<u8>, &(Epoch, Option<Vec<u8>>))| {
                let is_wanted = wanted.has(*epoch, value.is_some());
                is_wanted.then(|| (column.clone(), self.class(*epoch), value.clone()))
            };
            let up = self.model.range(from.to_vec()..).filter_map(own);
            assert!(up.take(count).eq(self.scan(from, Direction::Up, wanted, count)));
            let down = self.model.range(..=from.to_vec()).rev().filter_map(own);
            assert!(down.take(count).eq(self.scan(from, Direction::Down, wanted, count)));
        }
    }

    fn check_ranks(&self, column: &[u8]) {
        let Some((ranking, family)) = self.group.ranking().zip(column.first()) else { return };
        let live =
            self.model.iter().filter(|row| row.0.first() == Some(family) && row.1.1.is_some());
        let live: Vec<_> = live.map(|row| row.0).collect();
        let rank = live.partition_point(|held| held[..] < *column);
        assert_eq!(ranking.count(*family), live.len() as u64);
        assert_eq!(ranking.rank_of(column), rank as u64);
        assert_eq!(
            ranking.column_with_rank(*family, rank as u64).as_ref(),
            live.get(rank).copied()
        );
    }

    fn check_row(&mut self, column: &[u8]) {
        let room = &mut Unpacked::default();
        let found = self.group.row(column, room).map(|row| (row.0, row.1.map(<[u8]>::to_vec)));
        let classed = |(epoch, value)| (self.class(epoch), value);
        assert_eq!(found.map(classed), self.model.get(column).cloned().map(classed));
        let live = self.model.iter().filter_map(|row| Some((&row.0[..], row.1.1.as_deref()?)));
        assert!([Opening::Unknown, Opening::of(live)].contains(&self.group.opening()));
    }

    fn step(&mut self, rng: &mut Rng, column: &[u8], value: Vec<u8>) {
        if let Some((epoch, Some(long))) = self.model.get_mut(column)
            && long.len() > 60_000
            && rng.bool()
        {
            let start = if rng.bool() { 0 } else { long.len() - 40 };
            let splice = Splice { range: start..start + rng.usize(..=40), bytes: &value };
            self.group.splice(column, &splice, self.epoch, self.flushed);
            long.splice(splice.range, value.clone());
            *epoch = self.epoch;
            return;
        }
        match rng.u16(..1_000) {
            0..150 => {
                self.model.remove(column);
                assert_eq!(self.group.take(column), self.model.is_empty());
            }
            150..156 => self.epoch += 1,
            156..160 => self.flushed = self.epoch - 1,
            160..163 => {
                self.group.remove_tombstones(self.flushed);
                self.model.retain(|_, (epoch, value)| value.is_some() || *epoch > self.flushed);
            }
            163..180 => {
                self.check_scans(column, rng.usize(1..150));
                self.check_ranks(column);
            }
            draw => {
                let is_loaded = draw < 250 && !self.model.contains_key(column);
                let epoch = if is_loaded { LOADED } else { self.epoch };
                let value = (draw < 850).then_some(value);
                let before = self.group.set((column, epoch, value.as_deref()), self.flushed);
                let known = self.model.insert(column.to_vec(), (epoch, value));
                assert_eq!(before.map(|it| self.class(it)), known.map(|it| self.class(it.0)));
            }
        }
    }
}

/// Mostly short, and now and then at a limit of a header or beyond a page.
fn length(rng: &mut Rng, rarity: usize) -> usize {
    let long = [28, 60, 94, 126, 250, 3_000, 70_000];
    long.get(rng.usize(..rarity)).map_or(0, |len| len + rng.usize(..6))
}

#[test]
fn agrees_with_an_ordered_map() {
    for seed in 0..48 {
        let mut rng = Rng::with_seed(seed);
        let key = vec![7; length(&mut rng, 30)];
        let group = Group::new(&key, (&[0], 1, Some(&[])), InTables::Absent);
        let model = BTreeMap::from([(vec![0], (1, Some(Vec::new())))]);
        let mut subject = Subject { group, model, epoch: 1, flushed: LOADED };
        let span = rng.choice([3, 40, 60_000]).unwrap();
        let rarity = rng.choice([100, 2_000, usize::MAX]).unwrap();
        let stem = vec![b'm'; rng.choice([0, 0, 9, 110]).unwrap()];
        for step in 0..5_000_u16 {
            let number = rng.choice([step, !step]).filter(|_| seed % 4 == 0);
            let number = number.unwrap_or(rng.u16(..span)).to_be_bytes();
            let mut column = [&[rng.u8(1..3)], &stem[..], &number].concat();
            column.resize(column.len() + length(&mut rng, rarity), 0);
            column.truncate(rng.usize(..400).max(column.len() * rng.usize(..2)));
            if let Some((held, _)) =
                subject.model.range(column.clone()..).next().filter(|_| rng.bool())
            {
                column.clone_from(held);
            }
            // The writer changes now and then.
            let mut value = vec![(step / 1_024).to_le_bytes()[0]; rng.usize(8..20)];
            value.resize(rng.usize(..30) + length(&mut rng, rarity), rng.u8(..));
            subject.step(&mut rng, &column, value);
            subject.check_row(&column);
        }
        assert_eq!(subject.group.key(), key);
        subject.check_scans(&[], usize::MAX);
        check_release(subject);
    }
}

fn check_release(mut subject: Subject) {
    let Group::Many(many) = &mut subject.group else { return };
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        next = many.release(subject.flushed, &from, 1).1;
    }
    subject.model.retain(|_, (epoch, _)| *epoch > subject.flushed);
    assert_eq!(many.len(), subject.model.len());
    subject.check_scans(&[], usize::MAX);
    subject.check_ranks(&[1, 9]);
    let Group::Many(mut many) = subject.group else { return };
    while many.free_some(3) {}
    assert!(many.totals.bytes < allocated(many.head.data().len()) + 800, "{:?}", many.totals);
}

#[test]
fn members_stay_small_when_another_writer_replaces_them() {
    const COUNT: usize = 20_000;
    let mut rng = Rng::with_seed(1);
    let mut group = Group::new(b"set", (&[0], 1, Some(&[])), InTables::Absent);
    let mut members: Vec<_> = (0..COUNT).map(|at| format!("\x06member:{at:09}")).collect();
    for writer in 1..4 {
        rng.shuffle(&mut members);
        for member in &members {
            let mut value = [writer; 21];
            rng.fill(&mut value[12..]);
            group.set((member.as_bytes(), 1, Some(&value)), LOADED);
        }
        // Column and value alone are 38 bytes.
        assert!(group.bytes() / COUNT <= 42, "{} of writer {writer}", group.bytes() / COUNT);
    }
}

#[test]
fn there_are_four_size_classes_for_each_doubling() {
    for size in 0..10_000_usize {
        let step = (size.next_power_of_two() / 8).max(16);
        assert_eq!(allocated(size), size.next_multiple_of(step));
    }
}
