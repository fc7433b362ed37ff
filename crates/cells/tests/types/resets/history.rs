//! The specification: what a site must show, computed from all the events that it knows.
//!
//! A write *stands* unless a removal or an overwrite has seen it. Its *stamp* is the deadline that
//! its writer found. A *setting* is an `EXPIRE`, a `PERSIST`, or the "never" of a creation. The key
//! ends at the latest standing setting, unless a write that was made after that has a later stamp.

use std::collections::BTreeMap;

use causality::Actor;

use super::commands::{Command, Field, NEVER, Options, STRING, Shown, Time, Totals, View};

/// A set of events, one bit for each.
pub(super) type Events = u128;

/// What a command has done, apart from how that is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    /// `logins` are the `SET`s that created the key, and of which this one is an overwrite.
    Set {
        value: u64,
        logins: Events,
    },
    Put {
        field: Field,
        value: u64,
    },
    Add {
        field: Field,
        by: Totals,
    },
    Remove {
        field: Field,
    },
    /// It ends every overwrite of `logins`, seen or not.
    Delete {
        logins: Events,
    },
    Setting,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) id: Events,
    pub(super) saw: Events,
    pub(super) actor: Actor,
    pub(super) time: Time,
    pub(super) act: Act,
    /// The deadline of a setting, or the stamp of a write.
    pub(super) deadline: Time,
}

/// An event without its place in the history.
pub(super) struct Deed {
    pub(super) act: Act,
    pub(super) deadline: Time,
}

/// The events that stand, of some that are known.
pub(super) struct History {
    standing: Vec<Event>,
    options: Options,
}

impl Event {
    const fn has_seen(&self, other: &Self) -> bool {
        self.saw & other.id != 0
    }

    fn ends(&self, other: &Self) -> bool {
        match (self.act, other.act) {
            (Act::Delete { logins }, Act::Set { logins: own, .. }) if logins & own != 0 => true,
            _ if !self.has_seen(other) => false,
            (Act::Delete { .. } | Act::Set { .. }, _) | (Act::Setting, Act::Setting) => true,
            (Act::Put { field, .. } | Act::Remove { field }, _) => other.field() == Some(field),
            _ => false,
        }
    }

    /// The field of an element or an increment.
    const fn field(&self) -> Option<Field> {
        match self.act {
            Act::Put { field, .. } | Act::Add { field, .. } => Some(field),
            _ => None,
        }
    }

    /// The field and the value of a write that competes with concurrent ones.
    const fn written(&self) -> Option<(Field, u64)> {
        match self.act {
            Act::Set { value, .. } => Some((STRING, value)),
            Act::Put { field, value } => Some((field, value)),
            _ => None,
        }
    }
}

impl History {
    pub(super) fn of(known: &[Event], options: Options) -> Self {
        let is_standing = |event: &&Event| {
            !matches!(event.act, Act::Delete { .. } | Act::Remove { .. })
                && !known.iter().any(|other| other.ends(event))
        };
        Self { standing: known.iter().filter(is_standing).copied().collect(), options }
    }

    /// Before its deadline a key shows all standing writes, and afterwards none.
    pub(super) fn view(&self, now: Time) -> Option<View> {
        let deadline = self.deadline().filter(|deadline| now < *deadline)?;
        let mut fields: BTreeMap<Field, Shown> = BTreeMap::new();
        let mut by_rank = self.standing.clone();
        by_rank.sort_by_key(|event| (event.time, event.written()));
        for event in by_rank {
            if let Some((field, value)) = event.written() {
                fields.entry(field).or_default().value = Some(value);
            } else if let Act::Add { field, by } = event.act {
                let shown = fields.entry(field).or_default();
                shown.counted = shown.counted.add(by);
            }
        }
        Some(View { fields, deadline })
    }

