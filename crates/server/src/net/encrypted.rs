//! The encrypted connections of clients, so that those can be ended whose authority is dropped.
//!
//! A connection is only listed here: serving it costs nothing more, and it leaves by itself.

use std::cell::RefCell;
use std::rc::Weak;
use std::sync::Arc;

use tokio::task::yield_now;

use super::io_threads::PipedSocket;
use super::socket::{Review, Socket};
use crate::clock;
use crate::tls::Authorities;

/// How many certificates are verified between two turns of the node: a few milliseconds of work.
const REVIEWS_COUNT_MAX: usize = 16;

/// The connections of all ports, each with the second in which it was accepted.
#[derive(Debug, Default)]
pub(crate) struct EncryptedClients(RefCell<Vec<(Listed, u64)>>);

/// A socket that may have been closed.
#[derive(Clone, Debug)]
pub(super) enum Listed {
    Direct(Weak<Socket>),
    Piped(PipedSocket),
}

impl EncryptedClients {
    pub(super) fn add(&self, socket: Listed) {
        let mut list = self.0.borrow_mut();
        if list.len() == list.capacity() {
            list.retain(|(socket, _)| socket.is_open());
            // As many again come before the next pass.
            let open_count = list.len();
            list.reserve(open_count);
        }
        list.push((socket, clock::wall().0 / 1000));
    }

    /// Ends the connections whose certificates `authorities` do not admit; returns how many.
    pub(crate) async fn review(&self, authorities: &Arc<Authorities>) -> usize {
        let list = self.0.borrow().clone();
        let mut ended_count = 0;
        for part in list.chunks(REVIEWS_COUNT_MAX) {
            for (socket, accepted_seconds) in part.iter().cloned() {
                let review = Review { authorities: Arc::clone(authorities), accepted_seconds };
                ended_count += usize::from(!socket.pass(review));
            }
            yield_now().await;
        }
        ended_count
    }
}

impl Listed {
    fn is_open(&self) -> bool {
        match self {
            Self::Direct(socket) => socket.strong_count() > 0,
            Self::Piped(socket) => socket.is_open(),
        }
    }

    fn pass(&self, review: Review) -> bool {
        match self {
            Self::Direct(socket) => socket.upgrade().is_none_or(|socket| socket.pass(review)),
            Self::Piped(socket) => socket.pass(review),
        }
    }
}
