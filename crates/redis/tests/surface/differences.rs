//! Which differences between a reply of Redis and one of Starling are documented.

use resp::Reply;

/// Commands whose reply order is unspecified.
const UNORDERED: &str = "SMEMBERS SINTER SUNION SDIFF SPOP SRANDMEMBER HGETALL HKEYS HVALS \
    HRANDFIELD ZRANDMEMBER KEYS HSCAN SSCAN ZSCAN GEOSEARCH GEORADIUS_RO GEORADIUSBYMEMBER \
    GEORADIUSBYMEMBER_RO";
/// Commands of which Redis 7.0 looks at the key before it has read all arguments.
const KEY_FIRST: &str = "BITCOUNT BITPOS XACK XACKDEL XCLAIM XDEL XDELEX XGROUP XNACK XREAD \
    ZINTERSTORE GEOSEARCH GEOSEARCHSTORE GEORADIUS GEORADIUS_RO LCS INCRBYFLOAT";
/// The errors for a malformed argument of those commands.
const MALFORMED: [&str; 8] = [
    "-ERR The `numids` parameter",
    "-ERR increment would produce NaN",
    "-ERR invalid longitude",
    "-ERR value is not a valid float",
    "-ERR value is not an integer",
    "-ERR Invalid stream ID",
    "-ERR Unrecognized XCLAIM option",
    "-ERR weight value",
];

/// What Redis replies instead, changing nothing.
const ABOUT_KEY: [&str; 8] = [
    "[Integer(-1)",
    "-WRONGTYPE",
    "-NOGROUP",
    "-ERR The XGROUP",
    "-ERR The specified keys",
    "-ERR value is not a valid float",
    "Integer(0)",
    "Integer(-1)",
];

/// Why two replies are accepted. All but the first two are listed in `docs/redis/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Same,
    /// Each side has a clock of its own.
    Clock,
    Greeting,
    Order,
    ArgumentsFirst,
    ErrorText,
    LaterRelease,
    RepeatedId,
    StaleErrno,
    LateEntry,
    Precision,
    Digits,
    IndexOverflow,
}

impl Verdict {
    /// Whether the two sides may hold different data from now on.
    pub(crate) fn leaves_other_data(self) -> bool {
        matches!(self, Self::LaterRelease | Self::LateEntry | Self::Precision | Self::IndexOverflow)
    }
}

/// Returns nothing for a difference that is not documented.
pub(crate) fn judge(line: &str, expected: &Reply, answered: &Reply) -> Option<Verdict> {
    if expected == answered {
        return Some(Verdict::Same);
    }
    let name = line.split(' ').next()?;
    let is_among = |names: &str| names.split(' ').any(|one| one == name);
    let (theirs, ours) = (shown(expected), shown(answered));
    let both = |holds: fn(f64, f64) -> bool| {
        number(expected).zip(number(answered)).is_some_and(|(theirs, ours)| holds(theirs, ours))
    };
    let (verdict, holds) = match name {
        "HELLO" => (Verdict::Greeting, !answered.is_error()),
        // Timestamps start at 4e9 and TTLs are short: only a conversion between them may differ.
        "TTL" | "HTTL" => (Verdict::Clock, both(|one, other| one.min(other) > 1e8)),
        "EXPIRETIME" | "HEXPIRETIME" => (Verdict::Clock, both(is_near)),
        "PEXPIRETIME" | "HPEXPIRETIME" => {
            (Verdict::Clock, both(|one, other| is_near(one / 1e3, other / 1e3)))
        }
        "INCRBYFLOAT" if number(expected).is_some_and(f64::is_infinite) => {
            (Verdict::Precision, ours.ends_with("NaN or Infinity"))
        }
        "INCRBYFLOAT" | "HINCRBYFLOAT" if !answered.is_error() => {
            (Verdict::Precision, both(|one, other| (one / other - 1.0).abs() < 1e-15))
        }
        _ if is_among(KEY_FIRST) && MALFORMED.iter().any(|start| ours.starts_with(start)) => {
            (Verdict::ArgumentsFirst, ABOUT_KEY.iter().any(|start| theirs.starts_with(start)))
        }
        "HSCAN" if line.ends_with("NOVALUES") => {
            (Verdict::Order, sorted("SSCAN", expected) == sorted("SSCAN", answered))
        }
        // Redis 8.8 cuts the index to 32 bits, and then finds an element.
        "LSET" if line.contains(" 9223372036854775807 ") || line.contains("214748364") => {
            (Verdict::IndexOverflow, !expected.is_error() && ours.ends_with("index out of range"))
        }
        _ if is_among(UNORDERED) => {
            (Verdict::Order, sorted(name, expected) == sorted(name, answered))
        }
        "XCLAIM" if let (Reply::Array(twice), Reply::Array(once)) = (expected, answered) => {
            (Verdict::RepeatedId, *twice == [&once[..], once].concat())
        }
        // Redis 7.0 does not clear `errno` before it sorts numbers, so an earlier 1e999 fails it.
        "SORT" | "SORT_RO" if let Reply::Array(all) = answered => {
            let is_number = |one: &Reply| number(one).is_some_and(f64::is_finite);
            (
                Verdict::StaleErrno,
                theirs.starts_with("-ERR One or more") && all.iter().all(is_number),
            )
        }
        "XADD" if theirs.starts_with("-ERR Elements are too large") => {
            (Verdict::ErrorText, ours.starts_with("-ERR The ID specified"))
        }
        _ => (Verdict::ErrorText, expected.is_error() && theirs == ours.replace("\\x00", "")),
    };
    holds.then_some(verdict)
}

