//! What a driver may do for its clients besides [`Event::Called`](crate::Event::Called): turns,
//! the fast path, transactions and sessions.

use api::{BorrowedCall, Call, Outcome, SessionId, Token, TokenError};
use causality::{Dot, Incarnation, Instant};
use cells::KeyAddress;
use cells::types::Item;
use codec::Reader;
use storage::Store;
use wire::Message;

use super::Node;
use crate::coordinator::sessions::token::datacenters_with;
use crate::coordinator::transactions::RunTime;
use crate::event::{AtomicCommand, Bundle, Outbox, RequestId, UnitId};

impl Node<dyn Store> {
    /// Commits a transaction. `reply` is sent once enough owners have its writes.
    pub fn finish_transaction(
        &mut self,
        now: Instant,
        command: AtomicCommand,
        reply: Vec<u8>,
        out: &mut Outbox,
    ) {
        self.cx.now = now;
        self.with_outbox(out, move |node| {
            if node.deferred.is_empty()
                && !command.is_from_afar
                && node.coordinator.may_commit_in_turn(&node.cx)
            {
                node.coordinator.commit_in_turn(&mut node.cx, &command, reply);
                return node.run_effects();
            }
            let was_suspended = node.coordinator.is_in_transaction();
            node.seal();
            node.replication.begin_unit();
            node.coordinator.proposals.begin_transaction();
            node.coordinator.commit(&mut node.cx, &command, reply);
            node.run_effects();
            node.replication.end_unit(&mut node.cx, &node.coordinator.primaries);
            node.coordinator.proposals.end_transaction(&mut node.cx);
            node.coordinator.proposals.tick(
                &mut node.cx,
                &mut node.coordinator.primaries,
                was_suspended,
            );
            node.run_effects();
            node.run_deferred();
        });
    }

    /// Returns whether a message holds only what this node has written as primary. It need not wait
    /// for the disk: no later process uses these dots, and no reply leaves before the flush.
    #[must_use]
    pub fn is_written_as_primary(&self, now: Instant, message: &Message) -> bool {
        self.coordinator.is_written_as_primary(&self.cx, now, message)
    }

    /// Whether a dot belongs to a suspended transaction, and so is no write yet.
    #[must_use]
    pub fn is_unfinished(&self, shard: u16, dot: Dot) -> bool {
        let first = self.cx.unfinished.get(&shard);
        first.is_some_and(|first| first.actor == dot.actor && first.counter <= dot.counter)
    }

    /// Adds the receipts of forwarded writes to the messages of a turn, once, before they leave.
    pub fn send_receipts(&mut self, out: &mut Outbox) {
        self.coordinator.forwards.receipts.send(out);
    }

    /// Notes that the current transaction begins a command, whose reads share one time limit.
    #[inline]
    pub fn begin_command(&mut self) {
        self.coordinator.transactions.begin_command(&self.cx);
    }

    /// Runs one call of the current transaction on the local replica.
    pub fn run_in_transaction(&mut self, now: Instant, call: &Call) -> Outcome {
        self.cx.now = now;
        self.coordinator.run_in_transaction(&mut self.cx, call)
    }

    /// The same for a call that borrows.
    pub fn run_borrowed_in_transaction(
        &mut self,
        now: Instant,
        call: &BorrowedCall<'_>,
    ) -> Outcome {
        self.cx.now = now;
        self.coordinator.run_in_transaction(&mut self.cx, call)
    }

    /// Has the current transaction's messages leave with its reply, unless that is an error.
    #[inline]
    pub fn publish(&mut self, publications: Vec<api::Publication>) {
        if !publications.is_empty() {
            self.coordinator.publish(&mut self.cx, publications);
        }
    }

    /// Whether a map of this node's replicas surely has a field. No session has seen it by that.
    pub fn has_field(&mut self, key: KeyAddress<'_>, field: &[u8]) -> bool {
        let cx = &mut self.cx;
        let shard = cx.topology.shard_of(key.key);
        let time = cx.time();
        let item = (key, Item::Field(field));
        cx.serves(shard)
            && cx.replicas.get_mut(shard).is_some_and(|replica| {
                let found =
                    replica.point_read(&mut cx.store, item, (time, None), |it, _| it.is_some());
                matches!(found, Ok(Some(true)))
            })
    }

    /// Whether the current transaction has missed a row on disk. Its calls fail from then on, and
    /// it must end without any effect, in [`Self::give_up_transaction`].
    #[must_use]
    pub fn has_transaction_missed(&self) -> bool {
        self.coordinator.transactions.has_missed()
    }

    /// Whether the current transaction has been aborted. Its calls fail from then on, and its reply
    /// is replaced by the reason.
    #[must_use]
    pub fn is_transaction_aborted(&self) -> bool {
        self.coordinator.transactions.is_aborted()
    }

    /// Takes back all that the current transaction has written, and has it fail with an error.
    pub fn abort_transaction(&mut self, error: api::CallError, out: &mut Outbox) {
        self.with_outbox(out, |node| node.coordinator.abort_running(&mut node.cx, error));
    }

