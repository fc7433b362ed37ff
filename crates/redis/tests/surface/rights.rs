//! Random commands of restricted users, checked against the calls that reach the node.

use std::rc::Rc;

use cells::Keyspace;
use fastrand::Rng;
use redis::{ClientId, Guard, Now, Session, User, Users};

use crate::client::{Client, NOW};
use crate::lone::{Lone, Touched};
use crate::shapes::{any_shape, fill};

/// Commands that name keys and databases in unusual places, or several times.
const ODD: [&str; 26] = [
    "COPY K K DB 0 DB 5",
    "COPY K K DB 5 DB 0 REPLACE",
    "COPY K K REPLACE",
    "MOVE K 5",
    "RENAME K K",
    "RENAMENX K K",
    "SORT K STORE K BY store ALPHA",
    "SORT K BY nosort STORE K STORE K ALPHA",
    "SORT K LIMIT 0 1 STORE K ALPHA",
    "SORT K ALPHA GET # STORE K",
    "LMOVE K K LEFT RIGHT",
    "RPOPLPUSH K K",
    "BITOP OR K K K",
    "PFADD K V V",
    "PFMERGE K K K",
    "PFCOUNT K K",
    "GEORADIUS K 1 1 100 km STORE K STOREDIST K",
    "GEOADD K 1 1 V",
    "ZRANGESTORE K K 0 -1",
    "ZUNIONSTORE K 2 K K WEIGHTS 1 2",
    "LMPOP 2 K K LEFT COUNT 2",
    "ZMPOP 2 K K MIN",
    "OBJECT ENCODING K",
    "RANDOMKEY",
    "DBSIZE",
    "WATCH K K",
];

/// What a user may do with the keys `a`, `b` and `c`: all, read, write, or nothing.
#[derive(Clone, Copy, Debug)]
struct Allowed([(bool, bool); 3]);

impl Allowed {
    fn draw(rng: &mut Rng) -> Self {
        Self([(); 3].map(|()| (rng.u8(..3) > 0, rng.u8(..3) > 0)))
    }

    fn rules(self) -> String {
        let mut rules = "on nopass +@all db=0".to_owned();
        for (name, (may_read, may_write)) in ["a", "b", "c"].iter().zip(self.0) {
            let kind = match (may_read, may_write) {
                (true, true) => "~",
                (true, false) => "%R~",
                (false, true) => "%W~",
                (false, false) => continue,
            };
            rules.push_str(&format!(" {kind}{name}"));
        }
        rules
    }

    fn has(self, touched: &Touched) -> bool {
        let place = match &*touched.key {
            b"a" => 0,
            b"b" => 1,
            b"c" => 2,
            // A query about a whole shard.
            _ => return touched.keyspace == Keyspace(1),
        };
        let (may_read, may_write) = self.0[place];
        touched.keyspace == Keyspace(1)
            && (may_read || !touched.is_read)
            && (may_write || !touched.is_written)
            && (may_read || may_write)
    }
}

fn guard_of(allowed: Allowed) -> Rc<Guard> {
    let user = User::parse(&allowed.rules()).expect("rules of a test");
    Rc::new(Guard::new(Users::new([], user)))
}

fn speaking_as(allowed: Allowed) -> Client {
    let mut client = Client::new();
    let (peer, local) = ("10.0.0.9:5000".to_owned(), "10.0.0.1:7001".to_owned());
    let session = Session::new(ClientId(8), peer, local, Now::at(NOW).instant);
    client.session = session.guarded(guard_of(allowed), None);
    client
}

fn line(rng: &mut Rng) -> String {
    let shape = if rng.u8(..3) == 0 { ODD[rng.usize(..ODD.len())] } else { any_shape(rng) };
    shape.split(' ').map(|word| fill(word, rng)).collect::<Vec<_>>().join(" ")
}

#[test]
fn no_command_exceeds_its_key_permissions() {
    let (mut refused_count, mut done_count) = (0, 0);
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let allowed = Allowed::draw(&mut rng);
        let (mut free, mut bound) = (Client::new(), speaking_as(allowed));
        let mut node = Lone::start(NOW);
        for _ in 0..60 {
            let line = line(&mut rng);
            node.touched.clear();
            node.guard = guard_of(allowed);
            let reply = bound.execute(&line, &mut node);
            let touched = std::mem::take(&mut node.touched);
            let what = format!("seed {seed}, {}: {line}: {reply}", allowed.rules());
            let beyond = touched.iter().find(|one| !allowed.has(one));
            assert!(beyond.is_none(), "{what} did {beyond:?}");
            if !reply.starts_with("-NOPERM") {
                done_count += 1;
                continue;
            }
            refused_count += 1;
            let written = touched.iter().find(|one| one.is_written);
            assert!(written.is_none(), "{what} is refused after {written:?}");
            // Advance the data as if the user were unrestricted.
            node.guard = Rc::default();
            free.execute(&line, &mut node);
        }
    }
    assert!(refused_count > 3_000 && done_count > 3_000, "{refused_count} of {done_count}");
}

#[test]
fn full_key_permissions_are_never_denied() {
    let allowed = Allowed([(true, true); 3]);
    for seed in 0..100 {
        let mut rng = Rng::with_seed(seed);
        let (mut bound, mut node) = (speaking_as(allowed), Lone::start(NOW));
        for _ in 0..60 {
            let line = line(&mut rng);
            let reply = bound.execute(&line, &mut node);
            let is_elsewhere = line.contains(" DB 5") || line.starts_with("MOVE");
            // `SORT` by a pattern reads keys that the command does not name.
            let is_refused = reply.starts_with("-NOPERM") && !line.starts_with("SORT");
            assert!(!is_refused || is_elsewhere, "seed {seed}: {line}: {reply}");
        }
    }
}