/// Judges a difference to Redis 7.0, where Redis 8 has changed.
pub(crate) fn judge_older(line: &str, expected: &Reply, answered: &Reply) -> Option<Verdict> {
    let (theirs, ours) = (shown(expected), shown(answered));
    let (verdict, holds) = match line.split(' ').next()? {
        "XREAD" if line.contains(" +") => {
            (Verdict::LaterRelease, theirs.starts_with("-ERR Invalid stream ID"))
        }
        "XSETID" => (Verdict::LaterRelease, ours.ends_with("than current max_deleted_entry_id")),
        "XGROUP" if line.contains("CREATECONSUMER") && theirs == "Integer(1)" => {
            (Verdict::LaterRelease, ours == "Integer(0)")
        }
        "SORT" | "SORT_RO" => (Verdict::LaterRelease, ours.starts_with("-ERR One or more")),
        "GEOPOS" => {
            let numbers =
                |text: &str| -> Vec<f64> { text.split('"').flat_map(str::parse).collect() };
            let (theirs, ours) = (numbers(&theirs), numbers(&ours));
            let is_near = theirs.iter().zip(&ours).all(|(one, other)| (one - other).abs() < 1e-14);
            (Verdict::Digits, theirs.len() == ours.len() && is_near)
        }
        _ => return None,
    };
    holds.then_some(verdict)
}

/// Judges a difference after `XSETID`, which lets entries come below the position of a group.
pub(crate) fn judge_late(line: &str, expected: &Reply, answered: &Reply) -> Option<Verdict> {
    let reads_new = line.starts_with("XREADGROUP") && line.ends_with('>');
    let has_entries = matches!(answered, Reply::Array(_) | Reply::Map(_));
    (reads_new && has_entries && !expected.is_error()).then_some(Verdict::LateEntry)
}

/// Formats a reply unambiguously.
pub(crate) fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Error(text) => format!("-{}", text.escape_ascii()),
        Reply::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Reply::Array(all) => format!("[{}]", all.iter().map(shown).collect::<Vec<_>>().join(" ")),
        other => format!("{other:?}"),
    }
}

fn is_near(one: f64, other: f64) -> bool {
    [one, other].iter().all(|seconds| (1e9..4e9).contains(seconds))
}

fn number(reply: &Reply) -> Option<f64> {
    match reply {
        Reply::Integer(number) => Some(*number as f64),
        Reply::Array(all) if all.len() == 1 => number(&all[0]),
        _ => std::str::from_utf8(reply.as_bytes()?).ok()?.parse().ok(),
    }
}

/// Sorts the elements of a reply; pairs stay together.
fn sorted(name: &str, reply: &Reply) -> Reply {
    let mut reply = reply.clone();
    let elements = match &mut reply {
        Reply::Array(page) if name.ends_with("SCAN") => &mut page[1],
        _ => return sorted_elements(name, reply),
    };
    *elements = sorted_elements(name, elements.clone());
    reply
}

fn sorted_elements(name: &str, mut reply: Reply) -> Reply {
    match &mut reply {
        Reply::Array(all) if matches!(name, "HGETALL" | "HSCAN" | "ZSCAN") => {
            all.as_chunks_mut::<2>().0.sort_by_cached_key(|[field, _]| shown(field));
        }
        Reply::Array(all) | Reply::Set(all) => all.sort_by_cached_key(shown),
        Reply::Map(pairs) => pairs.sort_by_cached_key(|(field, _)| shown(field)),
        _ => {}
    }
    reply
}

#[test]
fn wrong_replies_are_not_excused() {
    let list =
        |text: &str| Reply::Array(text.bytes().map(|byte| Reply::Bulk(vec![byte])).collect());
    assert_eq!(judge("HGETALL k", &list("a1b2"), &list("b2a1")), Some(Verdict::Order));
    assert_eq!(judge("HGETALL k", &list("a1b2"), &list("a2b1")), None);
    assert_eq!(judge("LRANGE k 0 -1", &list("ab"), &list("ba")), None);
    assert_eq!(judge("TTL k", &Reply::Integer(100), &Reply::Integer(-1)), None);
}
