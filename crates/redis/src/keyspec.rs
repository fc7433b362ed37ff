//! Key specifications: which arguments of a command are keys.
//!
//! A command has up to three, because source and destination keys have different access flags.

use crate::args::is_keyword;
use crate::reply::integer;

/// One key specification. The command name has index 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    /// The index of the first key, of `numkeys`, or where the keyword search starts.
    pub(crate) first: usize,
    pub(crate) span: Span,
    /// Redis's key specification flags.
    pub(crate) access: &'static [&'static str],
}

/// Which arguments from `first` on are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Span {
    One,
    /// Every argument, or every second one, from the first key on.
    Rest {
        /// The distance from one key to the next.
        step: usize,
    },
    /// Every argument from the first key on, except the last.
    AllButLast,
    /// A `numkeys` argument, followed by that many keys.
    Counted {
        /// The distance from one key to the next.
        step: usize,
    },
    /// One key after a keyword.
    AfterKeyword(&'static str),
    /// The first half of the arguments after `STREAMS`.
    Streams,
}

/// The specifications of one command.
pub(crate) type Specs = [Option<Keys>; 3];

impl Keys {
    pub(crate) const fn one(first: usize, access: &'static [&'static str]) -> Self {
        Self { first, span: Span::One, access }
    }

    /// All arguments from `first` on.
    pub(crate) const fn rest(first: usize, access: &'static [&'static str]) -> Self {
        Self { first, span: Span::Rest { step: 1 }, access }
    }

    /// Keys preceded by a `numkeys` argument at `first`.
    pub(crate) const fn counted(first: usize, access: &'static [&'static str]) -> Self {
        Self { first, span: Span::Counted { step: 1 }, access }
    }

    /// Returns the distance from one key to the next.
    pub(crate) const fn step(&self) -> usize {
        match self.span {
            Span::One | Span::AllButLast | Span::AfterKeyword(_) | Span::Streams => 1,
            Span::Rest { step } | Span::Counted { step } => step,
        }
    }

    /// Whether the key positions are independent of the argument values.
    pub(crate) const fn is_fixed(&self) -> bool {
        matches!(self.span, Span::One | Span::Rest { .. } | Span::AllButLast)
    }

    /// Returns the keys among `args`.
    pub(crate) fn of<'a>(&self, args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.indexes(args).map(|at| args[at])
    }

    /// Returns where the keys stand among `args`.
    pub(crate) fn indexes(&self, args: &[&[u8]]) -> impl Iterator<Item = usize> + use<> {
        let (first, count_max) = match self.span {
            Span::One => (self.first, 1),
            Span::Rest { .. } => (self.first, usize::MAX),
            Span::AllButLast => (self.first, args.len().saturating_sub(self.first + 1)),
            Span::Counted { .. } => {
                let count = args.get(self.first).and_then(|count| resp::parse_integer(count));
                (self.first + 1, count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0))
            }
            Span::Streams => {
                let at = stream_options(args).last().unwrap_or(1);
                (at + 1, args.len().saturating_sub(at + 1) / 2)
            }
            Span::AfterKeyword(word) => {
                let at = args.iter().skip(self.first).rposition(|arg| is_keyword(arg, word));
                (at.map_or(args.len(), |at| self.first + at + 1), 1)
            }
        };
        (first..args.len()).step_by(self.step()).take(count_max)
    }
}

/// The indexes of the options of `XREAD` or `XREADGROUP`. The last is where `STREAMS` belongs.
fn stream_options(args: &[&[u8]]) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(1), |at| match args.get(*at)? {
        option if is_keyword(option, "streams") => None,
        option if is_keyword(option, "noack") => Some(at + 1),
        option if is_keyword(option, "group") => Some(at + 3),
        _ => Some(at + 2),
    })
}

/// The first key, last key and step that `COMMAND` reports for clients before Redis 7.
pub(crate) fn legacy(specs: &Specs) -> [i64; 3] {
    let fixed = || specs.iter().flatten().filter(|keys| keys.is_fixed());
    let (Some(first), Some(last)) = (fixed().next(), fixed().next_back()) else { return [0; 3] };
    let last_index = match last.span {
        Span::Rest { .. } => -1,
        Span::AllButLast => -2,
        _ => integer(last.first),
    };
    [integer(first.first), last_index, integer(last.step())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(keys: Keys, line: &str) -> String {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let found: Vec<_> = keys.of(&args).map(String::from_utf8_lossy).collect();
        found.join(" ")
    }

    #[test]
    fn keys_are_found_wherever_they_are() {
        assert_eq!(keys(Keys::one(1, &[]), "smove a b c"), "a");
        assert_eq!(keys(Keys::rest(2, &[]), "bitop and a b c"), "a b c");
        let pairs = Keys { first: 1, span: Span::Rest { step: 2 }, access: &[] };
        assert_eq!(keys(pairs, "mset a 1 b 2"), "a b");
        assert_eq!(keys(Keys::counted(1, &[]), "zunion 2 a b weights"), "a b");
        for odd in ["zunion 9 a b", "zunion x a b", "zunion -1 a b", "zunion"] {
            assert!(["a b", ""].contains(&keys(Keys::counted(1, &[]), odd).as_str()), "{odd}");
        }
        let streams = Keys { first: 4, span: Span::Streams, access: &[] };
        assert_eq!(keys(streams, "xreadgroup noack group streams c streams a b > >"), "a b");
        let store = Keys { first: 3, span: Span::AfterKeyword("store"), access: &[] };
        assert_eq!(keys(store, "georadius k store 1 2 m STORE d"), "d");
        assert_eq!(keys(store, "georadius k store 1 2 m"), "");
    }

    #[test]
    fn legacy_clients_get_one_key_range() {
        assert_eq!(legacy(&[Some(Keys::one(1, &[])), Some(Keys::one(2, &[])), None]), [1, 2, 1]);
        assert_eq!(legacy(&[Some(Keys::one(2, &[])), Some(Keys::rest(3, &[])), None]), [2, -1, 1]);
        assert_eq!(legacy(&[Some(Keys::counted(1, &[])), None, None]), [0, 0, 0]);
        assert_eq!(
            legacy(&[Some(Keys::one(1, &[])), Some(Keys::counted(2, &[])), None]),
            [1, 1, 1]
        );
    }
}
