//! Turns a write that a master has sent to its replicas into commands for the cluster.
//!
//! Expiries become dates, and are postponed. Releases before 7.0 send times to live, which are
//! taken from now; `import finish` sets the exact dates.

use rdb::{Payload, Value};

use super::commands::{self, Expiries};
use super::target::Batch;

/// What a word of time means: how many milliseconds it has, and whether it counts from now.
type Unit = (i64, bool);

const SECONDS: Unit = (1000, true);
const MILLIS: Unit = (1, true);
const UNIX_SECONDS: Unit = (1000, false);
const UNIX_MILLIS: Unit = (1, false);

/// Adds as Redis does, in binary. `ZINCRBY` adds in decimal here, so the last digits could differ.
const ADD_TO_SCORE: &[u8] = b"local sum = (redis.call('zscore', KEYS[1], ARGV[2]) or 0) + ARGV[1] \
    return redis.call('zadd', KEYS[1], string.format('%.17g', sum), ARGV[2])";

/// Adds the commands for a write whose name is in lower case. An error says why its value cannot be
/// imported.
pub(super) fn push(batch: &mut Batch, name: &str, args: &[&[u8]], now: u64) -> Result<(), String> {
    let expiry = |amount: &[u8], (millis, is_relative): Unit| {
        let amount = resp::parse_integer(amount).unwrap_or(0).saturating_mul(millis);
        let date = if is_relative { now } else { 0 }.saturating_add_signed(amount);
        // A time to live that is over at once deletes the key.
        if is_relative && amount <= 0 { 0 } else { Expiries::Postponed.of(date) }
    };
    match (name, args) {
        (_, [_, key, amount, rest @ ..]) if let Some((command, unit)) = expiring(name) => {
            let date = expiry(amount, unit).to_string();
            batch.push(&[&[command, key, date.as_bytes()], rest].concat());
        }
        ("setex" | "psetex", [_, key, amount, value]) => {
            let expiry = expiry(amount, if name == "setex" { SECONDS } else { MILLIS });
            commands::replace(batch, key, &Value::String(value.to_vec()), Some(expiry));
        }
        ("restore", [_, key, amount, payload, options @ ..]) => {
            let is_date = options.iter().any(|word| is(word, "absttl"));
            let unit = if is_date { UNIX_MILLIS } else { MILLIS };
            return restore(batch, key, payload, (*amount != b"0").then(|| expiry(amount, unit)));
        }
        ("set" | "getex" | "hsetex" | "hgetex" | "msetex", _) => {
            let found =
                expiry_option(name, args).map(|(at, unit)| (at, expiry(args[at + 1], unit)));
            match (args, found) {
                ([_, key, value, ..], _) if name == "set" && commands::is_sketch(value) => {
                    let value = Value::String(value.to_vec());
                    commands::replace(batch, key, &value, found.map(|(_, date)| date));
                }
                (_, Some((at, date))) => {
                    let date = date.to_string();
                    batch.push(
                        &[&args[..at], &[b"PXAT", date.as_bytes()], &args[at + 2..]].concat(),
                    );
                }
                _ => batch.push(args),
            }
        }
        // A write is sent only if its condition has held.
        ("zincrby" | "zadd", [_, key, options @ .., by, member])
            if name == "zincrby" || is_increment(options) =>
        {
            batch.push(&[b"EVAL", ADD_TO_SCORE, b"1", key, by, member]);
        }
        ("json.set", [set @ .., condition]) if set.len() == 4 && is(condition, "nx") => {
            batch.push(set);
        }
        ("xadd", _) => batch.push(&without_producer(args)),
        // Every master of a cluster sends it.
        ("function", [_, load, source]) if is(load, "load") => {
            batch.push(&[args[0], load, b"REPLACE", source]);
        }
        _ => batch.push(args),
    }
    Ok(())
}

/// Whether the words of a `ZADD` before its last pair are options, with `INCR` among them.
fn is_increment(words: &[&[u8]]) -> bool {
    let is_option =
        |word: &&&[u8]| ["nx", "xx", "gt", "lt", "ch", "incr"].iter().any(|it| is(word, it));
    words.iter().take_while(is_option).any(|word| is(word, "incr"))
}

/// Removes `IDMP` and `IDMPAUTO` from an `XADD`: the source has found that the entry is new.
fn without_producer<'a>(args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let is_id = |word: &[u8]| word.first().is_some_and(u8::is_ascii_digit) && word.contains(&b'-');
    let mut at = 2;
    while let Some(word) = args.get(at).filter(|word| !is_id(word)) {
        let count = [("idmpauto", 2), ("idmp", 3)].into_iter().find(|(name, _)| is(word, name));
        if let Some(rest) = count.and_then(|(_, count)| args.get(at + count..)) {
            return [&args[..at], rest].concat();
        }
        at += if is(word, "minid") {
            2 + usize::from(matches!(args.get(at + 1), Some([b'=' | b'~'])))
        } else {
            1
        };
    }
    args.to_vec()
}

fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// For `EXPIRE` and its relatives: the one that takes a date in milliseconds, and their own unit.
fn expiring(name: &str) -> Option<(&'static [u8], Unit)> {
    let command = if name.starts_with('h') { &b"HPEXPIREAT"[..] } else { b"PEXPIREAT" };
    match name.trim_prefix('h') {
        "expire" => Some((command, SECONDS)),
        "pexpire" => Some((command, MILLIS)),
        "expireat" => Some((command, UNIX_SECONDS)),
        "pexpireat" => Some((command, UNIX_MILLIS)),
        _ => None,
    }
}

/// Finds `EX` or a relative among the options, where keys, fields and values may be called so too.
fn expiry_option(name: &str, args: &[&[u8]]) -> Option<(usize, Unit)> {
    let count_at = |at: usize| usize::try_from(resp::parse_integer(args.get(at)?)?).ok();
    let mut at = match name {
        "set" => 3,
        "msetex" => 2 + 2 * count_at(1)?,
        _ => 2,
    };
    while at + 1 < args.len() {
        at += match &args[at].to_ascii_lowercase()[..] {
            b"ex" => return Some((at, SECONDS)),
            b"px" => return Some((at, MILLIS)),
            b"exat" => return Some((at, UNIX_SECONDS)),
            b"pxat" => return Some((at, UNIX_MILLIS)),
            b"fields" => 2 + count_at(at + 1)? * if name == "hsetex" { 2 } else { 1 },
            b"ifeq" | b"ifne" | b"ifdeq" | b"ifdne" => 2,
            _ => 1,
        };
    }
    None
}

/// The expiries of fields are inside the payload.
fn restore(
    batch: &mut Batch,
    key: &[u8],
    payload: &[u8],
    expiry: Option<u64>,
) -> Result<(), String> {
    let payload = Payload::open(payload).map_err(|error| error.to_string())?;
    let mut value = payload.whole().map_err(|error| error.fault.to_string())?;
    if let Value::Foreign(name) = &value {
        return Err(format!("Starling does not support the type {name}"));
    }
    Expiries::Postponed.apply(&mut value);
    commands::replace(batch, key, &value, expiry);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiries_become_postponed_dates_and_other_words_stay() {
        let date = Expiries::Postponed.of(7_000).to_string();
        for (sent, expected) in [
            ("expire k 5 NX", "PEXPIREAT k DATE NX"),
            ("expire k -1", "PEXPIREAT k 0"),
            ("pexpireat k 7000", "PEXPIREAT k DATE"),
            ("pexpireat k 9223372036854775807", "PEXPIREAT k 9223372036854775807"),
            ("hexpireat k 7 FIELDS 1 f", "HPEXPIREAT k DATE FIELDS 1 f"),
            ("setex k 5 v", "SET k v PXAT DATE"),
            ("set ex ex NX px 5000", "set ex ex NX PXAT DATE"),
            ("set k ex KEEPTTL", "set k ex KEEPTTL"),
            ("hsetex k FIELDS 1 ex 1 PXAT 7000", "hsetex k FIELDS 1 ex 1 PXAT DATE"),
            ("hsetex k FIELDS 1 ex 1", "hsetex k FIELDS 1 ex 1"),
            ("msetex 1 ex 9 EX 5", "msetex 1 ex 9 PXAT DATE"),
            ("hset k ex 1", "hset k ex 1"),
            ("zadd k 1 incr 2 m", "zadd k 1 incr 2 m"),
            ("xadd k MINID = 1-0 IDMP p 5-5 2-0 f v", "xadd k MINID = 1-0 2-0 f v"),
            ("xadd k 2-0 idmp v f v", "xadd k 2-0 idmp v f v"),
        ] {
            let args: Vec<_> = sent.split(' ').map(str::as_bytes).collect();
            let (mut batch, mut wanted) = (Batch::default(), Batch::default());
            push(&mut batch, sent.split(' ').next().unwrap(), &args, 2_000).unwrap();
            wanted.push(&expected.replace("DATE", &date).split(' ').collect::<Vec<_>>());
            assert_eq!(
                batch.bytes.escape_ascii().to_string(),
                wanted.bytes.escape_ascii().to_string()
            );
        }
    }
}
