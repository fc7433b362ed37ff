//! Forwarded writes whose primary was lost before it answered.
//!
//! ```text
//! wait for a primary -> ask it whether the write was discarded -> yes: send the write again
//!     -> ask the owners for the receipt -> ask the primary whether that is true
//! ```
//!
//! Invariants: such a write is sent again only if the next primary has proved that it never takes
//! effect. It gets the outcome of its receipt only if the next primary began with the write, and
//! enough owners have it. Otherwise its end is unknown.

use std::collections::BTreeMap;

use crate::mutation::Mutation;
use crate::primaries::{ForwardId, Term};
use api::CallError;
use causality::{Instant, NodeId};
use codec::{Coded, coded_enum, coded_struct};
use sorted::VecMap;
use wire::{Message, RequestId};

use super::Forwarder;
use super::receipts::{Basis, Receipt};
use crate::calls::WaitingFor;
use crate::calls::call::{Fence, Forwarded, IncomingCall};
use crate::calls::envelope::{ForwardedAnswer, Role};
use crate::calls::next::Next;
use crate::cluster::homes::Place;
use crate::cluster::levels::Nodes;
use crate::context::Context;
use crate::event::Requester;
use crate::timing::{AFAR_MS, SEARCH_MS, UNANSWERED_MS, VERDICT_MS};

/// The least time for which a receipt is looked for.
const SEARCH_MS_MIN: u64 = 100;

/// How often questions are repeated, and after how long if the last ones have not been answered.
const ASK_EVERY_MS: u64 = 20;
const RESEND_MS: u64 = 150;

/// The questions about writes that ran at a `former` primary, and their answers. Each write is
/// named by the asking node's request.
#[derive(Debug)]
enum Inquiry {
    /// Which receipts does the receiver have? The answer is final if there is a next primary.
    Wanted {
        former: NodeId,
        is_final: bool,
        requests: Vec<u64>,
    },
    Found {
        requests: Vec<u64>,
        is_final: bool,
        receipts: Vec<(u64, Receipt)>,
    },
    /// Has the receiver, as primary, inherited these writes? It answers those that it can tell.
    Inherited {
        former: NodeId,
        writes: Vec<(u64, Basis)>,
    },
    Verdicts {
        verdicts: Vec<(u64, bool)>,
    },
    /// Can the receiver, as primary, prove that these writes never take effect?
    Discarded {
        former: NodeId,
        writes: Vec<FencedWrite>,
    },
    Proofs {
        proofs: Vec<(u64, bool)>,
    },
}
coded_enum!(Inquiry {
    0 => Wanted { former, is_final, requests },
    1 => Found { requests, is_final, receipts },
    2 => Inherited { former, writes },
    3 => Verdicts { verdicts },
    4 => Discarded { former, writes },
    5 => Proofs { proofs },
});

#[derive(Debug)]
struct FencedWrite {
    request: u64,
    shard: u16,
    fence: Fence,
}
coded_struct!(FencedWrite { request, shard, fence });

/// The writes in doubt, by request.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    open: BTreeMap<u64, Doubt>,
    next_ask: Instant,
    /// When each peer was asked that has not answered since.
    unanswered: VecMap<NodeId, Instant>,
}

#[derive(Debug)]
struct Doubt {
    shard: u16,
    role: Role,
    /// Set until a primary has failed to prove that the write never takes effect.
    fence: Option<Fence>,
    /// That of its caller.
    deadline: Instant,
    /// The nodes that it was sent to.
    tried: Vec<NodeId>,
    former: NodeId,
    /// When that node was last heard.
    lost_at: Instant,
    receipt: Option<Receipt>,
    /// The owners that have no receipt.
    without: Nodes,
}

impl Doubts {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        (!self.open.is_empty()).then_some(self.next_ask)
    }
}

impl Doubt {
    /// Its call, which is no longer at any node.
    fn as_forwarded(&self, incoming: IncomingCall) -> Forwarded {
        Forwarded {
            size: incoming.size.unwrap_or_default(),
            incoming,
            role: self.role,
            fence: None,
            attempts: Vec::new(),
            hedge_at: None,
            tried: self.tried.clone(),
        }
    }

