//! Network cost of repair, measured with the real codec and printed next to its limit.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "../backlog/mod.rs"]
mod backlog;

use causality::{Actor, Dots, Incarnation, Millis, NodeId};
use cells::{Change, Family, KeyAddress, Keyspace};
use replica::{Page, Replica, SealedDetail, Settings, SnapshotState, SyncProgress};
use storage::MemoryStore;
use wire::shard::{OpsResponse, SnapshotId};
use wire::{Encoder, FrameLimit, Message, ProtocolVersion, RequestId, ShardId};

const NOW: Millis = Millis(1_700_000_000_000);
const SHARD: ShardId = ShardId(3);
const REQUEST: RequestId = RequestId(77);
const KEY_SIZE: usize = 16;
const PAYLOAD_SIZE: usize = 100;

/// A replica with its store and its outbound link.
struct Side {
    replica: Replica,
    store: MemoryStore,
    link: Encoder,
}

impl Side {
    fn new(node: u32) -> Self {
        let me = Actor::new(NodeId(node), Incarnation(200_000_000));
        let mut store = MemoryStore::new();
        let replica = Replica::open(
            SHARD.0,
            me,
            Settings { spare_shard: Some(u16::MAX), ..Settings::default() },
            &mut store,
        )
        .unwrap();
        Self { replica, store, link: Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL) }
    }

    fn write(&mut self, number: u64) {
        let key = key(number);
        let column = Family::Register.column(&[]);
        let insert = Some((vec![7; PAYLOAD_SIZE], None));
        let change = Change { column, removed: Dots::new(), insert };
        let key = KeyAddress { keyspace: Keyspace(1), key: &key };
        self.replica.mint(&mut self.store, NOW, key, change).unwrap();
    }

    /// Bytes of a message on this side's link.
    fn send(&mut self, message: &Message) -> usize {
        let mut out = Vec::new();
        self.link.message(message, &mut out).unwrap();
        out.len()
    }
}

fn key(number: u64) -> Vec<u8> {
    format!("{number:0KEY_SIZE$}").into_bytes()
}

/// Fetches all that `receiver` lacks. Returns bytes in both directions, and applied operations.
fn pull(receiver: &mut Side, source: &mut Side) -> (usize, usize) {
    let (shard, request) = (SHARD, REQUEST);
    let query = receiver.replica.ops_request(SealedDetail::Hash);
    let response = source.replica.serve_dots(&mut source.store, &query, None).unwrap();
    let OpsResponse::Dots { horizon, .. } = response else { panic!("{response:?}") };
    let mut bytes = receiver.send(&Message::OpsRequest { shard, request, query });
    bytes += source.send(&Message::OpsResponse { shard, request, response });
    let ops = backlog::read_backlog(&receiver.replica, &source.replica, &mut source.store);
    for page in ops.chunks((1 << 20) / (KEY_SIZE + PAYLOAD_SIZE)) {
        let batch = wire::Batch { shard, request };
        let part = wire::ShardOps::new(batch, wire::After::new(), page.to_vec().into());
        bytes += source.send(&Message::Unit(part.into()));
    }
    backlog::apply_backlog(&mut receiver.replica, &mut receiver.store, NOW, horizon, &ops);
    (bytes, ops.len())
}

/// A log exchange of m missing writes has at most 100 B + 24 B x m of overhead, and sends no
/// duplicates.
#[test]
fn log_exchange_cost_is_proportional_to_the_difference() {
    println!("missing |        overhead | per write | limit");
    for missing in [1u64, 10, 100, 1_000, 10_000, 100_000] {
        let (mut source, mut receiver) = (Side::new(1), Side::new(2));
        for number in 0..1_000 {
            source.write(number);
            receiver.write(1_000_000 + number);
        }
        pull(&mut receiver, &mut source);
        pull(&mut source, &mut receiver);
        for number in 0..missing {
            source.write(2_000_000 + number);
        }
        let (bytes, applied) = pull(&mut receiver, &mut source);
        assert_eq!(applied as u64, missing);
        // The column of a string is its family byte alone.
        let data = (KEY_SIZE + 1 + PAYLOAD_SIZE) * usize::try_from(missing).unwrap();
        let overhead = bytes - data;
        // A megabyte at a time: each further page has a header.
        let rounds = data / (1 << 20) + 1;
        let limit = 100 * rounds + 24 * usize::try_from(missing).unwrap();
        println!(
            "{missing:7} | {overhead:15} | {:9.1} | {limit}",
            overhead as f64 / missing as f64
        );
        assert!(overhead <= limit, "{missing} missing: {overhead} bytes of overhead");
        assert_eq!(receiver.replica.summary().digest, source.replica.summary().digest);
    }
}

