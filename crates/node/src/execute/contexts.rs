//! Client contexts: the versions of a key that a client has read.
//!
//! A context names exact dots and is bound to its cluster, shard and key, because one that named
//! future dots would supersede writes before they are made.

use api::{CallError, SealedContext};
use causality::{Context, ContextScope};
use cells::KeyAddress;
use cells::types::counter::Observed;
use cells::types::string::Seen;
use cells::types::text::Revision;

use crate::config::Config;

/// Seals and opens the contexts of one key. Most calls have none, so the key is hashed only then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contexts<'a> {
    pub(crate) config: &'a Config,
    pub(crate) shard: u16,
    pub(crate) key: KeyAddress<'a>,
}

impl Contexts<'_> {
    /// Builds the context for the versions and increments that a client reads.
    pub(crate) fn seal(self, Seen { dots, added, patches }: &Seen) -> SealedContext {
        let context = Context {
            additions: added.encode(),
            patches: patches.clone(),
            ..Context::new(dots.iter().copied())
        };
        SealedContext(context.seal(&self.config.secret, self.scope()))
    }

    /// Returns the versions that a client has read.
    ///
    /// # Errors
    /// `BadContext` if the context is malformed, or was issued for another key or cluster.
    pub(crate) fn open(self, sealed: &SealedContext) -> Result<Seen, CallError> {
        let open = |secret| Context::open(&sealed.0, secret, self.scope()).ok();
        let context = self.config.accepted_secrets().find_map(open);
        let Context { dots, additions, patches } = context.ok_or(CallError::BadContext)?;
        let added = Observed::decode(&additions).map_err(|_| CallError::BadContext)?;
        Ok(Seen { dots, added, patches })
    }

    /// Builds the context for the text that a client reads.
    pub(crate) fn seal_revision(self, revision: &Revision) -> SealedContext {
        SealedContext(self.scope().sign(&self.config.secret, revision.encode()))
    }

    /// Returns the text that a client has read.
    ///
    /// # Errors
    /// `BadContext` if the context is not that of a text, or was issued for another key or cluster.
    pub(crate) fn open_revision(self, sealed: &SealedContext) -> Result<Revision, CallError> {
        let verify = |secret| self.scope().verify(secret, &sealed.0).ok();
        let body = self.config.accepted_secrets().find_map(verify);
        body.and_then(|body| Revision::decode(body).ok()).ok_or(CallError::BadContext)
    }

    fn scope(self) -> ContextScope {
        ContextScope { cluster: self.config.cluster, shard: self.shard, key: self.key.hash() }
    }
}
