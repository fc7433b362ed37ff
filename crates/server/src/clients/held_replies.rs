//! Point commands are carried out as they are parsed, between two turns. Their replies go into the
//! output buffers of their clients at once, and are held there until the turn has written the data
//! they depend on.
//!
//! While no write is waiting for the disk, reads depend on nothing. Then a single reply is sent at
//! once, and several are held all the same: sent in one go with those of other clients, they cost
//! the system less, and the client too.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tokio::sync::Notify;

use super::connection::Client;

/// Replies that may be held for one turn; what comes then waits for the turn as all calls do.
const REPLIES_COUNT_MAX: usize = 4096;

/// The clients whose output buffers hold replies of one turn.
#[derive(Debug, Default)]
pub(crate) struct Served {
    pub(super) turn: u64,
    pub(super) clients: Vec<Rc<Client>>,
    replies_count: usize,
}

impl Served {
    pub(crate) const fn replies_count(&self) -> usize {
        self.replies_count
    }
}

/// What was answered since the last turn.
#[derive(Debug, Default)]
pub(crate) struct HeldReplies {
    served: RefCell<Served>,
    /// Everything that the node knows is as durable as it has to be.
    is_flushed: Cell<bool>,
    is_open: Cell<bool>,
    used: Notify,
}

impl HeldReplies {
    /// Whether commands may be carried out before the next turn.
    pub(super) fn is_open(&self) -> bool {
        self.is_open.get() && self.served.borrow().replies_count < REPLIES_COUNT_MAX
    }

    /// Notes that the node was given something to write.
    pub(super) fn note_written(&self) {
        self.is_flushed.set(false);
    }

    /// Notes that a client is about to be answered, and whether it has sent more. `hold` holds what
    /// it is sent from now on until the end of a turn, and says whether that is new.
    pub(super) fn serve(
        &self,
        client: &Rc<Client>,
        has_more: bool,
        hold: impl FnOnce(u64) -> bool,
    ) {
        if self.is_flushed.get() && !has_more {
            return;
        }
        let mut served = self.served.borrow_mut();
        if hold(served.turn) {
            served.clients.push(Rc::clone(client));
        }
        if served.replies_count == 0 {
            self.used.notify_one();
        }
        served.replies_count += 1;
    }

    /// Waits until something is held.
    pub(crate) async fn used(&self) {
        while self.served.borrow().replies_count == 0 {
            self.used.notified().await;
        }
    }

    /// Returns the clients with held replies; later replies belong to the next turn.
    pub(crate) fn begin_turn(&self) -> Served {
        let next = Served { turn: self.served.borrow().turn + 1, ..Served::default() };
        self.served.replace(next)
    }

    /// Says whether anything waits for the disk after a turn, and whether more may be begun.
    pub(crate) fn end_turn(&self, is_flushed: bool, may_take: bool) {
        self.is_flushed.set(is_flushed);
        self.is_open.set(may_take);
    }
}
