//! The rules by which one replica stores a key: dotted versions, and nothing for what is deleted.
//!
//! A reset removes the versions that it sees, and leaves no row. If that has raced with an
//! increment or a winning delete, whoever sees both mints what mends it, in the same step.

use std::collections::BTreeMap;

use causality::{Actor, Clock, Counters, Dot};

use super::Wrong;
use super::commands::{Command, Field, NEVER, Options, STRING, Shown, Time, Totals, View};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// `logins` are the `SET`s that created the key, and of which this one is an overwrite.
    Value {
        value: u64,
        logins: Clock,
    },
    Element {
        field: Field,
        value: u64,
    },
    /// `before` is what the entry held before this increment.
    Entry {
        entry: Counted,
        before: Totals,
    },
    /// How much of an entry was reset.
    Floor(Counted),
    /// `named` are the values that it has seen, and the writes that would else seem late.
    Setting {
        named: Clock,
    },
}

/// An amount in one entry of a counter. Its birth is the dot of its first increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Counted {
    pub(super) field: Field,
    birth: Dot,
    pub(super) totals: Totals,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) content: Content,
    time: Time,
    /// The deadline of a setting, or the stamp of a write.
    deadline: Time,
}

#[derive(Clone, Debug)]
pub(super) struct Op {
    pub(super) dot: Dot,
    removed: Clock,
    pub(super) version: Option<Version>,
    is_clear: bool,
    /// What a removal has seen of the entries that it removes. It is logged, and in no row.
    seen: Vec<Counted>,
    /// The logins that a winning delete ends. They too are in no row.
    logged_out: Clock,
}

/// Operations that are applied together.
pub(super) type Unit = Vec<Op>;

/// What the operations of a unit may have raced with.
#[derive(Default)]
struct Races {
    floors: Vec<Counted>,
    logged_out: Clock,
}

#[derive(Clone)]
pub(super) struct Site {
    pub(super) actor: Actor,
    pub(super) time: Time,
    pub(super) live: BTreeMap<Dot, Version>,
    pub(super) applied: Clock,
    pub(super) log: Vec<Unit>,
    /// Stands for the dots that were removed before they arrived, and for pending clears.
    removed: Clock,
    /// Whether an operation that is concurrent with one to come may be missing in the log.
    has_lost_log: bool,
    open: Unit,
    options: Options,
    wrong: Option<Wrong>,
}

impl Op {
    /// Of an increment that continues an entry, what the entry held before.
    fn before(&self) -> Option<Counted> {
        let Content::Entry { entry, before } = self.version.as_ref()?.content else { return None };
        (!self.removed.is_empty()).then_some(Counted { totals: before, ..entry })
    }
}

impl Content {
    const fn field(&self) -> Option<Field> {
        match *self {
            Self::Value { .. } => Some(STRING),
            Self::Element { field, .. } => Some(field),
            Self::Entry { entry, .. } | Self::Floor(entry) => Some(entry.field),
            Self::Setting { .. } => None,
        }
    }

    pub(super) const fn entry(&self) -> Option<Counted> {
        if let Self::Entry { entry, .. } = *self { Some(entry) } else { None }
    }

    const fn floor(&self) -> Option<Counted> {
        if let Self::Floor(floor) = *self { Some(floor) } else { None }
    }

    const fn logins(&self) -> Option<&Clock> {
        if let Self::Value { logins, .. } = self { Some(logins) } else { None }
    }

    const fn written(&self) -> Option<(Field, u64)> {
        match *self {
            Self::Value { value, .. } => Some((STRING, value)),
            Self::Element { field, value } => Some((field, value)),
            _ => None,
        }
    }

    fn is_of(&self, birth: Dot) -> bool {
        self.entry().or(self.floor()).is_some_and(|it| it.birth == birth)
    }
}

/// Reading.
impl Site {
    pub(super) fn new(actor: Actor, options: Options, wrong: Option<Wrong>) -> Self {
        Self {
            actor,
            time: 0,
            live: BTreeMap::new(),
            applied: Clock::new(),
            log: Vec::new(),
            removed: Clock::new(),
            has_lost_log: false,
            open: Vec::new(),
            options,
            wrong,
        }
    }

