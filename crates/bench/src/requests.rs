//! Encodes actions as Redis commands.

use crate::mix::Action;

/// The number of collections of each type. It is small, so that each grows large.
const COLLECTIONS: u64 = 16;
/// How many entries a scan asks for at most.
const SCAN_MAX: u64 = 100;

/// Appends the command for an action.
pub(crate) fn encode(
    out: &mut Vec<u8>,
    action: Action,
    key: u64,
    value: &[u8],
    rng: &mut fastrand::Rng,
) {
    let name = format!("bench:{key:012}");
    let name = name.as_bytes();
    let of = |kind: &str| format!("bench:{kind}:{}", key % COLLECTIONS).into_bytes();
    match action {
        Action::Get | Action::Modify => resp::encode_command(out, [b"GET", name]),
        Action::Set | Action::Insert => resp::encode_command(out, [b"SET", name, value]),
        Action::Incr => {
            let name = format!("bench:count:{key}");
            resp::encode_command(out, [b"INCR", name.as_bytes()]);
        }
        Action::Stock => {
            let name = format!("bench:stock:{key}");
            resp::encode_command(out, [b"BOUNDED.ADD", name.as_bytes(), b"1000000000"]);
        }
        Action::Take => {
            let name = format!("bench:stock:{key}");
            resp::encode_command(out, [b"BOUNDED.TAKE", name.as_bytes(), b"1"]);
        }
        Action::Hset => resp::encode_command(out, [&b"HSET"[..], &of("hash"), name, value]),
        Action::Sadd => resp::encode_command(out, [&b"SADD"[..], &of("set"), name]),
        Action::Zadd => {
            let score = rng.u32(..1_000_000).to_string();
            resp::encode_command(out, [&b"ZADD"[..], &of("zset"), score.as_bytes(), name]);
        }
        Action::Lpush => resp::encode_command(out, [&b"LPUSH"[..], &of("list"), value]),
        Action::Index => resp::encode_command(out, [&b"ZADD"[..], b"bench:index", b"0", name]),
        Action::Scan => {
            let from = [b"[", name].concat();
            let count = rng.u64(1..=SCAN_MAX).to_string();
            let args: [&[u8]; 7] =
                [b"ZRANGEBYLEX", b"bench:index", &from, b"+", b"LIMIT", b"0", count.as_bytes()];
            resp::encode_command(out, args);
        }
    }
}
