//! A few sites with one key, their history, and the checks after every step.
//!
//! A site is a datacenter's primary, or a follower if it gets no commands. A cut is the absence of
//! deliveries.

use std::collections::BTreeMap;

use causality::{Actor, Clock, Dot, Incarnation, NodeId};

use super::Wrong;
use super::commands::{Command, NEVER, Options, Time, View, redis};
use super::history::{Act, Deed, Event, Events, History};
use super::site::{Op, Site};

/// The promise that was broken.
pub(super) type Checked = Result<(), &'static str>;

/// From which site to which.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Way {
    pub(super) from: usize,
    pub(super) to: usize,
}

pub(super) struct World {
    sites: Vec<Site>,
    pub(super) now: Time,
    /// How far each site's clock is ahead.
    pub(super) skews: Vec<Time>,
    /// Whether every site must show what the specification says, after every step.
    pub(super) is_exact: bool,
    options: Options,
    wrong: Option<Wrong>,
    /// Each event, with the dot that stands for its unit.
    events: Vec<(Dot, Event)>,
    increments: Vec<Op>,
    /// The increments that some reset has seen, or a later one of their entry.
    reset_bits: u64,
    /// Up to when a site has all of another's writes.
    heard: BTreeMap<Way, Time>,
    /// What a site has said that it has, as far as the other had it too.
    reported: BTreeMap<Way, Clock>,
    /// The key in a single Redis, as long as no commands were concurrent.
    redis: Option<View>,
    is_serial: bool,
    commands: Clock,
    /// Whether every creation has set a deadline, and nobody has removed one.
    is_mortal: bool,
}

fn require(holds: bool, promise: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(promise) }
}

impl World {
    pub(super) fn new(count: u32, options: Options, wrong: Option<Wrong>) -> Self {
        let site = |id| Site::new(Actor::new(NodeId(id), Incarnation(1)), options, wrong);
        Self {
            sites: (1..=count).map(site).collect(),
            now: 1,
            skews: vec![0; count as usize],
            is_exact: true,
            options,
            wrong,
            events: Vec::new(),
            increments: Vec::new(),
            reset_bits: 0,
            heard: BTreeMap::new(),
            reported: BTreeMap::new(),
            redis: None,
            is_serial: true,
            commands: Clock::new(),
            is_mortal: true,
        }
    }

    pub(super) fn tick(&mut self) -> Checked {
        self.now += 1;
        (0..self.sites.len()).try_for_each(|at| self.check(at))
    }

    /// Runs commands as one transaction.
    pub(super) fn run(&mut self, at: usize, commands: &[Command]) -> Checked {
        let now = self.time_at(at);
        let before = self.view(at);
        self.is_serial &= self.has_all_commands(at) && self.skews.iter().all(|skew| *skew == 0);
        self.sites[at].time = self.sites[at].time.max(now);
        let mut known = self.known(at);
        let known_count = known.len();
        for command in commands {
            if self.is_exact {
                let next = 1 << (self.events.len() + known.len() - known_count);
                let deeds = History::of(&known, self.options).deeds(now, *command, next);
                self.record(at, deeds, next, &mut known);
            }
            if self.view(at).is_none() || !matches!(command, Command::Add { .. }) {
                self.note_reset(at, *command);
            }
            self.sites[at].run(now, *command);
            self.redis = redis(self.redis.take(), now, *command);
        }
        let dot = self.end_unit(at, &known[known_count..]);
        self.commands.insert(dot);
        let after = self.view(at);
        let decides = |it: &Command| matches!(it, Command::Set { .. } | Command::Expire { .. });
        let has_decided = before.is_none() || commands.iter().any(decides);
        self.is_mortal &= !has_decided || after.as_ref().is_none_or(|it| it.deadline < NEVER);
        let expected = commands.iter().fold(before, |view, command| redis(view, now, *command));
        require(after == expected || !self.is_exact, "a command acts on what its site shows")?;
        self.check(at)
    }