    pub(super) fn view(&self, now: Time) -> Option<View> {
        let deadline = self.deadline(now).filter(|deadline| now < *deadline)?;
        let mut fields: BTreeMap<Field, Shown> = BTreeMap::new();
        let mut by_rank: Vec<&Version> = self.live.values().collect();
        by_rank.sort_by_key(|version| (version.time, version.content.written()));
        for (field, value) in by_rank.iter().filter_map(|version| version.content.written()) {
            fields.entry(field).or_default().value = Some(value);
        }
        let births: BTreeMap<Dot, Field> = self.entries().map(|it| (it.birth, it.field)).collect();
        for (birth, field) in births {
            let shown = fields.entry(field).or_default();
            shown.counted = shown.counted.add(self.excess(birth));
        }
        Some(View { fields, deadline })
    }

    /// The births of floors that hide all of their entry, or have none.
    pub(super) fn lone_floors(&self) -> Clock {
        let floors = self.live.values().filter_map(|version| version.content.floor());
        floors.map(|it| it.birth).filter(|birth| self.excess(*birth) == Totals::NONE).collect()
    }

    fn deadline(&self, now: Time) -> Option<Time> {
        if self.parts().next().is_none() {
            let rank = |(dot, version): &(Dot, &Version)| {
                let is_preferred = self.is(Wrong::LoserReturns) && now < self.deadline_of(*dot);
                (is_preferred, version.time, version.content.written())
            };
            return self.values().max_by_key(rank).map(|(dot, _)| self.deadline_of(dot));
        }
        let stated = self.stated();
        let is_after = |part: &Version, stated: Time| match self.wrong {
            Some(Wrong::AllStampsCount) => true,
            Some(Wrong::LateWritesHidden) => false,
            _ => part.time >= stated.saturating_add(self.options.slack),
        };
        let is_late = |(dot, part): &(Dot, &Version)| {
            stated.is_none_or(|stated| is_after(part, stated)) && self.given(*dot).is_none()
        };
        self.parts().filter(is_late).map(|(_, part)| part.deadline).chain(stated).max()
    }

    fn stated(&self) -> Option<Time> {
        let of_values = self.values().map(|(dot, _)| self.deadline_of(dot));
        let settings = self.live.values().filter(|version| version.content.field().is_none());
        let all = settings.map(|setting| setting.deadline).chain(of_values);
        if self.is(Wrong::EarlierWins) { all.min() } else { all.max() }
    }

    fn deadline_of(&self, value: Dot) -> Time {
        self.given(value).unwrap_or(self.live[&value].deadline)
    }

    /// The latest deadline of the settings that name a write.
    fn given(&self, write: Dot) -> Option<Time> {
        let is_any = self.is(Wrong::RenewsAnyValue) && self.live[&write].content.logins().is_some();
        let names = |setting: &&Version| match &setting.content {
            Content::Setting { named } => named.contains(write) || is_any,
            _ => false,
        };
        self.live.values().filter(names).map(|setting| setting.deadline).max()
    }

    fn excess(&self, birth: Dot) -> Totals {
        let totals = self.entries().filter(|it| it.birth == birth).map(|it| it.totals);
        totals.fold(Totals::NONE, Totals::max).above(self.floor(birth))
    }

    fn floor(&self, birth: Dot) -> Totals {
        let floors = self.live.values().filter_map(|version| version.content.floor());
        let join = if self.is(Wrong::FloorsAdded) { Totals::add } else { Totals::max };
        floors.filter(|it| it.birth == birth).map(|it| it.totals).fold(Totals::NONE, join)
    }

    fn entries(&self) -> impl Iterator<Item = Counted> {
        self.live.values().filter_map(|version| version.content.entry())
    }

    fn has_entry(&self, birth: Dot) -> bool {
        self.entries().any(|entry| entry.birth == birth)
    }

    fn values(&self) -> impl Iterator<Item = (Dot, &Version)> {
        self.versions(|content| content.logins().is_some())
    }