    /// The datacenter in which the write was to run, if that is another.
    fn home<'a>(&self, cx: &'a Context) -> Option<&'a str> {
        cx.datacenter_of(self.former).filter(|_| matches!(self.role, Role::Home(_)))
    }

    /// The other owners that can be asked.
    fn witnesses(&self, cx: &Context) -> Nodes {
        let owners = cx.topology.owners(self.shard);
        let home = self.home(cx);
        let near = owners.iter().filter(|owner| match home {
            Some(_) => cx.datacenter_of(owner.node) == home,
            None => owner.is_local,
        });
        let near = near.map(|owner| owner.node);
        near.filter(|node| *node != self.former && cx.is_reachable(*node)).collect()
    }
}

impl Forwarder<'_> {
    /// Takes a call that may have run at a node which will not tell. Only primaries leave receipts.
    pub(super) fn doubt(
        &mut self,
        cx: &mut Context,
        (former, request): (NodeId, RequestId),
        forwarded: Box<Forwarded>,
    ) {
        let (requester, operation) =
            (forwarded.incoming.requester, &forwarded.incoming.call.operation);
        let is_afar = matches!(forwarded.role, Role::Home(_));
        let has_receipt = (is_afar || matches!(forwarded.role, Role::Primary(_)))
            && operation.is_write()
            && !matches!(cx.place_of(&forwarded.incoming.call), Place::Agreed(..));
        if !has_receipt || matches!(requester, Requester::Mover(_)) {
            return self.give_up(cx, request, &forwarded);
        }
        let lost_at = cx.heard_at(former);
        let deadline = lost_at
            .plus(SEARCH_MS + if is_afar { AFAR_MS } else { 0 })
            .max(cx.now.plus(SEARCH_MS_MIN));
        let doubt = Doubt {
            shard: forwarded.incoming.shard,
            role: forwarded.role,
            fence: forwarded.fence,
            deadline: forwarded.incoming.deadline,
            tried: forwarded.tried.clone(),
            former,
            lost_at,
            receipt: None,
            without: Nodes::new(),
        };
        if is_afar && doubt.witnesses(cx).is_empty() {
            return self.give_up(cx, request, &forwarded);
        }
        if is_afar {
            self.forwards.keep_peer_waiting(cx, requester);
        }
        let incoming = IncomingCall { deadline, size: Some(forwarded.size), ..forwarded.incoming };
        self.calls.queue_as(request, incoming, WaitingFor::Receipt);
        self.forwards.doubts.open.insert(request.0, doubt);
    }

    /// Asks the next question about each write in doubt, and gives up those that have none left.
    pub(crate) fn inquire(&mut self, cx: &mut Context) {
        if self.forwards.doubts.next_deadline().is_none_or(|due| cx.now < due) {
            return;
        }
        self.forwards.doubts.next_ask = cx.now.plus(ASK_EVERY_MS);
        let (mut wanted, mut writes) = (BTreeMap::new(), BTreeMap::new());
        let mut fenced = BTreeMap::new();
        let mut unknown = Vec::new();
        for (request, doubt) in &self.forwards.doubts.open {
            let shard = doubt.shard;
            let primary = match doubt.home(cx) {
                Some(home) => self.homing.primary_at(cx, home, shard),
                None => self.primaries.primary_of(cx.now, shard),
            };
            let primary = primary.filter(|node| cx.is_reachable(*node));
            if let Some((primary, fence)) = primary.zip(doubt.fence) {
                let writes = fenced.entry((primary, doubt.former)).or_insert_with(Vec::new);
                writes.push(FencedWrite { request: *request, shard, fence });
                continue;
            }
            let mut asked = doubt.witnesses(cx);
            match (primary, &doubt.receipt) {
                (None, Some(_)) if cx.now < doubt.lost_at.plus(UNANSWERED_MS) => {}
                (_, Some(receipt)) => {
                    for node in primary.map_or(asked, |node| [node].into_iter().collect()) {
                        let writes = writes.entry((node, doubt.former)).or_insert_with(Vec::new);
                        writes.push((*request, receipt.basis.clone()));
                    }
                }
                (_, None) => {
                    asked.retain(|node| !doubt.without.contains(node));
                    unknown.extend((asked.is_empty() && primary.is_some()).then_some(*request));
                    for owner in asked {
                        let question = (owner, doubt.former, primary.is_some());
                        wanted.entry(question).or_insert_with(Vec::new).push(*request);
                    }
                }
            }
        }
        unknown.into_iter().for_each(|request| self.end_doubt(cx, request, None));
        let mut questions = Vec::new();
        for ((to, former, is_final), requests) in wanted {
            questions.push((to, Inquiry::Wanted { former, is_final, requests }));
        }
        for ((to, former), writes) in fenced {
            questions.push((to, Inquiry::Discarded { former, writes }));
        }
        for ((to, former), writes) in writes {
            questions.push((to, Inquiry::Inherited { former, writes }));
        }
        self.ask(cx, questions);
    }

    /// Sends questions, except to the peers that have yet to answer the last ones.
    fn ask(&mut self, cx: &mut Context, mut questions: Vec<(NodeId, Inquiry)>) {
        let unanswered = &mut self.forwards.doubts.unanswered;
        unanswered.retain(|_, asked_at| cx.now < asked_at.plus(RESEND_MS));
        questions.retain(|(to, _)| !unanswered.contains_key(to));
        for (to, question) in questions {
            self.forwards.doubts.unanswered.insert(to, cx.now);
            self.send_inquiry(cx, to, question);
        }
    }

    /// Handles a peer's question or answer. Malformed ones are dropped: questions are repeated.
    pub(crate) fn on_inquiry(&mut self, cx: &mut Context, from: NodeId, bytes: &[u8]) {
        if let Ok(inquiry) = Inquiry::from_bytes(bytes) {
            self.handle_inquiry(cx, from, inquiry);
        }
    }

    fn send_inquiry(&mut self, cx: &mut Context, to: NodeId, inquiry: Inquiry) {
        if to == cx.config.me {
            self.handle_inquiry(cx, to, inquiry);
        } else {
            cx.send(to, Message::Inquiry(inquiry.to_bytes().into()));
        }
    }

    fn handle_inquiry(&mut self, cx: &mut Context, from: NodeId, inquiry: Inquiry) {
        if let Inquiry::Found { .. } | Inquiry::Verdicts { .. } | Inquiry::Proofs { .. } = inquiry {
            self.forwards.doubts.unanswered.remove(&from);
        }
        match inquiry {
            Inquiry::Wanted { former, is_final, requests } => {
                let receipts = self.forwards.receipts.find((former, from), &requests);
                self.send_inquiry(cx, from, Inquiry::Found { requests, is_final, receipts });
            }
            Inquiry::Found { requests, is_final, receipts } => {
                let mut receipts = BTreeMap::from_iter(receipts);
                for request in requests {
                    let Some(doubt) = self.forwards.doubts.open.get_mut(&request) else { continue };
                    match receipts.remove(&request) {
                        _ if doubt.receipt.is_some() => {}
                        // Until there is a next primary, receipts may still be on their way.
                        None if !is_final || doubt.without.contains(&from) => {}
                        None => doubt.without.push(from),
                        found => {
                            doubt.receipt = found;
                            let deadline = cx.now.plus(VERDICT_MS);
                            self.calls.update(RequestId(request), |it| it.deadline = deadline);
                        }
                    }
                }
            }
            Inquiry::Inherited { former, writes } => {
                let verdict = |(request, basis)| Some((request, self.verdict(cx, former, &basis)?));
                let verdicts = writes.into_iter().filter_map(verdict).collect();
                self.send_inquiry(cx, from, Inquiry::Verdicts { verdicts });
            }
            Inquiry::Verdicts { verdicts } => {
                for (request, is_inherited) in verdicts {
                    self.end_doubt(cx, request, is_inherited.then_some(from));
                }
            }
            Inquiry::Discarded { former, writes } => {
                let prove =
                    |it: &FencedWrite| Some((it.request, self.prove(cx, former, from, it)?));
                let proofs = writes.iter().filter_map(prove).collect();
                self.send_inquiry(cx, from, Inquiry::Proofs { proofs });
            }
            Inquiry::Proofs { proofs } => {
                for (request, is_discarded) in proofs {
                    if is_discarded {
                        self.resend(cx, RequestId(request));
                    } else if let Some(doubt) = self.forwards.doubts.open.get_mut(&request) {
                        doubt.fence = None;
                        self.forwards.doubts.next_ask = cx.now;
                    }
                }
            }
        }
    }

    /// Whether a write never takes effect; `None` if this node is not primary yet.
    fn prove(
        &self,
        cx: &Context,
        former: NodeId,
        sender: NodeId,
        write: &FencedWrite,
    ) -> Option<bool> {
        let Fence { term, view, incarnation } = write.fence;
        let term = Term { count: term, node: former };
        let id = ForwardId { incarnation, request: write.request };
        let is_discarded = self.primaries.has_discarded(write.shard, term, sender, id)?;
        Some(is_discarded && view == cx.view_hash() || cx.is_mutated(Mutation::DoubtTakenForProof))
    }

    fn resend(&mut self, cx: &mut Context, request: RequestId) {
        let Some(doubt) = self.forwards.doubts.open.remove(&request.0) else { return };
        marks::hit!(discarded_write_sent_again);
        let incoming = self.calls.take(request).expect("a write in doubt is queued");
        // A peer that has sent it here stops waiting on time, and it must not run after that.
        let is_for_peer = matches!(incoming.requester, Requester::Peer(_));
        let deadline = if is_for_peer { doubt.deadline } else { cx.deadline() };
        let incoming = IncomingCall { deadline, ..incoming };
        self.send_again(cx, Box::new(doubt.as_forwarded(incoming)), CallError::NoPrimary);
    }

    /// Whether a receipt is true; `None` if this node cannot tell yet.
    fn verdict(&self, cx: &Context, former: NodeId, basis: &Basis) -> Option<bool> {
        for ((shard, clock), term) in basis.written.iter().zip(&basis.terms) {
            // Only the link to the asking node has failed, and no other primary is coming.
            if self.primaries.still_follows(cx, *shard, former) {
                return Some(false);
            }
            if !self.primaries.has_inherited(cx, *shard, (former, *term), clock)? {
                marks::hit!(receipt_disproved);
                return Some(false);
            }
        }
        let is_met = |(shard, _): &(u16, _)| self.primaries.is_passed_on(cx, *shard, basis.level);
        basis.written.iter().all(is_met).then_some(true)
    }

    /// Answers a write from its receipt, if a primary has found that true.
    fn end_doubt(&mut self, cx: &mut Context, request: u64, heir: Option<NodeId>) {
        if self.forwards.doubts.open.contains_key(&request)
            && let Some(incoming) = self.calls.take(RequestId(request))
        {
            self.resolve_doubt(cx, RequestId(request), incoming, heir);
        }
    }

    /// The same for a call that has left the table. Without an heir its end stays unknown.
    pub(crate) fn resolve_doubt(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        incoming: IncomingCall,
        heir: Option<NodeId>,
    ) {
        let doubt = self.forwards.doubts.open.remove(&request.0).expect("it waits for its receipt");
        let mut forwarded = doubt.as_forwarded(incoming);
        let Doubt { role, receipt, .. } = doubt;
        let Some((Receipt { basis: Basis { written, .. }, outcome }, heir)) = receipt.zip(heir)
        else {
            return self.give_up(cx, request, &forwarded);
        };
        let mut answer = ForwardedAnswer {
            outcome,
            seen: None,
            written,
            read: Vec::new(),
            is_sloppy: false,
            causes: Vec::new(),
        };
        if !matches!(role, Role::Home(_)) {
            return cx.then(Next::Answer { incoming: forwarded.incoming, from: None, answer });
        }
        // Like any answer of a home, it waits until this datacenter has the write.
        for (shard, clock) in &answer.written {
            let lasts = clock.lasts().map(|dot| (*shard, dot));
            answer.causes.extend(lasts);
        }
        forwarded.attempts.push((heir, cx.steady_time()));
        self.calls.insert_forwarded(request, Box::new(forwarded));
        self.wait_longer(cx, request);
        cx.then(Next::AwaitCauses { from: heir, request, answer, size: 0 });
    }
}
