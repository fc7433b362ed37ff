//! The checkers, one file per guarantee. They observe every event and change only their own state.

mod converged;
mod equal;
mod fallback_actors;
mod ledger;
mod levels;
mod lost;
mod monotonic;
mod names;
mod order;
mod quotas;
mod removal;
mod resurrected;
mod same;
mod sessions;
mod settled;
mod shows;
mod staleness;
mod transfers;

use api::Outcome;
use causality::Millis;

use crate::actions::{self, Place, Seen};
use crate::observed::Observed;
use crate::run::Violation;
use crate::world::World;

pub(crate) use converged::{digest, is_settled, unsettled_reason};
pub(crate) use staleness::behind_ms;

/// The number of attempts for each final read.
const TRIES: u32 = 20;

/// The maximum number of nodes at which each place is read at the end.
const READERS: usize = 32;

pub(crate) type CheckResult = Result<(), Violation>;

/// Checks one guarantee.
trait Checker {
    /// The name used in reports.
    fn name(&self) -> &'static str;

    /// Checks an event during the run.
    fn observe(&mut self, _: &World<'_>, _: &Observed<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Checks a read made after the cluster has converged.
    fn end(&mut self, _: &World<'_>, _: &Shown) -> Result<(), String> {
        Ok(())
    }
}

/// A read of one place at one node after the cluster has converged.
pub(crate) struct Shown {
    pub(crate) at: usize,
    pub(crate) place: Place,
    pub(crate) seen: Seen,
    pub(crate) outcome: Outcome,
    /// When it was asked.
    pub(crate) asked: Millis,
    /// When it was answered.
    pub(crate) answered: Millis,
}

#[derive(Default)]
pub(crate) struct Checkers {
    list: Vec<Box<dyn Checker>>,
}

impl Checkers {
    pub(crate) fn new() -> Self {
        let list: Vec<Box<dyn Checker>> = vec![
            Box::new(equal::Equal::default()),
            Box::new(names::UniqueDots::default()),
            Box::new(levels::Levels),
            Box::new(sessions::Sessions::default()),
            Box::new(staleness::Stale),
            Box::new(removal::Removal),
            Box::new(monotonic::Monotonic::default()),
            Box::new(ledger::Ledger::default()),
            Box::new(transfers::Transfers::default()),
            Box::new(quotas::Quotas::default()),
            Box::new(lost::Lost),
            Box::new(resurrected::Resurrected),
            Box::new(same::Same::default()),
            Box::new(fallback_actors::FallbackActors),
            Box::new(settled::Settled),
            Box::new(order::Order),
        ];
        Self { list }
    }

    pub(crate) fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> CheckResult {
        self.list.iter_mut().try_for_each(|checker| {
            let found = checker.observe(world, observed);
            found.map_err(|text| world.violation(checker.name(), text))
        })
    }

    /// Reads every place at every node, and runs all checkers. Returns false if a disk is lost
    /// meanwhile: the cluster is then no longer converged.
    pub(crate) fn end(&mut self, world: &mut World<'_>) -> Result<bool, Violation> {
        let data_loss_count = world.data_loss_count;
        let places: Vec<Place> = world.history.places().collect();
        let members: Vec<usize> =
            (0..world.machines.len()).filter(|at| world.is_member(*at)).collect();
        let every = members.len().div_ceil(READERS).max(1);
        for at in members {
            for place in places.iter().skip(at % every).step_by(every) {
                let shown = look(world, at, *place)?;
                if world.data_loss_count != data_loss_count {
                    return Ok(false);
                }
                self.list.iter_mut().try_for_each(|checker| {
                    let found = checker.end(world, &shown);
                    found.map_err(|text| world.violation(checker.name(), text))
                })?;
            }
        }
        Ok(true)
    }
}

/// Reads a place, retrying if messages are lost.
fn look(world: &mut World<'_>, at: usize, place: Place) -> Result<Shown, Violation> {
    let mut outcome = None;
    for _ in 0..TRIES {
        let asked = world.now;
        outcome = world.look(at, actions::look(place));
        world.verdict()?;
        let seen = outcome.as_ref().and_then(|outcome| actions::seen(place, outcome));
        if let (Some(seen), Some(outcome)) = (seen, &outcome) {
            let (outcome, answered) = (outcome.clone(), world.now);
            return Ok(Shown { at, place, seen, outcome, asked, answered });
        }
    }
    let text = format!("final read of {place} at n{}: {outcome:?}", at + 1);
    Err(world.violation("final reads", text))
}

impl World<'_> {
    /// Returns the first violation so far.
    pub(crate) fn verdict(&self) -> CheckResult {
        self.violation.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn violation(&self, checker: &'static str, text: String) -> Violation {
        Violation { checker, at_ms: self.now.0 - crate::world::START.0, text }
    }
}
