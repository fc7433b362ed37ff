//! Answers archivers: where the log stands, the log itself, and pinned checkpoints.
//!
//! Invariant: an archiver gets no operation that is not committed, or that a crash
//! would take back.

use api::{Call, CallError, Outcome};
use causality::{Actor, Dot, Instant, Millis, Sealed};
use codec::Coded;
use replica::{Replica, Snapshot, SnapshotState};
use sorted::VecMap;
use storage::{LogHistory, LogMark, Pin, Pinned, ScanControl, Store};
use wire::archive::{Cluster, Head, Logged, Request, Response, ShardHead};

use super::Node;
use crate::calls::admission::shard_of_call;
use crate::context::Context;
use crate::execute::execute;
use crate::fallbacks::ReplicaKind;

/// A pin that is not used for this long ends.
const IDLE_MS_MAX: u64 = 60_000;
/// The most pins; the oldest makes room.
const PINS_COUNT_MAX: usize = 8;
/// A page of the log is so many pages of a snapshot sync. An archiver gets one in a turn, so it
/// must be several times what the longest turn logs, or the archiver falls behind a saturated node.
const LOG_PAGE_FACTOR: usize = 32;
/// The same for a page of a checkpoint, which costs more for each byte.
const BASE_PAGE_FACTOR: usize = 4;

/// The checkpoints that archivers have pinned, by an id that no other process has used.
#[derive(Debug, Default)]
pub(super) struct Pins(VecMap<u64, Held>);

#[derive(Debug)]
struct Held {
    pin: Pin,
    /// Each `None` until the checkpoint is opened.
    snapshots: VecMap<u16, Option<Snapshot>>,
    used_at: Instant,
}

impl Pins {
    pub(super) fn time_out(&mut self, cx: &mut Context) {
        let now = cx.now;
        let idle = self.0.take_if(|_, held| now.since(held.used_at) >= IDLE_MS_MAX);
        idle.values().for_each(|held| cx.store.unpin(held.pin));
    }

    fn end(&mut self, cx: &mut Context, id: u64) {
        self.0.remove(&id).into_iter().for_each(|held| cx.store.unpin(held.pin));
    }

    fn begin(&mut self, cx: &mut Context, shards: &[u16]) -> Response {
        if let Some(&oldest) = self.0.keys().next().filter(|_| self.0.len() >= PINS_COUNT_MAX) {
            self.end(cx, oldest);
        }
        let (id, snapshots) = (cx.new_request().0, shards.iter().map(|it| (*it, None)).collect());
        self.0.insert(id, Held { pin: cx.store.pin(), snapshots, used_at: cx.now });
        Response::Pin(id)
    }

    fn page(&mut self, cx: &mut Context, (id, shard): (u64, u16), number: u64) -> Response {
        let snapshot = self.0.get_mut(&id).and_then(|held| {
            held.used_at = cx.now;
            held.snapshots.get_mut(&shard)?.as_mut()
        });
        let Some(snapshot) = snapshot else { return Response::Outdated };
        match snapshot.page(&mut cx.store, number) {
            Ok(Some(replica::Page { rows, is_last })) => {
                let state = (number == 0).then(|| snapshot.state().to_vec());
                Response::Page { state, rows: rows.into(), is_last }
            }
            Ok(None) => Response::Outdated,
            Err(error) => Response::Failed(format!("shard {shard}: {error}")),
        }
    }
}

impl Node<dyn Store> {
    /// Answers an archiver. The driver must wake the node afterwards.
    pub fn answer_archiver(&mut self, now: Instant, request: &Request) -> Response {
        let cx = &mut self.cx;
        cx.now = now;
        match request {
            _ if cx.is_starting() => Response::Later,
            Request::Head { sealed_hash, .. } => self.present_head(*sealed_hash),
            Request::Log { actor, .. } if *actor != cx.config.actor() => Response::Outdated,
            Request::Log { from, until, shards, .. } => read_log(cx, *from..*until, shards),
            Request::Pin(shards) => self.pins.begin(cx, shards),
            Request::Pinned(id) => self.open_pinned(*id).unwrap_or_else(|refusal| refusal),
            Request::Page { pin, shard, number } => self.pins.page(cx, (*pin, *shard), *number),
            Request::Unpin(id) => {
                self.pins.end(cx, *id);
                Response::Done
            }
            Request::Stop => Response::Done,
        }
    }

    /// Whether a write is applied here, and not committed.
    #[must_use]
    pub fn is_proposed(&self, shard: u16, dot: Dot) -> bool {
        self.cx.replicas.get(shard).is_some_and(|replica| replica.is_proposed(dot))
    }

    /// The writes that this primary has proposed and that wait for a majority, with their terms.
    pub fn ordered_proposals(&self) -> impl Iterator<Item = (u64, &wire::Parts)> {
        self.coordinator.proposals.ordered()
    }

    /// Whether any write is logged here as a proposal, and undecided.
    #[must_use]
    pub fn has_undecided(&self) -> bool {
        self.cx.replicas.values().any(Replica::has_undecided)
    }

    /// Runs a read on the replica here, whatever its level: for restored data that no cluster has.
    pub fn read_locally(&mut self, call: &Call) -> Outcome {
        assert!(!call.operation.is_write(), "nothing is replicated from here");
        let (cx, primaries) = (&mut self.cx, &self.coordinator.primaries);
        let done = shard_of_call(cx, call)
            .ok_or(CallError::EmptyKey)
            .and_then(|shard| execute(cx, primaries, (shard, ReplicaKind::Owned), call));
        done.map_or_else(Outcome::Failed, |(outcome, _)| outcome)
    }

