//! What a reader of the feed may see. The archiver knows no users: it shows the reader's
//! credentials to a node, which answers with that user's rights.

use std::sync::{Mutex, PoisonError};

use archive::Change;
use http::documents::changes::FeedAccess;
use http::documents::values::Bytes;
use http::{ChangesQuery, Problem, Response};

use crate::address::Endpoint;
use crate::http_client;

/// The nodes that are asked.
#[derive(Debug, Default)]
pub(super) struct Authority {
    /// Their ports for Redis clients.
    pub(super) members: Mutex<Vec<Endpoint>>,
    /// The HTTP port of the last that has answered.
    known: Mutex<Option<Endpoint>>,
    /// The archiver has a certificate, by which a node would take a reader without credentials
    /// for the archiver.
    pub(super) needs_credentials: bool,
}

/// A user's rights in one keyspace.
pub(super) struct Rights {
    types: Vec<String>,
    patterns: Vec<Vec<u8>>,
}

impl Authority {
    pub(super) fn new(needs_credentials: bool) -> Self {
        Self { needs_credentials, ..Self::default() }
    }

    /// Returns a reader's rights, or the response that refuses it.
    pub(super) fn ask(
        &self,
        query: &ChangesQuery,
        authorization: Option<&str>,
    ) -> Result<Rights, Response> {
        if self.needs_credentials && authorization.is_none() {
            return Err(Problem::unauthorized("send a user and a password").response());
        }
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let members = self.members.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut why = String::new();
        let others = members.iter().filter_map(|member| {
            http_client::http_of(member).inspect_err(|error| why = format!(": {error:#}")).ok()
        });
        let target = ChangesQuery { pattern: None, from: None, ..*query }.target();
        for node in known.into_iter().chain(others) {
            let answer =
                match http_client::exchange(&node, ureq::http::Method::GET, &target, authorization)
                {
                    Ok((307, body)) if let Ok(access) = serde_json::from_slice(&body) => {
                        Ok(Rights::of(access))
                    }
                    Ok((401, _)) => {
                        Err(Problem::unauthorized("the credentials are missing or wrong")
                            .response())
                    }
                    Ok((403, body)) => Err(Response::new(403, "application/problem+json", body)),
                    _ => continue,
                };
            *self.known.lock().unwrap_or_else(PoisonError::into_inner) = Some(node);
            return answer;
        }
        Err(Problem::not_ready(&format!("no node tells the archiver what this user may read{why}"))
            .response())
    }
}

impl Rights {
    fn of(FeedAccess { types, keys }: FeedAccess) -> Self {
        let bytes = |pattern| match pattern {
            Bytes::Text(text) => text.into_bytes(),
            Bytes::Binary { base64 } => base64,
        };
        Self { types, patterns: keys.into_iter().map(bytes).collect() }
    }

    pub(super) fn admits(&self, change: &Change) -> bool {
        self.types.contains(&change.kind)
            && self.patterns.iter().any(|pattern| redis::matches_exactly(pattern, &change.key))
    }
}