    /// Deletes an expired key if the site has every other's writes up to its deadline.
    pub(super) fn reap(&mut self, to: usize) -> Checked {
        let heard = |from| self.heard.get(&Way { from, to }).copied().unwrap_or_default();
        let others = (0..self.sites.len()).filter(|from| *from != to).map(heard);
        let others = others.filter(|_| self.wrong != Some(Wrong::ReapedByClock));
        self.reap_until(to, others.fold(self.time_at(to), Time::min)).map(drop)
    }

    /// Deletes an expired key at once, since the site needs the memory.
    pub(super) fn press(&mut self, at: usize) -> Checked {
        let was_serial = std::mem::replace(&mut self.is_serial, false);
        let has_deleted = self.reap_until(at, self.time_at(at))?;
        self.is_serial = was_serial && !has_deleted;
        let is_free = self.view(at).is_some() || self.sites[at].live.is_empty();
        require(is_free, "memory comes back without a message")
    }

    /// Delivers up to `count` units in causal order, or a snapshot if the log lacks some.
    pub(super) fn pull(&mut self, way: Way, count: usize) -> Checked {
        let source = self.sites[way.from].clone();
        let missing = source.applied.difference(&self.sites[way.to].applied);
        let logged: Clock = source.log.iter().flatten().map(|op| op.dot).collect();
        if logged.covers(&missing) {
            let units = source.log.iter().filter(|it| it.iter().any(|op| missing.contains(op.dot)));
            for unit in units.take(count) {
                self.sites[way.to].receive(unit);
                self.check(way.to)?;
            }
        } else {
            self.sites[way.to].take_snapshot(&source);
        }
        if self.sites[way.to].applied.covers(&source.applied) {
            self.heard.insert(way, self.time_at(way.from));
        }
        self.check(way.to)
    }

    /// Delivers one operation, out of its unit and its order.
    pub(super) fn stray(&mut self, way: Way, pick: usize) -> Checked {
        let logged: Vec<Op> = self.sites[way.from].log.iter().flatten().cloned().collect();
        if let Some(op) = logged.get(pick % logged.len().max(1)) {
            self.sites[way.to].receive(std::slice::from_ref(op));
        }
        self.check(way.to)
    }

    /// Drops from a log what all have. A report counts only once all that it names is here, so an
    /// operation stays until everything concurrent has arrived.
    pub(super) fn prune(&mut self, to: usize) {
        let mut stable = self.sites[to].applied.clone();
        let is_hasty = self.wrong == Some(Wrong::PrunedWhenAllHaveIt);
        for (from, site) in self.sites.iter().enumerate() {
            let reported = self.reported.entry(Way { from, to }).or_default();
            if self.sites[to].applied.covers(&site.applied) || is_hasty {
                reported.clone_from(&site.applied);
            }
            stable.intersect(reported);
        }
        self.sites[to].log.retain(|unit| !unit.iter().all(|op| stable.contains(op.dot)));
    }

    pub(super) fn lose_log(&mut self, at: usize) {
        self.sites[at].lose_log();
    }

    pub(super) fn restart(&mut self, at: usize) {
        let actor = &mut self.sites[at].actor;
        *actor = Actor::new(actor.node(), Incarnation(actor.incarnation().0 + 1));
    }

    /// Delivers everything.
    pub(super) fn heal(&mut self) -> Checked {
        const ROUNDS_MAX: usize = 12;
        let count = self.sites.len();
        for step in 0..ROUNDS_MAX * count {
            if self.sites.iter().all(|site| site.applied == self.sites[0].applied) {
                return self.check_converged();
            }
            self.pull(Way { from: step % count, to: (step + 1) % count }, usize::MAX)?;
        }
        Err("the sites stop writing")
    }

    pub(super) fn view(&self, at: usize) -> Option<View> {
        self.sites[at].view(self.time_at(at))
    }

    pub(super) fn time_at(&self, at: usize) -> Time {
        self.now + self.skews[at]
    }

