//! Calls that the driver makes for itself or for HTTP, each waiting for its own outcome.
//!
//! Invariant: every open call is in one table, from the moment it is in the inbox until its
//! outcome.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use api::{Call, Outcome};
use node::{Event, RequestId};
use tokio::sync::oneshot;

use crate::turns::inbox::Inbox;

/// Set in the request ids of these calls, and clear in those of Redis clients. The top bit is
/// reserved for the node.
const ID_BIT: u64 = 1 << 62;

/// The outcome of a call.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) request: RequestId,
    pub(crate) outcome: Outcome,
    /// Fallback nodes took part.
    pub(crate) is_sloppy: bool,
}

/// The callers waiting for outcomes.
pub(crate) struct Caller {
    inbox: Rc<Inbox>,
    asked: RefCell<BTreeMap<RequestId, oneshot::Sender<Answered>>>,
    last_id: Cell<u64>,
}

impl Caller {
    pub(crate) fn new(inbox: Rc<Inbox>) -> Self {
        Self { inbox, asked: RefCell::default(), last_id: Cell::new(ID_BIT) }
    }

    /// A number unique on this node, for a request or a session.
    pub(crate) fn new_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + 1);
        self.last_id.get()
    }

    /// Makes a call and waits for its outcome; `None` if the node has stopped.
    pub(crate) async fn call(&self, call: Call) -> Option<Answered> {
        self.inbox.room().await;
        let request = RequestId(self.new_id());
        let (sender, outcome) = oneshot::channel();
        self.asked.borrow_mut().insert(request, sender);
        self.inbox.push(Event::Called { request, call });
        outcome.await.ok()
    }

    /// Delivers the outcome of a call that was made here; returns any other outcome.
    pub(crate) fn take(&self, answered: Answered) -> Option<Answered> {
        if answered.request.0 & ID_BIT == 0 {
            return Some(answered);
        }
        if let Some(waiting) = self.asked.borrow_mut().remove(&answered.request) {
            // The caller may be gone.
            let _ = waiting.send(answered);
        }
        None
    }
}