    fn present_head(&mut self, known_hash: u64) -> Response {
        // No unit may reach across the mark.
        self.coordinator.turn.close_units();
        let Some(position) = self.cx.store.history().map(LogHistory::mark) else {
            return Response::Failed("the store has no log".into());
        };
        let (cx, is_unordered) = (&self.cx, self.is_unordered());
        let serving = || cx.replicas.iter().filter(|(shard, _)| cx.serves(*shard));
        let shard_head = |(shard, replica): (u16, &Replica)| {
            let is_whole = !cx.unfinished.contains_key(&shard) && !replica.is_ahead();
            let mut clock = cx.finished_clock(shard, replica);
            replica.sealed().iter().for_each(|(actor, _)| _ = clock.remove(actor));
            let is_primary = self.has_lease(shard);
            (shard, ShardHead { clock, is_primary, sum: replica.sum().filter(|_| is_whole) })
        };
        let sealed = serving().map(|(shard, replica)| (shard, replica.sealed().clone())).collect();
        let mark = LogMark { position, time: cx.time().0, is_unordered };
        let mut head = self.head_at(mark, serving().map(shard_head).collect(), sealed);
        let undecided = cx.replicas.values().filter_map(|it| it.first_undecided_at(&cx.store));
        head.bookmark = undecided.fold(position, u64::min);
        if let Some(oldest) = self.coordinator.proposals.oldest_proposed() {
            head.complete_before = oldest.min(head.time);
        }
        head.sealed.take_if(|_| head.sealed_hash == known_hash);
        Response::Head(Box::new(head))
    }

    fn open_pinned(&mut self, id: u64) -> Result<Response, Response> {
        let (cx, held) = (&mut self.cx, self.pins.0.get_mut(&id).ok_or(Response::Outdated)?);
        held.used_at = cx.now;
        let (mut shards, mut sealed) = (VecMap::new(), VecMap::new());
        for shard in held.snapshots.keys().copied() {
            let state = match cx.store.pinned(held.pin, shard) {
                Pinned::Pending => return Err(Response::Later),
                Pinned::State(blob) if cx.serves(shard) => SnapshotState::decode(&blob),
                Pinned::State(_) | Pinned::Gone => None,
            };
            let state = state.ok_or(Response::Outdated)?;
            let is_primary = self.coordinator.primaries.leads(cx.now, shard);
            let clock = state.applied().clone();
            shards.insert(shard, ShardHead { clock, is_primary, sum: state.sum() });
            sealed.insert(shard, state.sealed().clone());
        }
        for (shard, snapshot) in &mut held.snapshots {
            let size = cx.config.coordination.page_size * BASE_PAGE_FACTOR;
            let replica = cx.replicas.get_mut(*shard).expect("it serves");
            let opened = replica.open_snapshot(&cx.store, held.pin, size);
            *snapshot =
                opened.map_err(|error| Response::Failed(format!("shard {shard}: {error}")))?;
        }
        let mark = cx.store.history().and_then(|log| log.mark_of(held.pin));
        let mark = mark.ok_or(Response::Outdated)?;
        Ok(Response::Head(Box::new(self.head_at(mark, shards, sealed))))
    }

    fn head_at(
        &self,
        mark: LogMark,
        shards: VecMap<u16, ShardHead>,
        sealed: VecMap<u16, Sealed>,
    ) -> Head {
        let cx = &self.cx;
        let members = self.members().into_iter().filter(|member| !member.state.is_out());
        let homes = cx.membership.roster.homes.iter();
        Head {
            actor: cx.config.actor(),
            position: mark.position,
            bookmark: mark.position,
            time: Millis(mark.time),
            complete_before: Millis(mark.time),
            calendar_ahead_ms: self.calendar_ahead_ms(),
            is_unordered: mark.is_unordered,
            is_one_scope: cx.topology.is_one_scope(),
            cluster: Cluster {
                id: cx.config.cluster,
                shard_count: cx.topology.shard_count(),
                members: members.map(|one| (one.id, (one.datacenter, one.redis))).collect(),
                homes: homes.map(|(keyspace, record)| (*keyspace, record.choice.clone())).collect(),
            },
            shards,
            sealed_hash: xxhash_rust::xxh3::xxh3_64(&sealed.to_bytes()),
            sealed: Some(sealed),
        }
    }
}

/// Reads a page of the log.
fn read_log(cx: &mut Context, span: std::ops::Range<u64>, shards: &[u16]) -> Response {
    let size = cx.config.coordination.page_size * LOG_PAGE_FACTOR;
    let mut records = Vec::new();
    let mut add = |logged: storage::Logged<'_>| {
        match logged {
            storage::Logged::Mark(LogMark { time, is_unordered, .. }) => {
                Logged::Mark { time: Millis(time), is_unordered }.put(&mut records);
            }
            storage::Logged::Entry { shard, id, record }
                if shards.binary_search(&shard).is_ok() =>
            {
                let dot = Dot::new(Actor::from_bits(id.actor), id.counter);
                Logged::Entry { shard, dot, record }.put(&mut records);
            }
            storage::Logged::Entry { .. } => {}
        }
        ScanControl::Continue
    };
    let until = span.end;
    match cx.store.history().map(|log| log.read(span, size, &mut add)) {
        Some(Ok(Some(read))) if read.end == until || !read.is_empty() => {
            Response::Log { start: read.start, next: read.end, records }
        }
        Some(Ok(_)) => Response::Later,
        Some(Err(error)) => Response::Failed(error.to_string()),
        None => Response::Failed("the store has no log".into()),
    }
}
