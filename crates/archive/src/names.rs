//! The names of an archive's objects.
//!
//! Invariant: only a name that these functions make is taken for an object, and its numbers are
//! below [`NUMBER_END`]. Whatever else lies in a bucket is neither read nor deleted.

use std::ops::Range;

/// The label, and its copy. Either opens the archive.
pub const LABELS: [&str; 2] = ["archive", "archive-copy"];
/// The object that says how far the archive is, while its log does not grow.
pub(crate) const LATEST: &str = "latest";
pub(crate) const BASE: &str = "base";

/// No number has more digits than a name has for it, so names sort as their numbers do.
pub(crate) const NUMBER_END: u64 = 1_000_000_000_000;
/// For how many numbers a merged object may stand. Its first is a multiple of that, so a reader
/// knows without a listing under which names an object may be.
pub(crate) const MERGED_COUNTS: [u64; 4] = [1_024, 256, 64, 16];

/// Objects that are numbered as the log is, and merged when they are old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Series {
    Log,
    Changes,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) size: u64,
    /// The objects of the log that it stands for, or the id of its base.
    pub(crate) numbers: Range<u64>,
}

impl Series {
    pub(crate) const fn folder(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Changes => "changes",
        }
    }

    pub(crate) const fn merged_folder(self) -> &'static str {
        match self {
            Self::Log => "log-merged",
            Self::Changes => "changes-merged",
        }
    }

    pub(crate) fn merged_name(self, numbers: &Range<u64>) -> String {
        format!("{}/{:012}-{:012}", self.merged_folder(), numbers.start, numbers.end - 1)
    }

    /// The names of all merged objects that could hold a number.
    pub(crate) fn merged_names(self, number: u64) -> [String; MERGED_COUNTS.len()] {
        MERGED_COUNTS.map(|count| {
            let first = number - number % count;
            self.merged_name(&(first..first.saturating_add(count)))
        })
    }
}

pub(crate) fn log_name(number: u64) -> String {
    format!("{}/{number:012}", Series::Log.folder())
}

pub(crate) fn base_name(id: u64, shard: u16, part: u32) -> String {
    format!("{BASE}/{id:08}-{shard:05}-{part:06}")
}

pub(crate) fn changes_name(number: u64, part: u32) -> String {
    format!("{}/{number:012}-{part:06}", Series::Changes.folder())
}

/// Returns [`Object::numbers`] of a name; `None` if it is not that of an object.
pub(crate) fn numbers_in(name: &str) -> Option<Range<u64>> {
    let (folder, rest) = name.split_once('/')?;
    let fields = rest.split('-').map(|field| field.parse().ok().filter(|it| *it < NUMBER_END));
    let fields = fields.collect::<Option<Vec<u64>>>()?;
    let first = *fields.first()?;
    let mut numbers = first..first + 1;
    let is_same = match fields[1..] {
        [] => name == log_name(first),
        [shard, part] => name == base_name(first, shard.try_into().ok()?, part.try_into().ok()?),
        [part] if folder == Series::Changes.folder() => {
            name == changes_name(first, part.try_into().ok()?)
        }
        [last] => {
            numbers.end = last + 1;
            let mut all = [Series::Log, Series::Changes].into_iter();
            all.any(|series| series.merged_names(first).iter().any(|it| it == name))
        }
        _ => false,
    };
    is_same.then_some(numbers)
}
