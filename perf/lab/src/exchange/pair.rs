//! Two production replicas of one shard, and the messages that would pass between them.

use causality::{Actor, Dot, Dots, Incarnation, Millis, NodeId};
use cells::{Change, Family, KeyAddress, Keyspace};
use merkle::HashRange;
use replica::{Applied, KnownRows, Page, Replica, SealedDetail, Settings, Successors};
use storage::{MemoryStore, Store};
use wire::shard::{CellsRequest, Detail, OpsRequest, OpsResponse, SnapshotId};
use wire::{
    After, Batch, Encoder, FrameLimit, LogPage, Message, PageEnd, Parts, Payload, ProtocolVersion,
    RequestId, ShardId, ShardOps, ShardQuery, StreamFrame, StreamId, StreamKind, Subscription,
};

use super::Cost;

pub(super) const VALUE_SIZE: usize = 100;
const KEY_SIZE: usize = 16;
/// The bytes of one key, its column family tag and its value.
pub(super) const DATA_SIZE: u64 = (KEY_SIZE + 1 + VALUE_SIZE) as u64;
const NOW: Millis = Millis(1_700_000_000_000);
const SHARD: ShardId = ShardId(3);
const REQUEST: RequestId = RequestId(77);
/// The request id of the exchange, whose answers no call waits for.
const UNAWAITED: RequestId = RequestId(0);
const INCARNATION: Incarnation = Incarnation(200_000_000);
/// The byte budget of one list of cells.
const BUDGET: u32 = 1 << 20;
/// The byte budget of one page of the log, within a datacenter.
const LOG_BUDGET: usize = 256 << 10;
const PAGE_SIZE: usize = 256 << 10;

/// Which rows of a snapshot are sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rows {
    All,
    Differing,
}

/// A replica with its store and encoder.
struct Side {
    replica: Replica,
    store: MemoryStore,
    link: Encoder,
    sent: Cost,
    value_size: usize,
}

/// A source replica that takes writes, and a receiver that is repaired from it.
pub(super) struct Pair {
    source: Side,
    receiver: Side,
    /// The dot of each key's value at the source.
    dots: Vec<Dot>,
    writes: u64,
}

impl Pair {
    /// Creates two identical replicas with `keys` keys.
    pub(super) fn new(keys: u64, value_size: usize) -> Self {
        let [source, receiver] = [1, 2].map(|node| Side::new(node, value_size));
        let mut pair = Self { source, receiver, dots: Vec::new(), writes: 0 };
        for number in 0..keys {
            let dot = pair.source.write(number, 0, Dots::new());
            pair.dots.push(dot);
        }
        pair.compare_clocks(keys);
        for Side { replica, store, .. } in [&mut pair.source, &mut pair.receiver] {
            replica.fit_tree(store, usize::MAX).expect("the store is in memory");
        }
        pair
    }

    /// Overwrites `count` evenly spaced keys at the source only.
    pub(super) fn differ(&mut self, count: u64) {
        let keys = self.dots.len() as u64;
        self.overwrite((0..count).map(|index| index * keys / count));
    }

    /// Overwrites some keys at the source only.
    pub(super) fn overwrite(&mut self, numbers: impl Iterator<Item = u64>) {
        for number in numbers {
            let place = usize::try_from(number).expect("keys are in memory");
            self.writes += 1;
            let removed = Dots::from_iter([self.dots[place]]);
            self.dots[place] = self.source.write(number, self.writes, removed);
        }
    }

    /// Repairs by clock, as nodes do whose hashes differ: the receiver sends its clock, is told the
    /// dots that it lacks, and then asks for pages of the source's log.
    pub(super) fn compare_clocks(&mut self, missing: u64) -> Cost {
        let (shard, request) = (SHARD, UNAWAITED);
        let query = self.receiver.replica.ops_request(SealedDetail::Hash);
        let Side { replica, store, .. } = &mut self.source;
        let response = replica.serve_dots(store, &query, None).expect("the store is in memory");
        self.receiver.send(&Message::OpsRequest { shard, request, query });
        self.source.send(&Message::OpsResponse { shard, request, response: response.clone() });
        let OpsResponse::Dots { dots, .. } = response else {
            panic!("the log has everything: {response:?}")
        };
        let mut applied = 0;
        while !self.receiver.replica.covers(&dots) {
            applied += self.fetch_page();
        }
        assert_eq!(applied, missing, "all missing operations arrived");
        let (source, receiver) = (self.source.replica.summary(), self.receiver.replica.summary());
        assert_eq!(source, receiver, "the replicas are equal");
        self.take_cost()
    }

    /// Finds the differing ranges by Merkle tree and fetches their cells. The receiver is left
    /// unchanged.
    pub(super) fn compare_trees(&mut self) -> Cost {
        for range in self.walk() {
            self.fetch(range);
        }
        self.take_cost()
    }

    /// Sends a snapshot; the receiver is left unchanged.
    pub(super) fn send_snapshot(&mut self, rows: Rows) -> Cost {
        let (shard, session) = (SHARD, SnapshotId(1));
        let Self { source, receiver, .. } = self;
        let pin = source.replica.pin_snapshot(&mut source.store).expect("the source is serving");
        let opened = source.replica.open_snapshot(&source.store, pin, PAGE_SIZE);
        let mut snapshot = opened.ok().flatten().expect("a store in memory pins at once");
        let state = snapshot.state().into();
        source.send(&Message::SnapshotOpened { shard, request: REQUEST, session, state });
        for number in 0.. {
            let read = snapshot.page(&mut source.store, number).expect("the pin lasts");
            let Some(whole) = read else { break };
            let mut known = KnownRows::default();
            if rows == Rows::Differing {
                let hashes = whole.hashes(session);
                let Side { replica, store, .. } = receiver;
                let found = replica.find_known(store, session, &hashes, 2 * PAGE_SIZE);
                known = found.expect("the hashes are valid");
                receiver.send(&Message::HashesRequest { shard, session, number });
                source.send(&Message::PageHashes { shard, session, number, hashes });
            }
            let mut page = whole.clone();
            page.omit(session, &known.omitted);
            let omitted = known.omitted.clone();
            let Page { rows, is_last } = page.clone();
            receiver.send(&Message::PageRequest { shard, session, number, omitted });
            source.send(&Message::Page { shard, session, number, is_last, rows });
            assert!(page.complete(&known).is_ok() && page == whole, "the page has arrived");
        }
        source.store.unpin(pin);
        self.take_cost()
    }