    /// The versions whose stamps count: elements, and each writer's newest entry of a field. An
    /// older one exists only because of a floor, of which clients know nothing.
    fn parts(&self) -> impl Iterator<Item = (Dot, &Version)> {
        let is_newest = |old: Counted| {
            let is_own = |it: &Counted| it.field == old.field && it.birth.actor == old.birth.actor;
            self.is(Wrong::OlderEntriesStamp)
                || self.entries().filter(is_own).all(|it| it.birth <= old.birth)
        };
        self.versions(move |it| {
            matches!(it, Content::Element { .. }) || it.entry().is_some_and(is_newest)
        })
    }

    fn logins(&self) -> Clock {
        let all = self.live.values().filter_map(|version| version.content.logins());
        all.flat_map(Clock::dots).collect()
    }

    fn versions(&self, fits: impl Fn(&Content) -> bool) -> impl Iterator<Item = (Dot, &Version)> {
        let all = self.live.iter().map(|(dot, version)| (*dot, version));
        all.filter(move |(_, version)| fits(&version.content))
    }

    fn dots(&self, fits: impl Fn(&Content) -> bool) -> Clock {
        self.versions(fits).map(|(dot, _)| dot).collect()
    }

    fn is(&self, wrong: Wrong) -> bool {
        self.wrong == Some(wrong)
    }
}

/// Commands.
impl Site {
    pub(super) fn run(&mut self, now: Time, command: Command) {
        let view = self.view(now);
        match (command, &view) {
            (Command::Expire { .. }, None) => {}
            (Command::Expire { deadline: NEVER }, Some(view)) if view.deadline == NEVER => {}
            (Command::Expire { deadline: NEVER }, _) if self.is(Wrong::PersistRemoves) => {
                self.mint(self.removal(|content| content.field().is_none()));
            }
            (Command::Expire { deadline }, _) => self.state(deadline),
            (Command::Set { value, deadline }, _) => {
                let inherits = view.is_some() && !self.is(Wrong::LoginNotInherited);
                let mut logins = if inherits { self.logins() } else { Clock::new() };
                if logins.is_empty() {
                    logins.insert(self.next_dot());
                }
                self.insert(self.removal(|_| true), Content::Value { value, logins }, deadline);
            }
            (Command::Delete, None) if self.is(Wrong::DeleteSkipsExpired) => {}
            (Command::Delete, _) if self.options.deletes_win => self.delete(self.logins()),
            (Command::Delete, _) | (Command::Remove { .. }, None) => self.delete(Clock::new()),
            (Command::Remove { field }, Some(view)) if view.has_only(field) => {
                self.delete(Clock::new());
            }
            (Command::Remove { field }, Some(view)) if !view.fields.contains_key(&field) => {}
            (Command::Remove { field }, _) => {
                self.begin_write(view.as_ref());
                self.mint(self.removal(|content| content.field() == Some(field)));
            }
            (Command::Put { field, value }, _) => {
                let stamp = self.begin_write(view.as_ref());
                let removal = self.removal(|content| content.field() == Some(field));
                self.insert(removal, Content::Element { field, value }, stamp);
            }
            (Command::Add { field, by }, _) => {
                let stamp = self.begin_write(view.as_ref());
                self.increment(field, by, stamp);
            }
        }
    }

    /// Deletes the key if it had ended by `until`, or if it has only settings. Returns whether so.
    pub(super) fn reap(&mut self, until: Time) -> bool {
        let is_due = !self.live.is_empty() && self.deadline(until).is_none_or(|at| at <= until);
        if is_due {
            self.delete(if self.is(Wrong::ReaperWins) { self.logins() } else { Clock::new() });
        }
        is_due
    }

    /// Logs what was minted as one unit, and returns that. Its last dot stands for all of it.
    pub(super) fn end_unit(&mut self) -> Unit {
        self.mint(self.removal(|_| false));
        self.log.push(self.open.clone());
        std::mem::take(&mut self.open)
    }