/// Identical replicas: one request, one short reply.
#[test]
fn equal_replicas_need_one_small_round_trip() {
    let (mut source, mut receiver) = (Side::new(1), Side::new(2));
    (0..1_000).for_each(|number| source.write(number));
    pull(&mut receiver, &mut source);
    let (bytes, applied) = pull(&mut receiver, &mut source);
    println!("nothing missing: {bytes} bytes, both ways");
    assert_eq!(applied, 0);
    assert!(bytes <= 100, "{bytes} bytes");

    let walk = receiver.replica.start_walk();
    let query = receiver.replica.walk_request(&walk).unwrap();
    let response = source.replica.walk_answer(&query).unwrap();
    assert_eq!(
        response,
        merkle::WalkResponse::Same,
        "equal roots end a walk with its first message"
    );
}

/// An empty node syncs a full snapshot for at most 1.02 x the live bytes.
#[test]
fn a_full_snapshot_sync_has_at_most_two_percent_overhead() {
    let (mut source, mut receiver) = (Side::new(1), Side::new(2));
    (0..20_000).for_each(|number| source.write(number));
    let actor = source.replica.actor();
    source.replica.truncate_log(&mut source.store, actor, u64::MAX).unwrap();

    receiver.replica.expect_snapshot().unwrap();
    let pin = source.replica.pin_snapshot(&mut source.store).unwrap();
    let mut snapshot =
        source.replica.open_snapshot(&source.store, pin, 256 << 10).unwrap().unwrap();
    let (shard, request, session) = (SHARD, REQUEST, SnapshotId(1));
    let state = Box::from(snapshot.state());
    let decoded = SnapshotState::decode(&state).unwrap();
    let mut bytes = source.send(&Message::SnapshotOpened { shard, request, session, state });
    receiver.replica.begin_copying(&mut receiver.store, NOW, decoded).unwrap();
    for number in 0.. {
        let Some(page) = snapshot.page(&mut source.store, number).unwrap() else { break };
        receiver.replica.copy_page(&mut receiver.store, &page).unwrap();
        let Page { rows, is_last } = page;
        bytes +=
            receiver.send(&Message::PageRequest { shard, session, number, omitted: [].into() });
        bytes += source.send(&Message::Page { shard, session, number, is_last, rows });
    }
    let mut step = || receiver.replica.advance_snapshot_sync(&mut receiver.store, NOW).unwrap();
    assert!((0..10).any(|_| step() == SyncProgress::Installed));
    assert_eq!(receiver.replica.summary(), source.replica.summary());

    // Live bytes: key, column, payload, dot and time.
    let live = 20_000 * (KEY_SIZE + 1 + PAYLOAD_SIZE + 16 + 8);
    let ratio = bytes as f64 / f64::from(u32::try_from(live).unwrap());
    println!("an empty replica took {bytes} bytes for {live} live bytes: {ratio:.3}");
    assert!(ratio <= 1.02, "{ratio:.3}");
}

/// A tree that could not grow enough for its elements would be rebuilt from all rows on every
/// access.
#[test]
fn a_tree_grows_beyond_its_initial_size_limit() {
    let mut side = Side::new(1);
    (0..3_000).for_each(|number| side.write(number));
    side.replica.save_state(&mut side.store).unwrap();
    let settings = Settings { expected_count_max: 2_048, ..Settings::default() };
    let me = side.replica.actor();
    side.replica = Replica::open(SHARD.0, me, settings, &mut side.store).unwrap();
    assert!((0..2).any(|_| side.replica.fit_tree(&mut side.store, usize::MAX).unwrap()));
    let key = key(1);
    let sums = side.replica.key_sums([KeyAddress { keyspace: Keyspace(1), key: &key }]);
    assert_eq!(sums[0].depth, 2, "16 leaves hold 2,048 elements");
}