    /// Notes that the current transaction is about to have an effect besides its calls, and so
    /// cannot run again. Returns false if it has missed a row, and must not.
    pub fn begin_side_effect(&mut self) -> bool {
        self.coordinator.transactions.end_attempt()
    }

    /// Forgets a transaction that has missed a row. It is handed out again when that has been read.
    pub fn give_up_transaction(&mut self, command: &AtomicCommand, out: &mut Outbox) {
        self.with_outbox(out, |node| node.coordinator.give_up_transaction(&mut node.cx, command));
    }

    /// Notes that a transaction outlasts this turn; other calls that would run here as primary must
    /// wait. Once it has written, so must everything that touches a replica.
    pub fn suspend_transaction(&mut self, run_time: RunTime, out: &mut Outbox) {
        self.with_outbox(out, |node| {
            node.coordinator.suspend_transaction(&mut node.cx, run_time);
            node.seal();
        });
    }

    /// Lets the writes that this node makes as primary wait for [`Self::end_turn`], and be
    /// replicated together. Until then the driver must not write or checkpoint the store.
    pub const fn begin_turn(&mut self) {
        self.coordinator.turn.is_open = true;
    }

    /// Evicts keys to make room for what the calls of a turn have written, and sends all that, with
    /// whatever else calls in place have caused.
    pub fn end_turn(&mut self, out: &mut Outbox) {
        if let Some(bytes_max) = self.cx.cache.settings.bytes_max {
            self.enforce_limit(bytes_max);
        }
        self.coordinator.turn.is_open = false;
        self.with_outbox(out, |node| {
            node.seal();
            node.coordinator.proposals.on_flushed(&mut node.cx, &mut node.coordinator.primaries);
            node.run_effects();
        });
    }

    /// Returns a key's shard, which a command needs for its prefetch and again to run in place.
    #[must_use]
    #[inline]
    pub fn shard_of(&self, key: &[u8]) -> u16 {
        self.cx.topology.shard_of(key)
    }

    /// Runs a call of one key in place; `None` when it must go through the inbox. The reply must
    /// wait until the store has written the turn, and for the [`Confirmation`](crate::Confirmation)
    /// of its unit if it has one.
    pub fn run_in_place(
        &mut self,
        now: Instant,
        shard: u16,
        call: &Call,
    ) -> Option<(Outcome, Option<UnitId>)> {
        self.cx.now = now;
        self.coordinator.run_in_place(&mut self.cx, shard, call)
    }

    /// The same for a call that borrows. Neither is generic, so that both are compiled, and
    /// inlined, in this crate.
    pub fn run_borrowed_in_place(
        &mut self,
        now: Instant,
        shard: u16,
        call: &BorrowedCall<'_>,
    ) -> Option<(Outcome, Option<UnitId>)> {
        self.cx.now = now;
        self.coordinator.run_in_place(&mut self.cx, shard, call)
    }

    /// Returns the unit that the reply to a point read of a key must wait for. The driver asks
    /// before each such read.
    #[inline]
    pub fn unit_awaited_by(&mut self, shard: u16, key: KeyAddress<'_>) -> Option<UnitId> {
        self.coordinator.unit_awaited_by(&mut self.cx, shard, key)
    }

    /// The same for several keys, where all shards have one primary.
    pub fn unit_awaited_by_any(
        &mut self,
        keyspace: cells::Keyspace,
        keys: &[&[u8]],
    ) -> Option<UnitId> {
        if !self.coordinator.proposals.has_tail() && self.coordinator.turn.is_sealed() {
            return None;
        }
        keys.iter()
            .find_map(|key| self.unit_awaited_by(self.shard_of(key), KeyAddress { keyspace, key }))
    }

