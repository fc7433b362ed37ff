//! The traffic needed to repair a replica: by clock, by Merkle tree, by snapshot, or by full copy.
//!
//! The lower bound for any protocol is the new values plus log2(n choose d) bits to identify which
//! d of the n keys changed.

mod pair;

use sim::{Line, Plot, Scale};

use crate::Size;
use crate::section::{Section, bytes, number, whole};
use pair::{Pair, Rows, VALUE_SIZE};

/// The traffic of one repair, in both directions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// The cost of each repair method for a given number of differing keys.
struct Repair {
    differences: u64,
    by_clock: Cost,
    by_tree: Cost,
    by_snapshot: Cost,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    let keys = if size == Size::Full { 1_000_000 } else { 2_000 };
    let mut pair = Pair::new(keys, VALUE_SIZE);
    let powers = (0..=keys.ilog10()).map(|exponent| 10_u64.pow(exponent));
    let counts: Vec<u64> = std::iter::once(0).chain(powers).filter(|one| *one <= keys).collect();
    let rows: Vec<Repair> = counts.iter().map(|count| measure(&mut pair, *count)).collect();
    let copy = pair.copy();
    by_difference(keys, &rows, copy, section);
    judge(&rows, section);
    drop(pair);
    by_share(keys, section);
    let sizes: &[u64] = if size == Size::Full { &[1_000, 10_000, 100_000] } else { &[100, 1_000] };
    by_size(sizes, section);
}

/// Changes values at the source, then measures dry runs and a real repair by clock.
fn measure(pair: &mut Pair, differences: u64) -> Repair {
    pair.differ(differences);
    let by_tree = pair.compare_trees();
    let by_snapshot = pair.send_snapshot(Rows::Differing);
    let by_clock = pair.compare_clocks(differences);
    Repair { differences, by_clock, by_tree, by_snapshot }
}

fn by_difference(keys: u64, rows: &[Repair], copy: Cost, section: &mut Section) {
    section.paragraph(&format!(
        "{} keys of 16 bytes with values of {VALUE_SIZE} bytes. A difference is a key updated at \
         only one of the two replicas. Bytes on the wire in both directions, messages in \
         brackets.",
        whole(keys)
    ));
    let cell = |cost: &Cost| format!("{} ({})", bytes(cost.bytes as f64), whole(cost.messages));
    let cells = rows.iter().map(|row| {
        let overhead = match row.differences {
            0 => "-".to_owned(),
            count => {
                let beside = row.by_clock.bytes as f64 - limit(keys, count);
                format!("{} B", number(beside / count as f64))
            }
        };
        vec![
            ("differences", whole(row.differences)),
            ("minimum", bytes(limit(keys, row.differences))),
            ("by clock", cell(&row.by_clock)),
            ("overhead per key", overhead),
            ("by tree", cell(&row.by_tree)),
            ("by snapshot", cell(&row.by_snapshot)),
            ("by full copy", cell(&copy)),
        ]
    });
    section.table(&cells.collect::<Vec<_>>());
    let line = |name: &str, of: &dyn Fn(&Repair) -> f64| {
        let rows = rows.iter().filter(|row| row.differences > 0);
        Line::new(name, rows.map(|row| (row.differences as f64, of(row))))
    };
    let mut lines = vec![
        line("by clock", &|row| row.by_clock.bytes as f64),
        line("by tree", &|row| row.by_tree.bytes as f64),
        line("by snapshot", &|row| row.by_snapshot.bytes as f64),
        line("by full copy", &|_| copy.bytes as f64),
    ];
    let limit = line("minimum", &|row| limit(keys, row.differences));
    lines.push(Line { is_dashed: true, ..limit });
    section.plot(
        "exchange",
        Plot {
            title: format!("Bytes to repair values among {} keys", whole(keys)),
            x: "values that differ".into(),
            y: "bytes on the wire".into(),
            scale_x: Scale::Logarithmic,
            scale_y: Scale::Logarithmic,
            lines,
            ..Plot::default()
        },
    );
}

fn judge(rows: &[Repair], section: &mut Section) {
    let identical = &rows[0];
    section.target(
        identical.by_clock.bytes <= 100 && identical.by_clock.messages == 2,
        "identical replicas cost one request and one reply, 100 B together",
        format!("{} B", identical.by_clock.bytes),
    );
    let data = |row: &Repair| row.differences * pair::DATA_SIZE;
    let is_kept = |row: &&Repair| {
        let questions = data(row) / (1 << 20) + 1;
        row.by_clock.bytes <= data(row) + 100 * questions + 24 * row.differences
    };
    let beside = |row: &Repair| (row.by_clock.bytes - data(row)) as f64 / row.differences as f64;
    let beside: Vec<f64> = rows.iter().filter(|row| row.differences > 0).map(beside).collect();
    let at = |place: Option<&f64>| number(place.copied().unwrap_or(0.0));
    section.target(
        rows.iter().all(|row| is_kept(&row)),
        "by clock, a difference costs its data and 24 B, and each MB 100 B more",
        format!("{} B for one, {} B each for all", at(beside.first()), at(beside.last())),
    );
}

