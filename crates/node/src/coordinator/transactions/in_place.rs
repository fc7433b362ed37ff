//! A local client's transaction begins in place if it need not wait for anything, and usually ends
//! there. One that pauses, or whose writes cannot join the turn, is *adopted*: it gets the request
//! and the place in its pipeline that it would have had as a call.
//!
//! Invariant: the node handles no event between its beginning and its commit or adoption.

use api::{Call, Operation};

use super::attempts::Attempt;
use crate::calls::admission::{Target, admit};
use crate::cluster::homes::Place;
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::coordinator::Coordinator;
use crate::coordinator::pipelines::{Access, Sender};
use crate::coordinator::turn::{consistency_of, is_local_transaction};
use crate::coordinator::writes::are_shards_united;
use crate::event::{AtomicCommand, ReplyTo, RequestId, Requester, UnitId};
use crate::fallbacks::ReplicaKind;
use crate::primaries::route::Route;

impl Coordinator {
    /// Admits a transaction, and returns its command. A refusal is left to the call.
    pub(crate) fn begin_in_place<'a>(
        &mut self,
        cx: &mut Context,
        call: &'a Call,
    ) -> Option<&'a [u8]> {
        let Operation::Atomic { command, spans_all, .. } = &call.operation else { return None };
        let session = call.session.filter(|_| !call.key.is_empty())?;
        let shard = cx.topology.shard_of(&call.key);
        let has_all_shards =
            || are_shards_united(cx) && cx.serves_all() && self.sessions.needs_nothing(session);
        if !self.is_routed_here(cx, shard, call)
            || !self.transactions.admitted.is_empty()
            || self.is_full(cx)
            || self.pipelines.is_open(Sender::Session(session))
            || *spans_all && !has_all_shards()
            || !self.has_all(cx, shard, session)
            || admit(cx, call, Target::Owned(shard)).is_err()
            || self.disk_reads.begin(cx, shard, call).is_some()
        {
            return None;
        }
        self.add_admitted(cx, (shard, ReplicaKind::Owned), call, RunAs::Primary, None);
        self.transactions.admitted[0].attempt =
            cx.store.has_any_rows_on_disk().then(Attempt::default);
        Some(command)
    }

    /// Whether this node runs the call as primary, and asks nobody first.
    fn is_routed_here(&self, cx: &Context, shard: u16, call: &Call) -> bool {
        self.may_join(cx, shard, consistency_of(call))
            && is_local_transaction(cx, call)
            && matches!(cx.place_of(call), Place::Anywhere | Place::Here)
            && self.primaries.route_to_primary(cx, shard, call) == Route::Here
    }

    /// Forgets a transaction in place that has missed a row.
    pub(crate) fn give_up_in_place(&mut self) {
        let running = self.transactions.admitted.pop_front();
        assert!(running.is_some_and(|it| it.written.is_empty()), "a write ends the attempt");
    }

    pub(crate) fn may_commit_in_place(&self, cx: &Context) -> bool {
        let running = &self.transactions.admitted[0];
        // Without a unit to wait for, the client's next `PUBLISH` would overtake its messages.
        cx.writes_alone(running.at.0) && running.aborted.is_none() && running.published.is_empty()
            || self.may_commit_in_turn(cx)
    }

    /// Returns the unit that the reply must wait for.
    pub(crate) fn commit_in_place(&mut self, cx: &mut Context, call: &Call) -> Option<UnitId> {
        let ended = self.take_running(cx, call.session);
        self.finish_in_place(cx, ended.into_ran())
    }

    #[cold]
    pub(crate) fn adopt_transaction(
        &mut self,
        cx: &Context,
        request: RequestId,
        call: &Call,
    ) -> AtomicCommand {
        self.calls.note_begun(request);
        let requester = Requester::Client(request);
        if let Some(session) = call.session {
            let position = self.pipelines.next_position(Sender::Session(session));
            self.pipelines.begin(requester, position, Access::ALONE, call.operation.is_write());
        }
        let running = &mut self.transactions.admitted[0];
        running.attempt = None;
        let run_as = RunAs::Primary;
        AtomicCommand {
            id: running.id,
            command: Vec::new(),
            confined_to: None,
            is_from_afar: false,
            is_killed: false,
            session: call.session,
            reply_to: ReplyTo { requester, deadline: cx.deadline(), is_sloppy: false, run_as },
        }
    }
}