    pub(super) fn has_all_commands(&self, at: usize) -> bool {
        self.sites[at].applied.covers(&self.commands)
    }

    pub(super) fn version_count(&self) -> usize {
        self.sites.iter().map(|site| site.live.len()).sum()
    }

    fn reap_until(&mut self, at: usize, until: Time) -> Result<bool, &'static str> {
        let before = self.view(at);
        let is_due = self.sites[at].reap(until);
        if is_due {
            self.note_reset(at, Command::Delete);
            let mut known = self.known(at);
            let deed = Deed { act: Act::Delete { logins: 0 }, deadline: NEVER };
            self.record(at, vec![deed], 1 << self.events.len(), &mut known);
            self.end_unit(at, &known[known.len() - 1..]);
        }
        require(self.view(at) == before, "reaping is not seen where it is done")?;
        self.check(at).map(|()| is_due)
    }

    fn record(&self, at: usize, deeds: Vec<Deed>, first: Events, known: &mut Vec<Event>) {
        let Site { actor, time, .. } = self.sites[at];
        for (index, Deed { act, deadline }) in deeds.into_iter().enumerate() {
            let saw = known.iter().fold(0, |all, event| all | event.id);
            known.push(Event { id: first << index, saw, actor, time, act, deadline });
        }
    }

    fn end_unit(&mut self, at: usize, events: &[Event]) -> Dot {
        let unit = self.sites[at].end_unit();
        let dot = unit.last().unwrap().dot;
        self.events.extend(events.iter().map(|event| (dot, *event)));
        let is_increment =
            |op: &Op| op.version.as_ref().is_some_and(|it| it.content.entry().is_some());
        self.increments.extend(unit.into_iter().filter(is_increment));
        dot
    }

    /// Notes the increments that a command may take away.
    fn note_reset(&mut self, at: usize, command: Command) {
        let is_whole = self.view(at).is_none();
        let applied = self.increments.iter().filter(|op| self.sites[at].applied.contains(op.dot));
        for entry in applied.filter_map(|op| op.version.as_ref()?.content.entry()) {
            let is_hit = match command {
                Command::Expire { .. } => false,
                Command::Put { field, .. } | Command::Remove { field } if !is_whole => {
                    field == entry.field
                }
                _ => true,
            };
            self.reset_bits |= if is_hit { entry.totals.bits() } else { 0 };
        }
    }

    fn known(&self, at: usize) -> Vec<Event> {
        let known = self.events.iter().filter(|(dot, _)| self.sites[at].applied.contains(*dot));
        known.map(|(_, event)| *event).collect()
    }

    fn check(&self, at: usize) -> Checked {
        require(self.sites[at].lone_floors().is_empty(), "a floor stays only under an increment")?;
        if !self.is_exact {
            return Ok(());
        }
        let now = self.time_at(at);
        let view = self.view(at);
        let specified = History::of(&self.known(at), self.options).view(now);
        require(view == specified, "a site shows what the specification says")?;
        // These two check the specification itself.
        if self.is_serial && self.has_all_commands(at) {
            let expected = self.redis.clone().filter(|view| now < view.deadline);
            require(view == expected, "commands that are not concurrent act as on one Redis")?;
        }
        let is_permanent = view.is_some_and(|view| view.deadline == NEVER);
        require(!is_permanent || !self.is_mortal, "nothing becomes permanent unasked")
    }

    fn check_converged(&self) -> Checked {
        let first = &self.sites[0];
        require(self.sites.iter().all(|site| site.live == first.live), "sites converge")?;
        let entries = self.increments.iter().filter_map(|op| op.version.as_ref()?.content.entry());
        let kept = entries.fold(0, |all, entry| all | entry.totals.bits()) & !self.reset_bits;
        // At time 0 nothing has expired.
        let stored = first.view(0).into_iter().flat_map(|view| view.fields.into_values());
        let stored = stored.fold(0, |all, shown| all | shown.counted.bits());
        require(stored & kept == kept, "no increment is lost that no reset has seen")
    }
}
