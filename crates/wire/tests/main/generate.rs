//! Random messages of every kind, seeded; sizes and numbers are skewed towards edges.

use causality::{
    Actor, Clock, Counters, Dot, Dots, HybridTime, Incarnation, Millis, NodeId, Run, Sealed,
};
use cells::{Family, Keyspace, OwnedBody, OwnedCellAddress, OwnedOp};
use merkle::{Depth, Digest, FANOUT, Fingerprint, NodeRef, WalkRequest, WalkResponse};
use wire::shard::{
    CellsRequest, Comparison, Detail, KeySum, LostVersion, OpsRequest, OpsResponse, Reinstate,
    SealedPart, Sealing, SnapshotId, StateCell, StateVersion, Summary, VersionList,
};
use wire::{
    Challenge, ClockHash, ClusterId, Hello, Kind, Message, Outcome, Proof, ProtocolRange,
    ProtocolVersion, Reason, Repair, RequestId, RootHash, ShardHash, ShardId,
};

const COUNTER_MAX: u64 = (1 << 48) - 1;

/// A source of random messages.
pub(crate) struct Generator {
    rng: fastrand::Rng,
    /// Most dots are of these actors, as on a real link.
    actors: Vec<Actor>,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let count = rng.usize(1..12);
        let actors = (0..count).map(|_| Actor::from_bits(rng.u64(..))).collect();
        Self { rng, actors }
    }

    /// Makes a message of any kind.
    pub(crate) fn message(&mut self) -> Message {
        let kind = Kind::ALL[self.rng.usize(..Kind::ALL.len())];
        self.message_of(kind)
    }

    /// Makes a message of a kind.
    pub(crate) fn message_of(&mut self, kind: Kind) -> Message {
        let shard = ShardId(self.rng.u16(..));
        let request = RequestId(self.number());
        match kind {
            Kind::Hello => Message::Hello(self.hello()),
            Kind::Refused => {
                let reason = Reason::ALL[self.rng.usize(..Reason::ALL.len())];
                let text = (0..self.rng.usize(..40)).map(|_| self.rng.char(..)).collect();
                Message::Refused { request, reason, text }
            }
            Kind::Gossip => Message::Gossip(self.bytes(300)),
            Kind::Heartbeat => Message::Heartbeat(self.bytes(300)),
            Kind::FarSync => Message::FarSync { shard, state: wire::shard::FarSync::Running },
            Kind::Subscribe | Kind::Frame | Kind::Credit | Kind::FarBacklog => {
                self.of_stream(kind, shard, request)
            }
            Kind::Invitation => Message::Invitation(vec![shard]),
            Kind::Applied => Message::Applied(self.after(shard).into_iter().collect()),
            Kind::Busy => Message::Busy,
            Kind::Primaries => Message::Primaries(self.bytes(300)),
            Kind::Receipts => Message::Receipts(self.bytes(300)),
            Kind::Held => Message::Held(self.bytes(300)),
            Kind::Proposal => {
                let parts = [self.part(shard, request)].into();
                Message::Proposal { step: self.bytes(300), series: request, parts }
            }
            Kind::Inquiry => Message::Inquiry(self.bytes(300)),
            Kind::Clients => {
                let change = api::KeyChange { key: self.bytes(30).into(), ..api::KeyChange::ANY };
                let read = Some((request.0, vec![self.bytes(30).into()]));
                wire::ClientMessage::Changed { number: request.0, read, changes: vec![change] }
                    .into()
            }
            Kind::Forward => Message::Forward {
                request,
                user: api::UserTag(self.rng.u16(..)),
                bytes: self.bytes(300),
            },
            Kind::Taken => Message::Taken { request },
            Kind::Forwarded => Message::Forwarded { request, bytes: self.bytes(300) },
            Kind::StatusRequest => Message::StatusRequest { request, bytes: self.bytes(300) },
            Kind::StatusResponse => Message::StatusResponse { request, bytes: self.bytes(300) },
            Kind::Unit => Message::Unit(wire::Unit {
                origin: self.rng.bool().then(|| NodeId(self.rng.u32(..))),
                path: wire::Path::ALL[self.rng.usize(..wire::Path::ALL.len())],
                parts: (0..self.rng.u8(1..3)).map(|_| self.part(shard, request)).collect(),
            }),
            Kind::Piece => {
                Message::Piece { transaction: request, count: 2, part: self.part(shard, request) }
            }
            Kind::Acknowledged => {
                let outcome = Outcome::ALL[self.rng.usize(..Outcome::ALL.len())];
                Message::Acknowledged { shard, request, outcome }
            }
            Kind::RootDigest => {
                let root = RootHash(self.rng.u64(..));
                Message::RootDigest { now: self.time(), root, is_ordered: self.rng.bool() }
            }
            Kind::ShardDigests => {
                Message::ShardDigests { now: self.time(), shards: self.shard_hashes() }
            }
            Kind::OpsRequest => Message::OpsRequest { shard, request, query: self.ops_request() },
            Kind::KeyOpsRequest => {
                let keys = (0..self.small()).map(|_| self.key_sum()).collect();
                let repair = Repair::ALL[self.rng.usize(..Repair::ALL.len())];
                let (timeout_ms, query) = (self.number(), self.ops_request());
                Message::KeyOpsRequest { shard, request, repair, timeout_ms, keys, query }
            }
            Kind::OpsResponse => {
                Message::OpsResponse { shard, request, response: self.ops_response() }
            }
            Kind::SnapshotRequest => Message::SnapshotRequest { shard, request },
            Kind::SnapshotOpened => {
                let (session, state) = (self.session(), self.rng.u128(..).to_le_bytes().into());
                Message::SnapshotOpened { shard, request, session, state }
            }
            Kind::CellsRequest => {
                Message::CellsRequest { shard, request, query: self.cells_request() }
            }
            Kind::PageRequest => {
                let omitted = self.bytes(30);
                Message::PageRequest {
                    shard,
                    session: self.session(),
                    number: self.number(),
                    omitted,
                }
            }
            Kind::HashesRequest => {
                Message::HashesRequest { shard, session: self.session(), number: self.number() }
            }
            Kind::PageHashes => {
                let hashes = self.bytes(300);
                Message::PageHashes {
                    shard,
                    session: self.session(),
                    number: self.number(),
                    hashes,
                }
            }
            Kind::Page => {
                let (session, number, is_last) = (self.session(), self.number(), self.rng.bool());
                Message::Page {
                    shard,
                    session,
                    number,
                    is_last,
                    rows: vec![7; self.small()].into(),
                }
            }
            Kind::SnapshotClosed => Message::SnapshotClosed {
                shard,
                session: self.session(),
                is_damaged: self.rng.bool(),
            },
            Kind::SnapshotRefused => {
                Message::SnapshotRefused { shard, session: self.rng.bool().then(|| self.session()) }
            }
            Kind::TreeRequest => {
                Message::TreeRequest { shard, request, query: self.walk_request() }
            }
            Kind::TreeResponse => {
                Message::TreeResponse { shard, request, response: self.walk_response() }
            }
            Kind::Summary => Message::Summary { shard, request, summary: self.summary() },
            Kind::Reinstate => Message::Reinstate { shard, request, reinstate: self.reinstate() },
            Kind::Hints => {
                let ops = (0..self.small()).map(|_| self.op()).collect();
                Message::Hints { shard, request, target: NodeId(self.rng.u32(..)), ops }
            }
            Kind::Sealing => Message::Sealing { shard, request, sealing: self.sealing() },
            Kind::SummaryResponse => {
                Message::SummaryResponse { shard, request, comparison: self.comparison() }
            }
            Kind::VersionList => Message::VersionList { shard, request, list: self.version_list() },
            Kind::ReinstateRequest => {
                let versions = (0..self.small()).map(|_| self.lost()).collect();
                Message::ReinstateRequest { shard, request, versions }
            }
        }
    }

    pub(crate) fn op(&mut self) -> OwnedOp {
        let dot = self.dot();
        let (cell, removed, body) = self.cell_change(dot);
        OwnedOp { dot, time: self.time(), cell, removed, totals: self.totals(), body }
    }

    fn totals(&mut self) -> Box<[u8]> {
        if self.rng.u8(..4) == 0 { self.bytes(30) } else { [].into() }
    }

    pub(crate) fn clock(&mut self) -> Clock {
        let mut clock = Clock::new();
        for _ in 0..self.small() {
            clock.insert_all(self.actor(), &self.counters());
        }
        clock
    }

    fn key_sum(&mut self) -> KeySum {
        let mut key = self.bytes(20).into_vec();
        key.push(self.rng.u8(..));
        let (keyspace, depth) = (Keyspace(self.rng.u32(..)), self.rng.u8(..));
        KeySum {
            keyspace,
            key: key.into(),
            depth,
            digest: self.rng.u128(..),
            read: vec![self.rng.u32(..); self.rng.usize(..3)],
        }
    }

    fn hello(&mut self) -> Hello {
        let newest = self.rng.u8(1..);
        let oldest = self.rng.u8(1..=newest);
        let versions = ProtocolRange::stated(ProtocolVersion(oldest), ProtocolVersion(newest));
        Hello {
            versions: versions.unwrap(),
            cluster: ClusterId(self.rng.u64(..)),
            node: NodeId(self.rng.u32(..)),
            incarnation: Incarnation(self.rng.u32(..)),
            challenge: Challenge(self.rng.u128(..).to_le_bytes()),
            proof: Proof(self.rng.u64(..)),
        }
    }

    fn shard_hashes(&mut self) -> Vec<ShardHash> {
        let mut shards: Vec<u16> = (0..self.small()).map(|_| self.rng.u16(..)).collect();
        shards.extend(self.rng.bool().then_some([0, 1, u16::MAX]).into_iter().flatten());
        shards.sort_unstable();
        shards.dedup();
        let hash =
            |shard| ShardHash { shard: ShardId(shard), hash: ClockHash::of(self.rng.u64(..)) };
        shards.into_iter().map(hash).collect()
    }

    fn ops_request(&mut self) -> OpsRequest {
        let sealed = if self.rng.bool() {
            SealedPart::Hash(self.rng.u64(..))
        } else {
            SealedPart::Whole(self.sealed())
        };
        let (applied, horizon) = (self.clock(), self.millis());
        OpsRequest { applied, sealed, horizon, is_ordered: self.rng.bool() }
    }

    fn of_stream(&mut self, kind: Kind, shard: ShardId, request: RequestId) -> Message {
        let stream_kind = wire::StreamKind::ALL[self.rng.usize(..wire::StreamKind::ALL.len())];
        let stream = wire::StreamId { shard, kind: stream_kind, request };
        let receipt = self.rng.u64(..);
        match kind {
            Kind::Subscribe => {
                let skip = vec![NodeId(self.rng.u32(..))];
                let query = |_| wire::ShardQuery { shard, query: self.ops_request() };
                let shards = (0..2).map(query).collect();
                Message::Subscribe(wire::Subscription { stream, last_shard: shard, skip, shards })
            }
            Kind::Frame => {
                let payload = match self.rng.u8(..5) {
                    0 => wire::Payload::Unit(self.part(shard, request).into()),
                    1 => wire::Payload::Chunk(self.bytes(300)),
                    2 => wire::Payload::Probe,
                    _ => wire::Payload::Page(wire::LogPage {
                        end: wire::PageEnd::ALL[self.rng.usize(..wire::PageEnd::ALL.len())],
                        unordered_at: self.millis(),
                        truncated: self.after(shard),
                        parts: (0..self.rng.u8(..3)).map(|_| self.part(shard, request)).collect(),
                    }),
                };
                Message::Frame(wire::StreamFrame { stream, number: 7, receipt, payload }.into())
            }
            Kind::Credit => {
                let demand = wire::Demand::ALL[self.rng.usize(..wire::Demand::ALL.len())];
                Message::Credit(wire::Credit {
                    stream,
                    arrived_count: 7,
                    taken_count: 5,
                    receipt,
                    arrived_ms: self.rng.u64(..),
                    demand,
                })
            }
            _ => Message::FarBacklog { stream, has_all: self.rng.bool() },
        }
    }

    fn after(&mut self, shard: ShardId) -> wire::After {
        (0..self.small()).map(|_| wire::ShardDot { shard, dot: self.dot() }).collect()
    }

    fn part(&mut self, shard: ShardId, request: RequestId) -> wire::ShardOps {
        let ops = (0..self.small()).map(|_| self.op()).collect();
        wire::ShardOps { shard, request, after: self.after(shard), ops }
    }

    fn ops_response(&mut self) -> OpsResponse {
        match self.rng.u8(..8) {
            0 => OpsResponse::SnapshotNeeded,
            1 => OpsResponse::SealedNeeded,
            2 => OpsResponse::SnapshotOffered,
            _ => OpsResponse::Dots {
                dots: self.clock(),
                oldest: self.rng.bool().then(|| self.time()),
                horizon: self.millis(),
                sealed: self.rng.bool().then(|| self.sealed()),
            },
        }
    }

    fn cells_request(&mut self) -> CellsRequest {
        CellsRequest {
            first: self.number(),
            last: self.number(),
            after: self.rng.bool().then(|| self.cell()),
            detail: if self.rng.bool() { Detail::Metadata } else { Detail::Values },
            budget: self.rng.u32(..),
        }
    }

    fn state_cell(&mut self) -> StateCell {
        let versions = self.dots().into_iter().map(|dot| self.version(dot)).collect();
        StateCell { cell: self.cell(), versions, gone: self.dots() }
    }

    fn version(&mut self, dot: Dot) -> StateVersion {
        StateVersion {
            dot,
            time: self.time(),
            expiry: self.expiry(),
            payload: self.rng.bool().then(|| self.bytes(100)),
        }
    }

    fn walk_request(&mut self) -> WalkRequest {
        if self.rng.bool() {
            return WalkRequest::Open { root: Digest(self.rng.u128(..)), count: self.number() };
        }
        let node = |rng: &mut fastrand::Rng| {
            let level = rng.u32(..=6);
            NodeRef::from_bits(level << 24 | rng.u32(..1 << (4 * level))).unwrap()
        };
        WalkRequest::Nodes((0..self.small()).map(|_| node(&mut self.rng)).collect())
    }

    fn walk_response(&mut self) -> WalkResponse {
        let depth = Depth::new(self.rng.u8(1..=6)).unwrap();
        match self.rng.u8(..3) {
            0 => WalkResponse::Same,
            1 => WalkResponse::Shallow { depth },
            _ => {
                let sums = (0..self.small())
                    .map(|_| std::array::from_fn::<_, FANOUT, _>(|_| Fingerprint(self.rng.u64(..))))
                    .collect();
                WalkResponse::Children { depth, sums }
            }
        }
    }

    fn summary(&mut self) -> Summary {
        Summary {
            clock: self.clock(),
            horizon: self.millis(),
            digest: self.rng.u128(..),
            element_count: self.number(),
        }
    }

    fn reinstate(&mut self) -> Reinstate {
        let dot = self.dot();
        Reinstate { clock: self.clock(), cell: self.cell(), version: self.version(dot) }
    }

    fn comparison(&mut self) -> Comparison {
        match self.rng.u8(..5) {
            0 => Comparison::Equal,
            1 => Comparison::EqualWithLosses,
            2 => Comparison::ClocksDiffer { horizon: self.millis() },
            3 => Comparison::Different,
            _ => Comparison::Unable,
        }
    }

    fn version_list(&mut self) -> VersionList {
        let cells = (0..self.small()).map(|_| self.state_cell()).collect();
        let next = self.rng.bool().then(|| self.cell());
        VersionList { clock: self.clock(), horizon: self.millis(), next, cells }
    }

    fn lost(&mut self) -> LostVersion {
        LostVersion { cell: self.cell(), dot: self.dot() }
    }

    fn sealing(&mut self) -> Sealing {
        let (actor, ballot) = (self.actor(), self.number());
        let counters = if self.rng.bool() { self.counters() } else { Counters::default() };
        match self.rng.u8(..5) {
            0 => Sealing::Freeze { actor, ballot },
            1 => Sealing::Frozen { actor, ballot, counters },
            2 => Sealing::Allow { actor, ballot, counters },
            3 => Sealing::Complete { actor, ballot },
            _ => Sealing::Seal { actor, counters },
        }
    }

    fn sealed(&mut self) -> Sealed {
        let mut sealed = Sealed::default();
        for _ in 0..self.small() {
            let counters = if self.rng.bool() { self.counters() } else { Counters::default() };
            sealed.insert(self.actor(), counters);
        }
        sealed
    }

    fn cell_change(&mut self, dot: Dot) -> (OwnedCellAddress, Dots, OwnedBody) {
        let removed = self.removed(dot);
        if self.rng.u8(..8) == 0 {
            (self.clear_cell(), removed, OwnedBody::Clear(self.clock()))
        } else {
            (self.cell(), removed, self.body())
        }
    }

    fn body(&mut self) -> OwnedBody {
        match self.rng.u8(..4) {
            0 => OwnedBody::Remove,
            1 => OwnedBody::Dead { expiry: self.expiry() },
            _ => OwnedBody::Insert { payload: self.bytes(200), expiry: self.expiry() },
        }
    }

    fn removed(&mut self, own: Dot) -> Dots {
        let count = if self.rng.bool() { self.rng.usize(..3) } else { self.small() };
        (0..count).map(|_| self.dot()).filter(|dot| *dot != own).collect()
    }

    fn dots(&mut self) -> Dots {
        let mut dots: Dots = (0..self.rng.usize(..4)).map(|_| self.dot()).collect();
        dots.sort_unstable();
        dots.dedup();
        dots
    }

    fn cell(&mut self) -> OwnedCellAddress {
        let families: Vec<Family> = (2..=15).filter_map(Family::from_byte).collect();
        let family = families[self.rng.usize(..families.len())];
        let mut column = family.column(&self.short());
        if self.rng.u8(..16) == 0 {
            // A column family that only a later release would know.
            column[0] = self.rng.u8(16..);
        }
        let key = self.key();
        OwnedCellAddress { keyspace: self.keyspace(), key, column: column.into() }
    }

    fn clear_cell(&mut self) -> OwnedCellAddress {
        let key = self.key();
        let column = Family::Clear.column(&[]).into();
        OwnedCellAddress { keyspace: self.keyspace(), key, column }
    }

    fn keyspace(&mut self) -> Keyspace {
        Keyspace(if self.rng.bool() { 1 } else { self.rng.u32(..) })
    }

    /// A few keys recur often, some at the size limit for omitting a repeated key.
    fn key(&mut self) -> Box<[u8]> {
        let sizes = [0, 1, 16, 63, 64, 65];
        match self.rng.u8(..4) {
            0 => self.bytes(100),
            byte => vec![byte; sizes[self.rng.usize(..sizes.len())]].into(),
        }
    }

    fn short(&mut self) -> Box<[u8]> {
        self.bytes(20)
    }

    fn bytes(&mut self, limit: usize) -> Box<[u8]> {
        let count = self.rng.usize(..limit);
        (0..count).map(|_| self.rng.u8(..)).collect()
    }

    fn dot(&mut self) -> Dot {
        Dot::new(self.actor(), self.counter())
    }

    fn actor(&mut self) -> Actor {
        if self.rng.u8(..8) == 0 {
            return Actor::from_bits(self.rng.u64(..));
        }
        self.actors[self.rng.usize(..self.actors.len())]
    }

    fn counter(&mut self) -> u64 {
        match self.rng.u8(..16) {
            0 => COUNTER_MAX,
            1 => 1,
            2..8 => self.rng.u64(1..100),
            _ => (self.number() & COUNTER_MAX).max(1),
        }
    }

    fn counters(&mut self) -> Counters {
        let mut counters = Counters::up_to(self.counter() >> self.rng.u32(..48));
        for _ in 0..self.small() {
            let first = self.counter();
            let last = first.saturating_add(self.number()).min(COUNTER_MAX);
            let last = if self.rng.bool() { first } else { last };
            counters.insert_run(Run { first, last });
        }
        if counters.is_empty() { Counters::up_to(1) } else { counters }
    }

    fn time(&mut self) -> HybridTime {
        match self.rng.u8(..16) {
            0 => HybridTime::from_bits(u64::MAX),
            1 => HybridTime::default(),
            2..8 => HybridTime::from_bits(self.rng.u64(..)),
            _ => HybridTime::at(Millis(1_760_000_000_000 + self.rng.u64(..3_600_000))),
        }
    }

    fn expiry(&mut self) -> Option<Millis> {
        self.rng.bool().then(|| self.millis())
    }

    fn millis(&mut self) -> Millis {
        let near = Millis(1_760_000_000_000 + self.rng.u64(..3_600_000));
        if self.rng.bool() { near } else { Millis(self.number()) }
    }

    fn session(&mut self) -> SnapshotId {
        SnapshotId(self.number())
    }

    /// A random number with a uniformly distributed bit width.
    fn number(&mut self) -> u64 {
        self.rng.u64(..) >> self.rng.u32(..64)
    }

    fn small(&mut self) -> usize {
        self.rng.usize(..6)
    }
}
