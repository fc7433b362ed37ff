//! Keys with short TTLs that are renewed, persisted, saved again and edited, at any node.
//!
//! Every renewal only extends its key's life, so the latest deadline that any client was told of
//! holds, unless the key is evicted or a client has replaced it where it had expired.
//!
//! - The reaper deletes no key before that deadline.
//! - No client misses a key, or takes it by `SET NX`, before a deadline that its own datacenter has
//!   promised.
//! - A key with a long life is there in the end.
//! - A `volatile` policy evicts no key at the primary of a datacenter that has persisted it.

use causality::Millis;
use fastrand::Rng;
use node::{ReapingGrounds, RemovalCause};

use super::Answer;
use crate::check::Removal;
use crate::world::World;

pub(super) const PREFIX: &str = "lease";

/// A new key is created after so many jobs, and so many keys are in use at a time.
const JOBS_PER_KEY: usize = 8;
const IN_USE_COUNT: usize = 8;

const SHORT_MS: std::ops::Range<u64> = 1_000..4_000;
/// Longer than any run.
const LONG_MS: u64 = 3_600_000;
const FOREVER: Millis = Millis(u64::MAX);

/// One job on the key with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RenewalJob {
    key: usize,
    action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create {
        ttl_ms: u64,
    },
    Renew {
        ttl_ms: u64,
    },
    Persist,
    /// Writes all of a collection again, and renews it, unless it has expired.
    Save {
        ttl_ms: u64,
    },
    /// Appends to a string, or writes it and keeps its TTL, unless it has expired.
    Edit,
    /// Replaces the key if it has expired, as the next holder of a lock does.
    Take,
    /// Looks for the key.
    Look,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Lock,
    Hash,
    Set,
    EditedString,
}

/// What clients have asked for and were told, by key.
#[derive(Debug, Default)]
pub(super) struct Renewals(Vec<Life>);

#[derive(Debug, Default)]
struct Life {
    promises: Vec<Promise>,
    /// The takes that have succeeded, or may have.
    takes_count: u32,
    /// It was evicted, or found at the end.
    is_closed: bool,
}

/// A deadline that a client was told of.
#[derive(Debug)]
struct Promise {
    datacenter: usize,
    answered: Millis,
    /// In true time, at the earliest.
    until: Millis,
}

impl RenewalJob {
    const fn kind(self) -> Kind {
        [Kind::Lock, Kind::Hash, Kind::Set, Kind::EditedString][self.key % 4]
    }

    pub(super) fn command(self) -> String {
        let key = format!("{PREFIX}{}", self.key);
        let write = match self.kind() {
            Kind::Hash => "redis.call('HSET',KEYS[1],'a',1,'b',2)",
            Kind::Set => "redis.call('SADD',KEYS[1],'a','b')",
            Kind::Lock | Kind::EditedString => "redis.call('APPEND',KEYS[1],'x')",
        };
        // Spaces separate the words of a command, so a script has a tab where it needs one.
        let unless_expired = "if(redis.call('EXISTS',KEYS[1])==1)then\t";
        match (self.action, self.kind()) {
            (Action::Create { ttl_ms }, Kind::Lock | Kind::EditedString) => {
                format!("SET {key} holder PX {ttl_ms}")
            }
            (Action::Create { ttl_ms }, _) => {
                format!("EVAL {write};return(redis.call('PEXPIRE',KEYS[1],{ttl_ms})) 1 {key}")
            }
            (Action::Renew { ttl_ms }, _) => format!("PEXPIRE {key} {ttl_ms} GT"),
            (Action::Persist, _) => format!("PERSIST {key}"),
            (Action::Save { ttl_ms }, _) => format!(
                "EVAL {unless_expired}{write};return(redis.call('PEXPIRE',KEYS[1],{ttl_ms},'GT'))\
                 end 1 {key}"
            ),
            (Action::Edit, _) if self.key % 8 == 3 => format!("SET {key} edited XX KEEPTTL"),
            (Action::Edit, _) => format!("EVAL {unless_expired}{write}end 1 {key}"),
            (Action::Take, _) => format!("SET {key} next NX PX {}", SHORT_MS.start),
            (Action::Look, _) => format!("EXISTS {key}"),
        }
    }
}