    /// Fetches everything; the receiver is left unchanged.
    pub(super) fn copy(&mut self) -> Cost {
        self.fetch(HashRange { first: 0, last: u64::MAX });
        self.take_cost()
    }

    /// Fetches and applies one page of the source's log; returns how many operations it had.
    fn fetch_page(&mut self) -> u64 {
        let query = self.receiver.replica.ops_request(SealedDetail::Hash);
        let page = self.source.read_page(&query);
        let Side { replica, store, .. } = &mut self.receiver;
        let mut count = 0;
        for op in page.parts.iter().flat_map(|part| part.ops.iter()) {
            let applied = replica.apply_log_entry(store, NOW, &op, &Successors::default());
            let applied = applied.expect("the data is valid");
            assert_eq!(applied, Applied::Now, "no duplicates are sent");
            count += 1;
        }
        assert!(count > 0, "a page has some of the named operations");
        let shards = vec![ShardQuery { shard: SHARD, query }];
        let stream = StreamId { shard: SHARD, kind: StreamKind::Repair, request: REQUEST };
        let subscription = Subscription { stream, last_shard: SHARD, skip: Vec::new(), shards };
        let frame = StreamFrame { stream, number: 0, receipt: 0, payload: Payload::Page(page) };
        self.receiver.send(&Message::Subscribe(subscription));
        self.source.send(&Message::Frame(frame.into()));
        count
    }

    fn walk(&mut self) -> Vec<HashRange> {
        let (shard, request) = (SHARD, REQUEST);
        let mut walk = self.receiver.replica.start_walk();
        while let Some(query) = self.receiver.replica.walk_request(&walk) {
            let response = self.source.replica.walk_answer(&query).expect("the request is valid");
            self.receiver.replica.walk_reply(&mut walk, &response).expect("the reply matches");
            self.receiver.send(&Message::TreeRequest { shard, request, query });
            self.source.send(&Message::TreeResponse { shard, request, response });
        }
        walk.take_ranges()
    }

    fn fetch(&mut self, HashRange { first, last }: HashRange) {
        let (shard, request, mut after) = (SHARD, REQUEST, None);
        loop {
            let query = CellsRequest { first, last, after, detail: Detail::Values, budget: BUDGET };
            let Side { replica, store, .. } = &mut self.source;
            let list = replica.version_list(store, &query).expect("the rows are valid");
            after = list.next.clone();
            self.receiver.send(&Message::CellsRequest { shard, request, query });
            self.source.send(&Message::VersionList { shard, request, list });
            if after.is_none() {
                return;
            }
        }
    }

    /// What both sides have sent since the last call.
    fn take_cost(&mut self) -> Cost {
        let [source, receiver] =
            [&mut self.source.sent, &mut self.receiver.sent].map(std::mem::take);
        Cost { messages: source.messages + receiver.messages, bytes: source.bytes + receiver.bytes }
    }
}

impl Side {
    fn new(node: u32, value_size: usize) -> Self {
        let me = Actor::new(NodeId(node), INCARNATION);
        let mut store = MemoryStore::new();
        let opened = Replica::open(SHARD.0, me, Settings::default(), &mut store);
        let replica = opened.expect("an empty store opens");
        let link = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
        Self { replica, store, link, sent: Cost::default(), value_size }
    }

    fn write(&mut self, number: u64, value: u64, removed: Dots) -> Dot {
        let key = format!("{number:0KEY_SIZE$}");
        let key = KeyAddress { keyspace: Keyspace(1), key: key.as_bytes() };
        let mut payload = cells::types::register::write_payload(&value.to_le_bytes());
        payload.resize(self.value_size, 7);
        let column = Family::Register.column(&[]);
        let change = Change { column, removed, insert: Some((payload, None)) };
        self.replica.mint(&mut self.store, NOW, key, change).expect("it is minted").dot
    }

    /// Builds a page as the node's `cursor` does. With one writer the dots are in the order of
    /// the log, and with one write in a unit the page may end after any.
    fn read_page(&mut self, query: &OpsRequest) -> LogPage {
        let dots = self.replica.beyond(&query.applied);
        let (mut ops, mut size, mut end) = (Vec::new(), 0, PageEnd::Log);
        for dot in dots.dots() {
            if size >= LOG_BUDGET {
                end = PageEnd::Mark;
                break;
            }
            let op = self.replica.log_entry(&mut self.store, dot).ok().flatten();
            let op = op.expect("the log has everything");
            size += op.size();
            ops.push(op);
        }
        let batch = Batch { shard: SHARD, request: UNAWAITED };
        let parts = Parts::from_iter([ShardOps::new(batch, After::new(), ops.into())]);
        LogPage { end, unordered_at: Millis(0), truncated: After::new(), parts }
    }

    fn send(&mut self, message: &Message) {
        let mut out = Vec::new();
        self.link.message(message, &mut out).expect("it fits a frame");
        self.sent.messages += 1;
        self.sent.bytes += out.len() as u64;
    }
}
