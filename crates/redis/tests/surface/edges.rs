//! Every command with extreme numbers: none may take long or answer without end.

use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::client::{Client, NOW};
use crate::generated::{SHAPES, fill};
use crate::lone::Lone;

/// More shapes with numbers in them; `#` stands for one.
const MORE: [&str; 44] = [
    "SETRANGE K # V",
    "GETRANGE K # #",
    "SETBIT K # 1",
    "BITCOUNT K # # BIT",
    "BITPOS K 1 # # BIT",
    "BITFIELD K SET u8 # 1 GET i64 #",
    "SET K V EX #",
    "EXPIRE K # GT",
    "PEXPIREAT K #",
    "GETEX K PX #",
    "INCRBYFLOAT K #",
    "HINCRBYFLOAT K V #",
    "SRANDMEMBER K #",
    "SPOP K #",
    "SINTERCARD 2 K K LIMIT #",
    "HRANDFIELD K # WITHVALUES",
    "ZRANDMEMBER K # WITHSCORES",
    "LRANGE K # #",
    "LTRIM K # #",
    "LINDEX K #",
    "LSET K # V",
    "LREM K # V",
    "LPOP K #",
    "LPOS K V RANK # COUNT # MAXLEN #",
    "LMPOP 1 K LEFT COUNT #",
    "ZRANGE K # # REV",
    "ZRANGE K # # BYSCORE LIMIT # #",
    "ZRANGEBYLEX K - + LIMIT # #",
    "ZPOPMIN K #",
    "ZMPOP 1 K MAX COUNT #",
    "ZREMRANGEBYRANK K # #",
    "ZUNION 2 K K WEIGHTS # #",
    "SORT K LIMIT # # ALPHA",
    "SCAN # COUNT #",
    "SSCAN K # COUNT #",
    "GEOSEARCH K FROMLONLAT 1 1 BYRADIUS # km COUNT #",
    "GEOADD K # # V",
    "LCS K K MINMATCHLEN #",
    "XADD K MAXLEN ~ # LIMIT # # V V",
    "XSETID K # ENTRIESADDED #",
    "XREAD COUNT # BLOCK # STREAMS K #",
    "XAUTOCLAIM K g V # # COUNT #",
    "XCLAIM K g V # E IDLE # RETRYCOUNT # FORCE",
    "HPEXPIRE K # FIELDS # V",
];

const EDGES: [&str; 18] = [
    "0",
    "-1",
    "1",
    "-2000000000",
    "2000000000",
    "4294967296",
    "536870911",
    "4294967295",
    "-4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "-9223372036854775807",
    "18446744073709551615",
    "1e308",
    "-1e308",
    "1e-300",
    "inf",
    "nan",
];

/// What one command may take, far above what any of these needs on a busy machine.
const PATIENCE: Duration = Duration::from_secs(2);
const REPLY_SIZE_MAX: usize = 64 << 20;

#[test]
#[expect(clippy::disallowed_methods, reason = "what is measured is real time")]
fn no_number_keeps_a_node_busy() {
    for seed in 0..60 {
        let mut rng = Rng::with_seed(seed);
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        for _ in 0..80 {
            let shape = match rng.u8(..3) {
                0 => {
                    let shapes = SHAPES[rng.usize(..SHAPES.len())];
                    shapes[rng.usize(..shapes.len())]
                }
                _ => MORE[rng.usize(..MORE.len())],
            };
            let word = |word: &str, rng: &mut Rng| match word {
                "#" | "N" | "I" | "D" | "S" => EDGES[rng.usize(..EDGES.len())].to_owned(),
                word => fill(word, rng),
            };
            let words: Vec<String> = shape.split(' ').map(|one| word(one, &mut rng)).collect();
            let line = words.join(" ");
            let begun = Instant::now();
            let reply = client.carry_out(&line, &mut node);
            assert!(begun.elapsed() < PATIENCE, "seed {seed}: {line} took {:?}", begun.elapsed());
            assert!(reply.len() < REPLY_SIZE_MAX, "seed {seed}: {line}: {} bytes", reply.len());
        }
    }
}