impl Renewals {
    /// Draws a job, and notes what it may do without ever being answered.
    pub(super) fn draw(&mut self, rng: &mut Rng, number: usize) -> RenewalJob {
        let ttl_ms = rng.u64(SHORT_MS);
        if number.is_multiple_of(JOBS_PER_KEY) {
            self.0.push(Life::default());
            return RenewalJob { key: self.0.len() - 1, action: Action::Create { ttl_ms } };
        }
        let back_max = if rng.u8(..3) == 0 { 3 * IN_USE_COUNT } else { IN_USE_COUNT };
        let key = (self.0.len() - 1).saturating_sub(rng.usize(..back_max));
        let renewal = RenewalJob { key, action: Action::Renew { ttl_ms } };
        let life = &mut self.0[key];
        // A creation that is still on its way would replace the key, and end its promises.
        let is_created = !life.promises.is_empty();
        let action = match (rng.u8(..10), renewal.kind()) {
            _ if !is_created => Action::Look,
            (0, _) => Action::Renew { ttl_ms: LONG_MS },
            (1, _) => Action::Persist,
            (8.., _) => Action::Look,
            (2..6, Kind::Hash | Kind::Set) => Action::Save { ttl_ms: ttl_ms.max(3_000) },
            (2..5, Kind::EditedString) => Action::Edit,
            (2..6, Kind::Lock) => Action::Take,
            _ => renewal.action,
        };
        life.takes_count += u32::from(action == Action::Take);
        RenewalJob { key, action }
    }

    /// Checks the reply to a job.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        job: RenewalJob,
        answer: &Answer<'_>,
    ) -> Result<(), String> {
        let life = &mut self.0[job.key];
        let is_done = answer.is("1") || answer.is("OK");
        let datacenter = world.machines[answer.at].datacenter;
        let promise = |until| Promise { datacenter, answered: world.now, until };
        let is_known =
            |promise: &Promise| promise.datacenter == datacenter && promise.answered < answer.begun;
        let is_ordered = !world.may_be_unordered(answer.begun);
        match job.action {
            Action::Create { ttl_ms } | Action::Renew { ttl_ms } | Action::Save { ttl_ms } => {
                life.promises.extend(is_done.then(|| promise(answer.begun.plus(ttl_ms))));
            }
            Action::Persist => life.promises.extend(is_done.then(|| promise(FOREVER))),
            Action::Edit => {}
            Action::Take if !is_done => life.takes_count -= 1,
            Action::Take => {
                if life.takes_count == 1 && is_ordered && life.must_live(world, is_known) {
                    let text = format!("n{} gives {PREFIX}{} away", answer.at + 1, job.key);
                    return Err(text);
                }
            }
            Action::Look if answer.is_last => {
                if !is_done && life.takes_count == 0 && life.must_live(world, |_| true) {
                    return Err(format!("{PREFIX}{} is gone", job.key));
                }
                life.is_closed = true;
            }
            Action::Look if is_done || !is_ordered || life.takes_count > 0 => {}
            Action::Look => {
                if life.must_live(world, is_known) {
                    let text = format!("n{} misses {PREFIX}{}", answer.at + 1, job.key);
                    return Err(text);
                }
            }
        }
        Ok(())
    }

    /// Checks that background work may remove one of these keys.
    pub(super) fn check_removal(
        &mut self,
        world: &World<'_>,
        removal: &Removal<'_>,
    ) -> Result<(), String> {
        let Removal { at, key, cause, .. } = *removal;
        let number = key.strip_prefix(PREFIX).and_then(|number| number.parse::<usize>().ok());
        let life = &mut self.0[number.expect("only these keys are in their database")];
        let machine = &world.machines[at];
        match cause {
            RemovalCause::Expired { grounds: ReapingGrounds::LowDisk, .. } => {
                life.is_closed = true;
                Ok(())
            }
            RemovalCause::Expired { grounds, .. }
                if life.takes_count == 0 && life.must_live(world, |_| true) =>
            {
                Err(format!("n{} deletes {key}, which was renewed ({grounds:?})", at + 1))
            }
            RemovalCause::Evicted { .. } => {
                let is_persisted =
                    |it: &Promise| it.until == FOREVER && it.datacenter == machine.datacenter;
                let is_forbidden = world.memory_limit.is_some_and(|it| !it.evicts_any_key())
                    && world.leads(at, key)
                    && life.takes_count == 0
                    && life.must_live(world, is_persisted);
                if is_forbidden {
                    let text = format!("n{} evicts {key}, which was persisted", at + 1);
                    return Err(text);
                }
                life.is_closed = true;
                Ok(())
            }
            RemovalCause::Expired { .. } => Ok(()),
        }
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self, now: Millis) -> impl Iterator<Item = RenewalJob> {
        let is_long = move |promise: &Promise| promise.until > now.plus(SHORT_MS.end);
        let open = self.0.iter().enumerate().filter(|(_, life)| !life.is_closed);
        let lasting = open.filter(move |(_, life)| life.promises.iter().any(is_long));
        lasting.map(|(key, _)| RenewalJob { key, action: Action::Look })
    }
}

impl Life {
    /// Whether one of some promises reaches beyond now, on the clock of any node.
    fn must_live(&self, world: &World<'_>, counts: impl Fn(&Promise) -> bool) -> bool {
        let latest = world.now.plus(2 * world.setup.clock_error_ms(world.now));
        !self.is_closed
            && !world.may_have_lost_writes()
            && self.promises.iter().any(|promise| {
                // A TTL that was set by a slow date ends early once that is corrected.
                let is_exact = !world.has_had_slow_date || promise.until == FOREVER;
                is_exact && promise.until > latest && counts(promise)
            })
    }
}
