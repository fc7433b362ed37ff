//! Client sessions: a client saves its token after every reply, and passes it to the next node that
//! it uses. After data loss on a disk, a session may be impossible to serve, so all clients start
//! new ones.

use std::collections::BTreeMap;

use api::{SessionId, Token};

use crate::world::World;

/// The open sessions, by client.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    open: BTreeMap<u32, Session>,
    /// How often all sessions were reset.
    generation: u64,
}

#[derive(Debug)]
struct Session {
    token: Token,
    /// The process that knows the session: the node, and which of its processes.
    known_at: (usize, u64),
}

impl World<'_> {
    /// Opens the session of a client at a node, if the client has one.
    pub(crate) fn session_at(&mut self, client: u32, at: usize) -> Option<SessionId> {
        if client >= self.setup.sessions {
            return None;
        }
        let id = self.sessions.id(client);
        let here = (at, self.machines[at].opened());
        let held = self.sessions.open.get_mut(&client);
        if let Some(session) = held.filter(|session| session.known_at != here)
            && let Some(process) = self.machines[at].awake(self.now)
        {
            let mut process = process.host.node_mut();
            session.known_at = here;
            process.end_session(id);
            let adopted = process.adopt_token(id, &session.token);
            adopted.expect("the token belongs to this cluster");
        }
        Some(id)
    }

    /// Saves a client's session token after a reply.
    pub(crate) fn keep_session(&mut self, client: u32, at: usize) {
        if client >= self.setup.sessions {
            return;
        }
        let known_at = (at, self.machines[at].opened());
        let Some(process) = self.machines[at].node() else { return };
        let token = process.session_token(self.sessions.id(client));
        self.sessions.open.insert(client, Session { token, known_at });
    }
}

impl Sessions {
    pub(crate) fn id(&self, client: u32) -> SessionId {
        SessionId(self.generation << 32 | u64::from(client))
    }

    /// Gives every client a new session.
    pub(crate) fn reset_all(&mut self) {
        self.generation += 1;
        self.open.clear();
    }
}
