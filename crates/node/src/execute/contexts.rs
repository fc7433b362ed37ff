//! Client contexts: the versions of a key that a client has read.
//!
//! A context names exact dots and is bound to its cluster, shard and key, because one that named
//! future dots would supersede writes before they are made.

use api::{CallError, SealedContext};
use causality::{Context, ContextKey, ContextScope};
use cells::KeyAddress;
use cells::types::counter::Observed;
use cells::types::string::Seen;
use cells::types::text::Revision;

/// Seals and opens the contexts of one key. Most calls have none, so the key is hashed only then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contexts<'a> {
    pub(crate) secret: &'a ContextKey,
    pub(crate) cluster: u64,
    pub(crate) shard: u16,
    pub(crate) key: KeyAddress<'a>,
}

impl Contexts<'_> {
    /// Builds the context for the versions and increments that a client reads.
    pub(crate) fn seal(self, Seen { dots, added }: &Seen) -> SealedContext {
        let context = Context { additions: added.encode(), ..Context::new(dots.iter().copied()) };
        SealedContext(context.seal(self.secret, self.scope()))
    }

    /// Returns the versions that a client has read.
    ///
    /// # Errors
    /// `BadContext` if the context is malformed, or was issued for another key or cluster.
    pub(crate) fn open(self, sealed: &SealedContext) -> Result<Seen, CallError> {
        let context = Context::open(&sealed.0, self.secret, self.scope());
        let Context { dots, additions } = context.map_err(|_| CallError::BadContext)?;
        Ok(Seen { dots, added: Observed::decode(&additions).map_err(|_| CallError::BadContext)? })
    }

    /// Builds the context for the text that a client reads.
    pub(crate) fn seal_revision(self, revision: &Revision) -> SealedContext {
        SealedContext(self.scope().sign(self.secret, revision.encode()))
    }

    /// Returns the text that a client has read.
    ///
    /// # Errors
    /// `BadContext` if the context is not that of a text, or was issued for another key or cluster.
    pub(crate) fn open_revision(self, sealed: &SealedContext) -> Result<Revision, CallError> {
        let body = self.scope().verify(self.secret, &sealed.0).ok();
        body.and_then(|body| Revision::decode(body).ok()).ok_or(CallError::BadContext)
    }

    fn scope(self) -> ContextScope {
        ContextScope { cluster: self.cluster, shard: self.shard, key: self.key.hash() }
    }
}