    /// Starts an expired key afresh, or makes the deadline that a write finds the stated one.
    /// Returns the write's stamp.
    fn begin_write(&mut self, view: Option<&View>) -> Time {
        let deadline = view.map_or(NEVER, |view| view.deadline);
        if view.is_none() && !self.is(Wrong::NoDeleteFirst) {
            self.delete(Clock::new());
        }
        let is_unstamped = || self.parts().all(|(_, part)| part.deadline == NEVER);
        let is_stated = self.stated().map_or_else(is_unstamped, |stated| stated == deadline);
        let must_state = match view {
            None => self.options.states_creation && !self.is(Wrong::CreationUnstated),
            Some(_) => !is_stated && !self.is(Wrong::NotRestated),
        };
        if must_state {
            self.state(deadline);
        }
        if self.is(Wrong::NoStamps) { NEVER } else { deadline }
    }

    fn state(&mut self, deadline: Time) {
        let late_from = deadline.saturating_add(self.options.slack);
        let ahead = self.parts().filter(|(_, part)| part.time >= late_from);
        let ahead = ahead.filter(|_| !self.is(Wrong::AheadNotNamed));
        let named = self.values().chain(ahead).map(|(dot, _)| dot).collect();
        let removal = self.removal(|content| content.field().is_none());
        self.insert(removal, Content::Setting { named }, deadline);
    }

    /// An entry that has a floor is not continued, so that lost logs cannot undo a settled reset.
    fn increment(&mut self, field: Field, by: Totals, stamp: Time) {
        let is_open = |entry: Counted| {
            entry.field == field
                && entry.birth.actor == self.actor
                && (self.floor(entry.birth) == Totals::NONE || self.is(Wrong::FlooredEntryGrows))
        };
        let last = self.versions(|content| content.entry().is_some_and(is_open)).last();
        let newborn = Counted { field, birth: self.next_dot(), totals: Totals::NONE };
        let old = last.and_then(|(_, version)| version.content.entry()).unwrap_or(newborn);
        let removed = last.map(|(dot, _)| dot).into_iter().collect();
        let entry = Counted { totals: old.totals.add(by), ..old };
        let op = Op { removed, ..self.removal(|_| false) };
        self.insert(op, Content::Entry { entry, before: old.totals }, stamp);
    }

    fn delete(&mut self, logged_out: Clock) {
        let mut op = Op { logged_out, ..self.removal(|_| true) };
        if self.options.is_large {
            op = Op { removed: self.applied.clone(), is_clear: true, seen: Vec::new(), ..op };
        }
        self.mint(op);
    }

    fn removal(&self, fits: impl Fn(&Content) -> bool) -> Op {
        let seen = self.versions(&fits).filter_map(|(_, version)| version.content.entry());
        Op {
            dot: self.next_dot(),
            seen: seen.filter(|_| !self.is(Wrong::RemovalWithoutTotals)).collect(),
            removed: self.dots(&fits),
            version: None,
            is_clear: false,
            logged_out: Clock::new(),
        }
    }

    fn insert(&mut self, op: Op, content: Content, deadline: Time) {
        self.mint(Op { version: Some(Version { content, time: self.time, deadline }), ..op });
    }

    fn mint(&mut self, op: Op) {
        self.apply(&op);
        self.open.push(op);
    }

    fn next_dot(&self) -> Dot {
        Dot::new(self.actor, self.applied.get(self.actor).map_or(0, Counters::highest) + 1)
    }
}

/// Replication.
impl Site {
    pub(super) fn receive(&mut self, unit: &[Op]) {
        let mut races = Races::default();
        self.replay(unit, &mut races);
        self.mend(races);
    }

    /// Copies another site's rows, and replays the own log over them. What that lacks is joined.
    pub(super) fn take_snapshot(&mut self, source: &Self) {
        let mut staged = Self { log: Vec::new(), has_lost_log: true, ..source.clone() };
        let logged: Clock = self.log.iter().flatten().map(|op| op.dot).collect();
        if !logged.covers(&self.applied.difference(&source.applied)) {
            staged.applied.union(&self.applied);
            staged.removed.union(&self.removed);
            staged.live.extend(self.live.clone());
            staged.live.retain(|dot, _| !staged.removed.contains(*dot));
        }
        let mut races = Races::default();
        self.log.iter().for_each(|unit| staged.replay(unit, &mut races));
        self.live = staged.live;
        self.applied = staged.applied;
        self.removed = staged.removed;
        self.time = self.time.max(source.time);
        self.has_lost_log = true;
        self.mend(if self.is(Wrong::ReplayNotChecked) { Races::default() } else { races });
    }

