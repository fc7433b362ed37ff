//! Two correct replicas with a random history, and the messages between them.

use causality::{Actor, Incarnation, Millis, NodeId};
use cells::types::{key, list, map, set, string, zset};
use cells::{Draft, KeyAddress, Keyspace, OwnedOp};
use fastrand::Rng;
use replica::{Replica, SealedDetail, Settings};
use storage::MemoryStore;
use wire::shard::{CellsRequest, Detail, Sealing, SnapshotId};
use wire::{
    Encoder, FrameLimit, HEADER_SIZE, Kind, Message, Outcome, ProtocolVersion, Repair, RequestId,
    RootHash, ShardId,
};

pub(crate) const SHARD: u16 = 3;
pub(crate) const NOW: Millis = Millis(1_760_000_000_000);
pub(crate) const KEY: KeyAddress<'static> = KeyAddress { keyspace: Keyspace(1), key: b"key" };
const REQUEST: RequestId = RequestId(77);

/// A replica with its store, and all it has minted.
pub(crate) struct Honest {
    pub(crate) replica: Replica,
    pub(crate) store: MemoryStore,
    pub(crate) minted: Vec<OwnedOp>,
}

impl Honest {
    pub(crate) fn new(node: u32) -> Self {
        let mut store = MemoryStore::new();
        let me = Actor::new(NodeId(node), Incarnation(1));
        let replica = Replica::open(SHARD, me, Settings::default(), &mut store).unwrap();
        Self { replica, store, minted: Vec::new() }
    }

    /// Writes to the key as a client of some data type does.
    pub(crate) fn write(&mut self, rng: &mut Rng) {
        let member = [b'm', rng.u8(..4)];
        let mut draft = Draft::new(self.replica.next_dot());
        let mut cells = self.replica.reader(&mut self.store, KEY, NOW).unwrap();
        let end = NOW.plus(rng.u64(1..10_000));
        let score = f64::from(rng.u8(..9));
        let drafted = match rng.u8(..9) {
            0 => string::increment(&mut cells, 3, &mut draft).map(drop),
            1 => set::add(&mut cells, &member, &mut draft).map(drop),
            2 => set::remove(&mut cells, &member, &mut draft).map(drop),
            3 => zset::add(&mut cells, &member, score, &mut draft).map(drop),
            4 => zset::increment(&mut cells, &member, score, &mut draft).map(drop),
            5 => list::push(&mut cells, list::End::Back, &[&member], &mut draft),
            6 => map::increment(&mut cells, &member, 2, &mut draft).map(drop),
            7 => key::expire(&mut cells, end, &mut draft).map(drop),
            _ => string::set(&mut cells, &member, rng.bool().then_some(end), &mut draft),
        };
        if drafted.is_err() {
            // Incrementing text fails and writes nothing.
            return;
        }
        for change in draft.changes() {
            let minted = self.replica.mint(&mut self.store, NOW, KEY, change.clone());
            self.minted.push(minted.unwrap());
        }
    }
}

/// Two replicas with writes. The second has fewer of its own, and some of the first one's.
pub(crate) fn pair(rng: &mut Rng) -> (Honest, Honest) {
    let (mut one, mut other) = (Honest::new(1), Honest::new(2));
    for _ in 0..rng.usize(1..12) {
        one.write(rng);
    }
    for _ in 0..rng.usize(..4) {
        other.write(rng);
    }
    if rng.u8(..4) == 0 {
        let clear = other.replica.mint_clear(&mut other.store, NOW, KEY).unwrap();
        other.minted.push(clear);
    }
    for op in one.minted.iter().filter(|_| rng.bool()) {
        other.replica.apply(&mut other.store, NOW, &op.borrow()).unwrap();
    }
    if rng.bool() {
        let freeze = Sealing::Freeze { actor: one.replica.actor(), ballot: 2 };
        other.replica.handle_sealing(&mut other.store, &freeze).unwrap();
    }
    (one, other)
}

/// The messages of an exchange between two replicas in a valid order, each as kind and body.
pub(crate) fn messages(rng: &mut Rng) -> Vec<(Kind, Vec<u8>)> {
    let (one, mut other) = pair(rng);
    let (shard, request, actor) = (ShardId(SHARD), REQUEST, other.replica.actor());
    let query = one.replica.ops_request(SealedDetail::Whole);
    let response = other.replica.serve_dots(&mut other.store, &query, None).unwrap();
    let keys = one.replica.key_sums([KEY]);
    let pin = other.replica.pin_snapshot(&mut other.store).unwrap();
    let mut snapshot = other.replica.open_snapshot(&other.store, pin, 10_000).unwrap().unwrap();
    let page = snapshot.page(&mut other.store, 0).unwrap().unwrap();
    let (session, state, number) = (SnapshotId(1), Box::from(snapshot.state()), 0);
    let (first, last, detail) = (0, u64::MAX, Detail::Values);
    let cells_request = CellsRequest { first, last, after: None, detail, budget: 10_000 };
    let walk = one.replica.start_walk();
    let tree_query = one.replica.walk_request(&walk).unwrap();
    let tree_response = other.replica.walk_answer(&tree_query).unwrap();
    let counters = other.replica.clock().get(actor).cloned().unwrap_or_default();
    let sealing = match rng.u8(..3) {
        0 => Sealing::Freeze { actor, ballot: 1 },
        1 => Sealing::Allow { actor, ballot: 1, counters },
        _ => Sealing::Seal { actor, counters },
    };
    let mut said = vec![
        Message::RootDigest { now: one.replica.last_time(), root: RootHash(1), is_ordered: true },
        Message::KeyOpsRequest {
            shard,
            request,
            repair: Repair::Later,
            timeout_ms: 500,
            keys,
            query: query.clone(),
        },
        Message::OpsRequest { shard, request, query },
        Message::OpsResponse { shard, request, response },
        Message::Unit(
            wire::ShardOps::new(
                wire::Batch { shard, request },
                wire::After::new(),
                other.minted.into(),
            )
            .into(),
        ),
        Message::SnapshotRequest { shard, request },
        Message::CellsRequest { shard, request, query: cells_request },
        Message::TreeRequest { shard, request, query: tree_query },
        Message::TreeResponse { shard, request, response: tree_response },
        Message::Sealing { shard, request, sealing },
        Message::SnapshotOpened { shard, request, session, state },
        Message::PageHashes { shard, session, number, hashes: page.hashes(session) },
        Message::Page { shard, session, number, is_last: page.is_last, rows: page.rows },
        Message::Summary { shard, request, summary: one.replica.summary() },
        Message::Acknowledged { shard, request, outcome: Outcome::Applied },
        Message::SnapshotClosed { shard, session, is_damaged: false },
    ];
    said.retain(|_| rng.u8(..4) > 0);
    said.into_iter().map(|message| (message.kind(), body_of(&message))).collect()
}

/// The body of a message on a fresh link.
fn body_of(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
    encoder.message(message, &mut bytes).unwrap();
    bytes.split_off(HEADER_SIZE)
}
