//! What it costs to make two replicas equal: by their clocks, by their hash trees, by a full copy.
//!
//! The limit is what no protocol can go below when the receiver has the old values: the new values,
//! and which keys they belong to, log2 of (n over d) bits.

mod pair;

use sim::{Line, Plot, Scale};

use crate::Size;
use crate::section::{Section, bytes, number, whole};
use pair::{Pair, VALUE_SIZE};

/// What one repair took, both ways.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// The ways to repair so many differences, and what each took.
struct Row {
    differences: u64,
    by_clock: Cost,
    by_tree: Cost,
}

pub(crate) fn run(size: Size) -> Section {
    let mut section = Section::new();
    let keys = if size == Size::Full { 1_000_000 } else { 2_000 };
    let mut pair = Pair::new(keys);
    let powers = (0..=keys.ilog10()).map(|exponent| 10_u64.pow(exponent));
    let counts: Vec<u64> = std::iter::once(0).chain(powers).filter(|one| *one <= keys).collect();
    let rows: Vec<Row> = counts.iter().map(|count| measure(&mut pair, *count)).collect();
    let copy = pair.copy();
    by_difference(keys, &rows, copy, &mut section);
    judge(&rows, &mut section);
    let sizes: &[u64] = if size == Size::Full { &[1_000, 10_000, 100_000] } else { &[100, 1_000] };
    by_size(sizes, &mut section);
    section
}

/// Changes values at the source, then measures a dry-run repair by tree and a real one by clock.
fn measure(pair: &mut Pair, differences: u64) -> Row {
    pair.differ(differences);
    let by_tree = pair.compare_trees();
    let by_clock = pair.compare_clocks(differences);
    Row { differences, by_clock, by_tree }
}

fn by_difference(keys: u64, rows: &[Row], copy: Cost, section: &mut Section) {
    section.paragraph(format!(
        "{} keys of 16 bytes with values of {VALUE_SIZE} bytes. A difference is a key updated at \
         only one of the two replicas. Bytes on the wire in both directions, messages in \
         brackets.",
        whole(keys)
    ));
    let cell = |cost: &Cost| format!("{} ({})", bytes(cost.bytes as f64), whole(cost.messages));
    let cells = rows.iter().map(|row| {
        let beside = row.by_clock.bytes as f64 - limit(keys, row.differences);
        vec![
            whole(row.differences),
            bytes(limit(keys, row.differences)),
            cell(&row.by_clock),
            match row.differences {
                0 => "-".to_owned(),
                count => format!("{} B", number(beside / count as f64)),
            },
            cell(&row.by_tree),
            cell(&copy),
        ]
    });
    let titles =
        ["differences", "minimum", "by clock", "overhead per key", "by tree", "by full copy"];
    section.table(&titles, &cells.collect::<Vec<_>>());
    let line = |name: &str, of: &dyn Fn(&Row) -> f64| Line {
        name: name.into(),
        points: rows
            .iter()
            .filter(|row| row.differences > 0)
            .map(|row| (row.differences as f64, of(row)))
            .collect(),
        ..Line::default()
    };
    let mut lines = vec![
        line("by clock", &|row| row.by_clock.bytes as f64),
        line("by tree", &|row| row.by_tree.bytes as f64),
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

fn judge(rows: &[Row], section: &mut Section) {
    let identical = &rows[0];
    section.bar(
        identical.by_clock.bytes <= 100 && identical.by_clock.messages == 2,
        "identical replicas cost one request and one reply, 100 B together",
        format!("{} B", identical.by_clock.bytes),
    );
    let data = |row: &Row| row.differences * pair::DATA_SIZE;
    let is_kept = |row: &&Row| {
        let questions = data(row) / (1 << 20) + 1;
        row.by_clock.bytes <= data(row) + 100 * questions + 24 * row.differences
    };
    let beside = |row: &Row| (row.by_clock.bytes - data(row)) as f64 / row.differences as f64;
    let beside: Vec<f64> = rows.iter().filter(|row| row.differences > 0).map(beside).collect();
    let at = |place: Option<&f64>| number(place.copied().unwrap_or(0.0));
    section.bar(
        rows.iter().all(|row| is_kept(&row)),
        "by clock, a difference costs its data and 24 B, and each MB 100 B more",
        format!("{} B for one, {} B each for all", at(beside.first()), at(beside.last())),
    );
}

/// How the cost grows with the number of keys.
fn by_size(sizes: &[u64], section: &mut Section) {
    let mut rows = Vec::new();
    for &keys in sizes {
        let mut pair = Pair::new(keys);
        for (name, count) in
            [("identical", 0), ("one key", 1), ("10 %", keys / 10), ("100 %", keys)]
        {
            let row = measure(&mut pair, count);
            rows.push(vec![
                format!("{} keys, {name}", whole(keys)),
                bytes(row.by_clock.bytes as f64),
                whole(row.by_clock.messages),
                bytes(row.by_tree.bytes as f64),
                whole(row.by_tree.messages),
            ]);
        }
    }
    section.paragraph(
        "By the number of keys. Identical replicas have a constant cost. One differing key has a \
         constant cost by clock, and costs one root-to-leaf path by tree:",
    );
    section.table(&["", "by clock", "messages", "by tree", "messages"], &rows);
}

/// The information-theoretic minimum, in bytes, to identify the changed keys and their values.
fn limit(keys: u64, differences: u64) -> f64 {
    let (keys, differences) = (keys as f64, differences as f64);
    let ways = ln_factorial(keys) - ln_factorial(differences) - ln_factorial(keys - differences);
    differences * VALUE_SIZE as f64 + ways / std::f64::consts::LN_2 / 8.0
}

/// ln n!, by Stirling's series above a few.
fn ln_factorial(number: f64) -> f64 {
    if number < 10.0 {
        let mut product = 1.0_f64;
        let mut factor = 2.0;
        while factor <= number {
            product *= factor;
            factor += 1.0;
        }
        return product.ln();
    }
    number * number.ln() - number
        + (2.0 * std::f64::consts::PI * number).ln() / 2.0
        + 1.0 / (12.0 * number)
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