    pub(super) fn lose_log(&mut self) {
        self.log.clear();
        self.has_lost_log = true;
    }

    fn replay(&mut self, unit: &[Op], races: &mut Races) {
        let new: Unit = unit.iter().filter(|op| !self.applied.contains(op.dot)).cloned().collect();
        for op in &new {
            self.find_raced_resets(op, &mut races.floors);
            self.find_raced_logouts(op, &mut races.logged_out);
            self.apply(op);
        }
        self.log.extend((!new.is_empty()).then_some(new));
    }

    fn apply(&mut self, op: &Op) {
        self.removed.union(&op.removed);
        self.live.extend(op.version.clone().map(|version| (op.dot, version)));
        self.live.retain(|dot, _| !self.removed.contains(*dot));
        self.time = self.time.max(op.version.as_ref().map_or(0, |version| version.time));
        self.applied.insert(op.dot);
    }

    fn find_raced_resets(&self, op: &Op, floors: &mut Vec<Counted>) {
        floors.extend(&op.seen);
        let logged = || self.log.iter().flatten();
        if op.is_clear && !self.is(Wrong::ClearNotChecked) {
            let unseen = logged().filter(|it| !op.removed.contains(it.dot));
            floors
                .extend(unseen.filter(|it| op.removed.covers(&it.removed)).filter_map(Op::before));
        }
        let Some(before) = op.before().filter(|_| !self.is(Wrong::IncrementNotChecked)) else {
            return;
        };
        let is_reset = logged().any(|it| it.before().is_none() && it.removed.covers(&op.removed));
        // Without the log, absence must do. It proves nothing before the predecessor has come.
        let was_here = self.applied.covers(&op.removed) || self.is(Wrong::UnappliedMeansReset);
        if is_reset || self.has_lost_log && was_here && !self.has_entry(before.birth) {
            floors.push(before);
        }
    }

    fn find_raced_logouts(&self, op: &Op, logged_out: &mut Clock) {
        if !self.is(Wrong::LogoutNotChecked) {
            logged_out.union(&op.logged_out);
        }
        let logins = op.version.as_ref().and_then(|version| version.content.logins());
        let is_checked = self.options.deletes_win && !self.is(Wrong::OverwriteNotChecked);
        for login in logins.filter(|_| is_checked).into_iter().flat_map(Clock::dots) {
            let is_logged = self.log.iter().flatten().any(|it| it.logged_out.contains(login));
            // It may only have expired here. Without the log, the session is ended all the same.
            let is_absent = self.applied.contains(login) && !self.logins().contains(login);
            if is_logged || self.has_lost_log && is_absent {
                logged_out.insert(login);
            }
        }
    }

    /// Mints the floors and removals that races call for, as ordinary operations.
    fn mend(&mut self, Races { floors, logged_out }: Races) {
        for floor in floors {
            let is_higher = floor.totals.above(self.floor(floor.birth)) != Totals::NONE;
            if is_higher && self.has_entry(floor.birth) {
                let lower = self.removal(|it| it.floor().is_some() && it.is_of(floor.birth));
                self.insert(lower, Content::Floor(floor), NEVER);
            }
        }
        for birth in self.lone_floors().dots() {
            if !self.is(Wrong::LoneFloorKept) {
                self.mint(self.removal(|content| content.is_of(birth)));
            }
        }
        let is_ended = |logins: &Clock| logins.dots().any(|login| logged_out.contains(login));
        let removal = self.removal(|content| content.logins().is_some_and(is_ended));
        if !removal.removed.is_empty() {
            self.mint(Op { logged_out, ..removal });
        }
        if !self.open.is_empty() {
            self.end_unit();
        }
    }
}