/// What a node is sent that was away for longer than the log reaches.
fn by_share(keys: u64, section: &mut Section) {
    const LARGE_SIZE: usize = 1_000;
    const PERMILLES: [u64; 7] = [1, 3, 10, 30, 100, 300, 1_000];
    let mut pair = Pair::new(keys, LARGE_SIZE);
    let mut order = Vec::from_iter(0..keys);
    fastrand::Rng::with_seed(59).shuffle(&mut order);
    let mut order = order.into_iter();
    let whole_size = pair.send_snapshot(Rows::All).bytes as f64;
    let mut changed_count = 0;
    let sizes = PERMILLES.map(|permille| {
        let count = keys * permille / 1_000;
        pair.overwrite((changed_count..count).zip(&mut order).map(|(_, number)| number));
        changed_count = count;
        pair.send_snapshot(Rows::Differing).bytes as f64
    });
    section.paragraph(&format!(
        "After a long absence: {} keys with values of {LARGE_SIZE} bytes, some of which, drawn at \
         random, have changed. The whole snapshot has {}. Nothing is compressed.",
        whole(keys),
        bytes(whole_size)
    ));
    let percents = PERMILLES.map(|permille| permille as f64 / 10.0);
    let share = |size: f64| format!("{} %", number(100.0 * size / whole_size));
    let row = |(percent, size): (f64, f64)| {
        vec![
            ("changed", format!("{percent} %")),
            ("sent", bytes(size)),
            ("of the whole", share(size)),
        ]
    };
    let points = || percents.into_iter().zip(sizes);
    section.table(&Vec::from_iter(points().map(row)));
    let all = Line::new("the whole snapshot", percents.map(|percent| (percent, whole_size)));
    section.plot(
        "snapshot",
        Plot {
            title: format!("Bytes to catch up on {} keys of 1 kB", whole(keys)),
            x: "keys that have changed, in percent".into(),
            y: "bytes on the wire".into(),
            scale_x: Scale::Logarithmic,
            scale_y: Scale::Logarithmic,
            lines: vec![Line::new("sent", points()), Line { is_dashed: true, ..all }],
            ..Plot::default()
        },
    );
    let [_, _, few, .., all] = sizes;
    section.target(few <= 0.1 * whole_size, "with 1 % changed, at most 10 % is sent", share(few));
    section.target(all <= 1.05 * whole_size, "with all changed, at most 105 %", share(all));
}

/// How the cost grows with the number of keys.
fn by_size(sizes: &[u64], section: &mut Section) {
    let mut rows = Vec::new();
    for &keys in sizes {
        let mut pair = Pair::new(keys, VALUE_SIZE);
        for (name, count) in
            [("identical", 0), ("one key", 1), ("10 %", keys / 10), ("100 %", keys)]
        {
            let row = measure(&mut pair, count);
            rows.push(vec![
                ("", format!("{} keys, {name}", whole(keys))),
                ("by clock", bytes(row.by_clock.bytes as f64)),
                ("messages", whole(row.by_clock.messages)),
                ("by tree", bytes(row.by_tree.bytes as f64)),
                ("messages", whole(row.by_tree.messages)),
            ]);
        }
    }
    section.paragraph(
        "By the number of keys. Identical replicas have a constant cost. One differing key has a \
         constant cost by clock, and costs one root-to-leaf path by tree:",
    );
    section.table(&rows);
}

/// The information-theoretic minimum, in bytes, to identify the changed keys and their values.
fn limit(keys: u64, differences: u64) -> f64 {
    // The binomial coefficient is the product of these factors.
    let factors = (0..differences).map(|at| (keys - at) as f64 / (at + 1) as f64);
    (differences * VALUE_SIZE as u64) as f64 + factors.map(f64::log2).sum::<f64>() / 8.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_the_values_and_the_choice_of_keys() {
        assert!(limit(1_000, 0).abs() < 1e-6);
        // One of 1,024 keys is ten bits.
        assert!((limit(1_024, 1) - (VALUE_SIZE as f64 + 1.25)).abs() < 0.01);
        // All keys: there is nothing to choose.
        assert!((limit(50, 50) - 50.0 * VALUE_SIZE as f64).abs() < 1e-6);
    }
}