    /// What a command does. `next` is the id that its first event will get.
    pub(super) fn deeds(&self, now: Time, command: Command, next: Events) -> Vec<Deed> {
        let view = self.view(now);
        let deed = |act, deadline| Deed { act, deadline };
        let delete = |logins| deed(Act::Delete { logins }, NEVER);
        let act = match (command, &view) {
            (Command::Expire { .. }, None) => return Vec::new(),
            (Command::Expire { deadline: NEVER }, Some(view)) if view.deadline == NEVER => {
                return Vec::new();
            }
            (Command::Expire { deadline }, _) => return vec![deed(Act::Setting, deadline)],
            (Command::Set { value, deadline }, _) => {
                let inherited = if view.is_some() { self.logins() } else { 0 };
                let logins = if inherited == 0 { next } else { inherited };
                return vec![deed(Act::Set { value, logins }, deadline)];
            }
            (Command::Delete, _) if self.options.deletes_win => return vec![delete(self.logins())],
            (Command::Delete, _) | (Command::Remove { .. }, None) => return vec![delete(0)],
            (Command::Remove { field }, Some(view)) if view.has_only(field) => {
                return vec![delete(0)];
            }
            (Command::Remove { field }, Some(view)) if !view.fields.contains_key(&field) => {
                return Vec::new();
            }
            (Command::Remove { field }, _) => Act::Remove { field },
            (Command::Put { field, value }, _) => Act::Put { field, value },
            (Command::Add { field, by }, _) => Act::Add { field, by },
        };
        let mut deeds = Vec::new();
        let deadline = view.as_ref().map_or(NEVER, |view| view.deadline);
        if view.is_none() {
            deeds.push(delete(0));
        }
        if view.map_or(self.options.states_creation, |_| !self.is_stated(deadline)) {
            deeds.push(deed(Act::Setting, deadline));
        }
        deeds.push(deed(act, deadline));
        deeds
    }

    fn deadline(&self) -> Option<Time> {
        if self.parts().next().is_none() {
            let winner = self.values().max_by_key(|value| (value.time, value.written()))?;
            return Some(self.deadline_of(winner));
        }
        let stated = self.stated();
        let is_late = |part: &&Event| {
            stated.is_none_or(|stated| part.time >= stated.saturating_add(self.options.slack))
                && self.given(part).is_none()
        };
        self.parts().filter(is_late).map(|part| part.deadline).chain(stated).max()
    }

    fn stated(&self) -> Option<Time> {
        let of_values = self.values().map(|value| self.deadline_of(value));
        self.settings().map(|setting| setting.deadline).chain(of_values).max()
    }

    /// Whether the key's deadline follows without a look at stamps.
    fn is_stated(&self, deadline: Time) -> bool {
        let is_unstamped = || self.parts().all(|part| part.deadline == NEVER);
        self.stated().map_or_else(is_unstamped, |stated| stated == deadline)
    }

    fn deadline_of(&self, value: &Event) -> Time {
        self.given(value).unwrap_or(value.deadline)
    }

    /// The latest deadline of the settings that have seen a write.
    fn given(&self, write: &Event) -> Option<Time> {
        self.settings().filter(|it| it.has_seen(write)).map(|setting| setting.deadline).max()
    }

    fn logins(&self) -> Events {
        let of = |event: &Event| if let Act::Set { logins, .. } = event.act { logins } else { 0 };
        self.standing.iter().fold(0, |all, event| all | of(event))
    }

    fn values(&self) -> impl Iterator<Item = &Event> {
        self.standing.iter().filter(|event| matches!(event.act, Act::Set { .. }))
    }

    fn settings(&self) -> impl Iterator<Item = &Event> {
        self.standing.iter().filter(|event| event.act == Act::Setting)
    }

    /// The elements, and each actor's last increment of each field.
    fn parts(&self) -> impl Iterator<Item = &Event> {
        let is_continued = |part: &Event| {
            let adds = self.standing.iter().filter(|it| matches!(it.act, Act::Add { .. }));
            let mut own = adds.filter(|it| it.actor == part.actor && it.field() == part.field());
            matches!(part.act, Act::Add { .. }) && own.any(|later| later.has_seen(part))
        };
        self.standing.iter().filter(move |part| part.field().is_some() && !is_continued(part))
    }
}