    /// Shows `see` the one item that a call reads, without a copy; `None` if that takes more.
    pub fn read_point<T>(
        &mut self,
        now: Instant,
        shard: u16,
        call: (&BorrowedCall<'_>, Item<'_>),
        see: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Option<T> {
        self.cx.now = now;
        self.coordinator.read_point(&mut self.cx, shard, call, see)
    }

    /// Reads the string of each of some keys, at one moment. Returns false if one cannot run in
    /// place, or `see` has refused its value.
    pub fn read_points(
        &mut self,
        now: Instant,
        call: &BorrowedCall<'_>,
        keys: &[&[u8]],
        see: &mut dyn FnMut(Option<&[u8]>) -> bool,
    ) -> bool {
        self.cx.now = now;
        self.coordinator.read_points(&mut self.cx, call, keys, see)
    }

    /// Makes a transaction the current one, and returns its command; `None` when it must be a call.
    /// Before any event, the driver commits it, gives it up or has it adopted.
    pub fn begin_in_place<'a>(
        &mut self,
        now: Instant,
        call: &'a Call,
        out: &mut Outbox,
    ) -> Option<&'a [u8]> {
        self.cx.now = now;
        if !self.coordinator.turn.is_open || !self.deferred.is_empty() {
            return None;
        }
        // Those of earlier commands in place must not see the transaction half done.
        if !self.cx.effects.is_empty() {
            self.with_outbox(out, Self::run_effects);
        }
        self.coordinator.begin_in_place(&mut self.cx, call)
    }

    /// Forgets a transaction in place that [has missed a row](Self::has_transaction_missed).
    pub fn give_up_in_place(&mut self) {
        self.coordinator.give_up_in_place();
    }

    /// Whether a transaction in place that has ended needs no more than a write in place does.
    #[must_use]
    pub fn may_commit_in_place(&self) -> bool {
        self.coordinator.may_commit_in_place(&self.cx)
    }

    /// Commits it. Its reply waits like that of [`Self::run_in_place`].
    pub fn commit_in_place(&mut self, call: &Call) -> Option<UnitId> {
        self.coordinator.commit_in_place(&mut self.cx, call)
    }

    /// Makes a call of a transaction in place, which the driver then suspends or finishes.
    pub fn adopt_transaction(&mut self, request: RequestId, call: &Call) -> AtomicCommand {
        self.coordinator.adopt_transaction(&self.cx, request, call)
    }

    /// Returns the number that tells this process from the node's earlier ones.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.cx.config.incarnation
    }

    /// Whether another node is primary, and could run the commands of such a call in place.
    #[must_use]
    pub fn may_bundle(&self, call: &Call) -> bool {
        self.coordinator.primary_for_bundles(&self.cx, call).is_some()
    }

    /// Runs a follower's commands. `run` is given all segments and the index of one. It makes that
    /// one's calls in place, as [`Bundle::SESSION`], and writes their replies.
    pub fn run_bundle(
        &mut self,
        bundle: &Bundle,
        out: &mut Outbox,
        mut run: impl FnMut(&mut Self, &[&[u8]], usize, &mut Vec<u8>),
    ) {
        self.with_outbox(out, |node| {
            let Some(mut answer) = node.coordinator.begin_bundle(&node.cx, bundle) else { return };
            let mut reader = Reader::new(&bundle.bytes);
            let next = || reader.slice("segment", usize::MAX).ok();
            let segments = Vec::from_iter(std::iter::from_fn(next));
            let mut replies = Vec::new();
            for index in 0..segments.len() {
                replies.clear();
                run(node, &segments, index, &mut replies);
                node.coordinator.end_segment(&mut answer, &replies);
            }
            node.coordinator.end_bundle(&node.cx, bundle, answer);
        });
    }

    /// Forgets a session whose client is gone.
    pub fn end_session(&mut self, session: SessionId) {
        self.end_wait(session);
        self.coordinator.sessions.end(session);
    }

    /// Returns what a session has seen, for use at another node or in another session.
    ///
    /// For local shards the token holds the replica's current clock, which covers at least what the
    /// session saw.
    #[must_use]
    pub fn session_token(&self, session: SessionId) -> Token {
        self.session_token_within(session, usize::MAX)
    }

    /// Returns a token whose clocks take at most `size_max` bytes. Local shards that the session
    /// has used are included first, then the most recently used others.
    #[must_use]
    pub fn session_token_within(&self, session: SessionId, size_max: usize) -> Token {
        self.coordinator.sessions.session_token_within(&self.cx, session, size_max)
    }

    /// Merges a token into a session's requirements.
    ///
    /// # Errors
    /// The token is malformed or from another cluster; the session is unchanged.
    pub fn adopt_token(&mut self, session: SessionId, token: &Token) -> Result<(), TokenError> {
        self.coordinator.sessions.adopt_token(&self.cx, session, token)
    }

    /// Returns the datacenters in which a majority of the owners has reported all that a token
    /// names. It asks nobody, so it may be a round of anti-entropy late.
    ///
    /// # Errors
    /// The token is malformed, from another cluster, or does not name all its session's shards.
    pub fn datacenters_with(&self, token: &Token) -> Result<api::Holders, TokenError> {
        datacenters_with(&self.cx, token)
    }

    /// Counts the owners that have a session's writes, on disk if `is_durable`, until `wanted` do.
    /// Returns the id under which [`Outbox::waits`] reports. The driver wakes the node next.
    pub fn begin_wait(&mut self, session: SessionId, wanted: u64, is_durable: bool) -> u64 {
        let Self { coordinator, cx, .. } = self;
        coordinator.waits.begin(cx, &coordinator.sessions, session, wanted, is_durable)
    }

    /// Cancels a session's wait.
    pub fn end_wait(&mut self, session: SessionId) {
        self.coordinator.waits.end(session);
    }

    /// How many elements calls have scanned or written since the node started. A written one counts
    /// ten times, as it is that much more work.
    #[must_use]
    pub const fn elements_count(&self) -> u64 {
        self.cx.counts.elements + 9 * self.cx.counts.written
    }
}
