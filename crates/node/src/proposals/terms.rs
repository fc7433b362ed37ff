//! The terms that an owner keeps on disk for each shard.

use codec::{Coded, coded_struct};

use super::Scope;
use super::lineage::{Assurance, Lineage};
use crate::context::Context;
use crate::mutation::Mutation;
use crate::primaries::Term;

#[derive(Debug, Default)]
pub(super) struct Terms {
    /// Both by shard.
    saved: Vec<ShardTerms>,
    assurances: Vec<Assurance>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ShardTerms {
    /// The owner takes no step of an earlier term.
    promised: Term,
    /// Its held proposals are those of this term, and it has all that was committed before them.
    accepted: Term,
    /// The same for the sources of its bootstrap, whose proposals it has not taken.
    learnt: Term,
    /// It has this shard's part of every proposal that it holds.
    is_whole: bool,
    /// That of the accepted term.
    opening: Opening,
}
coded_struct!(ShardTerms { promised, accepted, learnt, is_whole, opening });

/// What owners keep of a term besides its number and its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Opening {
    /// The tag of the process that has opened it.
    process: u16,
    lineage: Option<Lineage>,
}
coded_struct!(Opening { process, lineage });

/// Returns the number of the term that a shard's note in the store has promised.
#[must_use]
pub fn saved_promise(note: &[u8]) -> u64 {
    ShardTerms::from_bytes(note).unwrap_or_default().promised.count
}

impl Opening {
    pub(super) const fn here(cx: &Context, lineage: Option<Lineage>) -> Self {
        Self { process: cx.config.tag.0, lineage }
    }
}

impl Terms {
    pub(super) fn read(cx: &Context) -> Self {
        let read = |shard| ShardTerms::from_bytes(cx.store.note(shard)).unwrap_or_default();
        let saved = Vec::from_iter((0..cx.topology.shard_count()).map(read));
        Self { assurances: vec![Assurance::None; saved.len()], saved }
    }

    pub(super) fn confirm(&mut self) {
        for assurance in &mut self.assurances {
            *assurance = Assurance::Confirmed.max(*assurance);
        }
    }

    pub(super) fn promise(&mut self, cx: &mut Context, scope: Scope, term: Term) {
        assert!(!cx.has_unfinished_writes(), "a crash in a transaction would take it back");
        for shard in scope.shards() {
            self.set(cx, shard, ShardTerms { promised: term, ..self.of(shard) });
        }
    }

    pub(super) fn accept(&mut self, cx: &mut Context, shard: u16, term: Term, opening: Opening) {
        assert!(!cx.has_unfinished_writes(), "a crash in a transaction would take it back");
        let terms = ShardTerms {
            promised: term,
            accepted: term,
            is_whole: true,
            opening,
            ..self.of(shard)
        };
        self.set(cx, shard, terms);
        self.assurances[usize::from(shard)] = Assurance::Running;
    }

    pub(super) fn learn(&mut self, cx: &mut Context, shard: u16, term: Term) {
        if term > self.latest(shard) {
            self.set(cx, shard, ShardTerms { learnt: term, ..self.of(shard) });
        }
    }

    /// Notes that a shard lacks its part of proposals, until it accepts a term again.
    pub(super) fn note_gap(&mut self, cx: &mut Context, shard: u16) {
        self.set(cx, shard, ShardTerms { is_whole: false, ..self.of(shard) });
    }

    fn set(&mut self, cx: &mut Context, shard: u16, terms: ShardTerms) {
        let known = &mut self.saved[usize::from(shard)];
        assert!(known.promised <= terms.promised, "a promise is kept");
        let is_changed = std::mem::replace(known, terms) != terms;
        // What was promised before this node had the shard is not on disk.
        let is_unsaved = || terms != ShardTerms::default() && cx.store.note(shard).is_empty();
        if cx.replicas.contains(shard) && (is_changed || is_unsaved()) {
            if !is_changed {
                marks::hit!(promise_saved_for_gained_shard);
            }
            let is_mutated = cx.is_mutated(Mutation::PromiseForgotten);
            let promised = if is_mutated { terms.accepted } else { terms.promised };
            cx.store.set_note(shard, &ShardTerms { promised, ..terms }.to_bytes());
            // A weaker flush policy may lose the last writes, but must not let two primaries
            // commit.
            cx.store.require_flush();
        }
    }

    /// The highest promise in a scope. Those of a bootstrap's sources are kept like its own.
    pub(super) fn promised(&self, scope: Scope) -> Term {
        let of = |shard: u16| self.of(shard).promised.max(self.of(shard).learnt);
        scope.shards().map(of).max().unwrap_or_default()
    }

    pub(super) fn accepted(&self, shard: u16) -> Term {
        self.saved[usize::from(shard)].accepted
    }

    /// Whether it has accepted this very term. A node that starts from an old copy of its disk
    /// can win the same number again, from a majority that has forgotten it too.
    pub(super) fn has_accepted(&self, shard: u16, term: Term, opening: Opening) -> bool {
        let is_same_term = self.accepted(shard) == term;
        let is_same_process = self.of(shard).opening.process == opening.process;
        if is_same_term && !is_same_process {
            marks::hit!(term_number_reused);
        }
        is_same_term && is_same_process
    }

    /// The latest term that it has accepted, or that its sources have.
    pub(super) fn latest(&self, shard: u16) -> Term {
        self.accepted(shard).max(self.of(shard).learnt)
    }

    pub(super) fn is_whole(&self, shard: u16) -> bool {
        self.of(shard).is_whole
    }

    /// The lineage of the latest term, if it knows that.
    pub(super) fn lineage(&self, shard: u16) -> Option<Lineage> {
        let ShardTerms { accepted, learnt, opening, .. } = self.of(shard);
        if learnt <= accepted { opening.lineage } else { None }
    }

    pub(super) fn assurance(&self, shard: u16) -> Assurance {
        if self.is_whole(shard) { self.assurances[usize::from(shard)] } else { Assurance::None }
    }

    pub(super) fn highest(&self) -> u64 {
        self.saved.iter().map(|terms| terms.promised.max(terms.learnt).count).max().unwrap_or(0)
    }

    fn of(&self, shard: u16) -> ShardTerms {
        self.saved[usize::from(shard)]
    }
}
