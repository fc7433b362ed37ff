//! Calls that the driver makes for itself or for HTTP clients. Each caller awaits its outcome.
//!
//! Invariant: a call is in the table from entering the inbox until its outcome arrives.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use api::{Call, UserTag};
use node::{Event, Reply, RequestId};

use crate::signal::Signal;
use crate::turns::inbox::Inbox;

/// Set in the request ids of these calls, and clear in those of Redis clients.
const ID_BIT: u64 = 1 << (RequestId::NUMBER_BITS - 1);

/// The place for one outcome.
#[derive(Default)]
struct Awaited {
    reply: Cell<Option<Reply>>,
    arrived: Signal,
}

/// The callers waiting for outcomes.
pub(crate) struct Caller {
    inbox: Rc<Inbox>,
    asked: RefCell<BTreeMap<RequestId, Rc<Awaited>>>,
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

    /// Makes a call and waits for its outcome.
    pub(crate) async fn call(&self, user: UserTag, call: Call) -> Reply {
        self.inbox.room().await;
        self.begin(user, call).await
    }

    /// Makes a call at once, even if the inbox is full.
    pub(crate) fn begin(&self, user: UserTag, call: Call) -> impl Future<Output = Reply> + use<> {
        let request = RequestId::new(user, self.new_id());
        let awaited = Rc::<Awaited>::default();
        self.asked.borrow_mut().insert(request, Rc::clone(&awaited));
        self.inbox.push(Event::Called { request, call });
        async move {
            awaited.arrived.notified().await;
            awaited.reply.take().expect("the signal follows the reply")
        }
    }

    /// Delivers the reply to a call that was made here. Hands back any other reply.
    pub(crate) fn take(&self, reply: Reply) -> Option<Reply> {
        if reply.request.0 & ID_BIT == 0 {
            return Some(reply);
        }
        if let Some(waiting) = self.asked.borrow_mut().remove(&reply.request) {
            waiting.reply.set(Some(reply));
            waiting.arrived.notify();
        }
        None
    }
}
