//! Hands the output of turns, and what the hub has queued, to the clients and peers that it is for.

use std::collections::BTreeMap;
use std::rc::Rc;

use causality::NodeId;
use node::{Confirmation, Reply};
use redis::{ClientAction, ClientId, ClusterView, Liveness, Work};
use wire::ClientMessage;

use super::Clients;
use super::client::Client;
use super::held_replies::Served;
use super::open_calls::OpenCall;

/// The work of writing replies after a flush, which may cover the calls of several turns.
const ANSWERS_WORK: u64 = 10 * Work::PHASE;

impl Clients {
    /// Sends the held replies and the outcomes of flushed turns, with one write per connection.
    pub(crate) fn answer(
        &self,
        served: impl IntoIterator<Item = Served>,
        confirmations: &[Confirmation],
        outcomes: impl IntoIterator<Item = Reply>,
    ) {
        let mut touched = Vec::new();
        // An invalidation must find the write that has caused it still open.
        self.deliver();
        let now = self.shared.platform.steady();
        let slice = self.slice_at(ANSWERS_WORK, now);
        for Served { turn, clients, .. } in served {
            clients.iter().for_each(|client| client.release(turn));
            touched.extend(clients);
        }
        for confirmation in confirmations {
            for client in self.held_replies.end_unit(confirmation.unit) {
                if let Some((ticket, calls)) = client.confirm(confirmation, now, slice) {
                    self.ask(&client, ticket, calls, now);
                }
                client.track_blocking(self);
                touched.push(client);
            }
        }
        for Reply { request, outcome, is_sloppy } in outcomes {
            let open_call = self.open_calls.borrow_mut().take(request);
            if let Some(OpenCall { client, ticket, call, work }) = open_call {
                if is_sloppy {
                    client.note_sloppy();
                }
                if let Some((ticket, calls)) = client.answer(ticket, call, outcome, (work, slice)) {
                    self.ask(&client, ticket, calls, self.shared.platform.steady());
                }
                client.track_blocking(self);
                // Outcomes for the same client are usually consecutive.
                if touched.last().is_none_or(|last| last.id != client.id) {
                    touched.push(client);
                }
            }
        }
        self.deliver();
        touched.sort_unstable_by_key(|client| client.id);
        touched.dedup_by_key(|client| client.id);
        for client in &touched {
            client.flush();
        }
    }

    /// Runs the actions queued in the hub, and flushes the affected clients.
    pub(crate) fn deliver(&self) {
        let mut touched: BTreeMap<ClientId, Rc<Client>> = BTreeMap::new();
        loop {
            let actions = self.hub.take_actions();
            if actions.is_empty() {
                break;
            }
            for action in actions {
                let client = self.run(action);
                touched.extend(client.map(|client| (client.id, client)));
            }
        }
        for client in touched.values() {
            client.flush();
        }
        self.share_changed_subscribers();
        if self.hub.has_undelivered() {
            self.shared.inbox.arrived.notify();
        }
    }

    /// Runs an action; returns the client that it touched.
    fn run(&self, action: ClientAction) -> Option<Rc<Client>> {
        let client = |id: ClientId| self.connected.borrow().get(&id).map(Rc::clone);
        match action {
            ClientAction::Push(id, push) => {
                let client = client(id)?;
                client.push(&push);
                Some(client)
            }
            ClientAction::Retry(id) => {
                let client = client(id)?;
                if let Some((ticket, calls)) = client.retry(self) {
                    self.ask(&client, ticket, calls, self.shared.platform.steady());
                }
                None
            }
            ClientAction::Recheck(id) => {
                client(id)?.recheck_soon(self.shared.platform.steady());
                None
            }
            ClientAction::Unblock(id, how) => {
                let client = client(id)?;
                client.unblock(how);
                client.track_blocking(self);
                Some(client)
            }
            ClientAction::Close(id) => {
                client(id)?.kill();
                None
            }
            ClientAction::Resume => {
                self.connected.borrow().values().for_each(|client| client.resume());
                None
            }
            ClientAction::Stop => {
                self.stop.notify();
                None
            }
            ClientAction::FollowChanges => {
                self.subscribe();
                None
            }
            ClientAction::Feed(key) => {
                self.hub.feed(self.view().me, &key, self.shared.platform.now());
                None
            }
            ClientAction::RetryAt(node, key) => {
                self.send_to_peers(Some(node), &ClientMessage::Ready(key));
                None
            }
            ClientAction::Publish(message) => {
                self.send_to_peers(None, &ClientMessage::Published(message.publication.clone()));
                None
            }
        }
    }

    /// Handles a message from another node. [`Self::deliver`] follows.
    pub(crate) fn on_peer_message(&self, from: NodeId, message: ClientMessage) {
        match message {
            ClientMessage::Published(publication) => self.hub.deliver_locally(publication),
            ClientMessage::Blocked { keys, lease } => {
                self.hub.add_remote_waiters(from, &keys, self.shared.platform.now().plus(lease.0));
            }
            ClientMessage::Ready(ready) => self.on_ready(from, &ready),
            ClientMessage::Busy(script, took) => {
                self.hub.set_busy((took.0 > 0).then_some(script), took, self.shared.platform.now());
            }
            ClientMessage::Changed { number, read, changes } => {
                self.on_changes(from, number, read, &changes);
            }
            ClientMessage::Used(reports) => {
                self.shared.node.borrow_mut().merge_use_reports(&reports);
            }
            ClientMessage::Subscribers { number, previous, counts } => {
                let has_gap = !self.hub.copy_subscribers(from, previous, number, counts);
                self.send_to_peers(
                    Some(from),
                    &ClientMessage::SubscribersTaken { number, has_gap },
                );
            }
            ClientMessage::SubscribersTaken { number, has_gap } => {
                self.on_subscribers_taken(from, number, has_gap);
            }
            // The turn has taken these, in their order with other events.
            ClientMessage::Subscribed { .. } | ClientMessage::Stopping => {}
        }
    }

    /// Replaces the cluster view that clients see.
    pub(crate) fn set_view(&self, view: ClusterView) {
        let is_up = |id| view.node(id).is_some_and(|it| it.liveness == Liveness::Up);
        self.hub.keep_waiters_of(is_up);
        // Wake-ups may have been lost, and a new primary must learn who waits.
        self.hub.recheck_all();
        self.hub.follow_primary(&view);
        *self.view.borrow_mut() = Rc::new(view);
        self.maintain_subscribers(self.shared.platform.now());
        if self.hub.is_tracking() {
            self.subscribe();
            self.hub.invalidate_all();
        }
    }
}
