//! Forwarded calls that wait for a script: the primary sends an empty answer after each slice of
//! it, and the node that asked waits on. When those stop, the call is given up as any other.

use causality::Instant;
use storage::Store;
use wire::Message;

use super::Taken;
use crate::event::Outbox;
use crate::node::Node;

impl Node<dyn Store> {
    /// Tells the nodes whose calls are here that they will be answered.
    pub(crate) fn keep_forwards_waiting(&self, out: &mut Outbox) {
        self.forwards.taken.values().for_each(|taken| self.keep_waiting(taken, out));
    }

    /// Gives a forwarded call its time anew, here and at the node that it came from.
    pub(crate) fn wait_longer(&mut self, now: Instant, request: wire::RequestId, out: &mut Outbox) {
        let Some(mut held) = self.forwards.remove(request) else { return };
        held.asked.deadline = self.deadline(now);
        self.forwards.taken.get(&held.asked.client).inspect(|taken| self.keep_waiting(taken, out));
        self.forwards.insert(request, held);
    }

    fn keep_waiting(&self, Taken { from, request, .. }: &Taken, out: &mut Outbox) {
        self.send(*from, Message::Forwarded { request: *request, bytes: Box::default() }, out);
    }
}
