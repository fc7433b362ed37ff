//! Keyspace notifications: changes to keys, published on channels.
//!
//! A change is published once, by the node whose client made it, to subscribers on all nodes. That
//! node's `notify-keyspace-events` selects the events. Replicated operations are not published
//! again. An expiry or eviction is published by the node responsible for the key's shard.

use api::bounded::BoundedOperation;
use api::streams::{StreamOperation, StreamOutcome};
use api::{
    Call, FieldAction, KEYSPACE_COUNT, Lifetime, ListEnd, ListOperation, Operation, Order, Outcome,
    Part, Score, SetCondition, StringOperation, TextOperation, ZsetOperation,
};
use cells::Keyspace;

use super::channels::{Kind, Publication};
use crate::client_info::Database;

/// The class characters in display order. Those that `A` includes come first.
const CLASSES: &str = "g$lshzxetdnKEm";
/// How many classes `A` includes.
const ALL_COUNT: usize = 10;
/// Bit masks of the classes in `A`, and of the two channel kinds.
const ALL: u16 = (1 << ALL_COUNT) - 1;
const CHANNELS: u16 = bit(b'K') | bit(b'E');

/// The keyspace events that are published: a value of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventClasses(pub(crate) u16);

/// A possible keyspace event. The call's outcome decides whether it is published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    keyspace: Keyspace,
    key: Vec<u8>,
    class: char,
    name: &'static str,
    /// The index of its part, if the call is a batch.
    part: Option<usize>,
    /// The operation has a condition, whose result is in the outcome.
    is_conditional: bool,
    /// The call returns the previous value, and writes only if there is none.
    needs_absent: bool,
}

/// The bit of a class character; 0 if it is unknown.
const fn bit(letter: u8) -> u16 {
    let (classes, mut at) = (CLASSES.as_bytes(), 0);
    while at < classes.len() {
        if classes[at] == letter {
            return 1 << at;
        }
        at += 1;
    }
    0
}

impl EventClasses {
    /// Parses the parameter; `None` if a character is unknown.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bit = |letter: char| match letter {
            'A' => Some(ALL),
            letter => CLASSES.find(letter).map(|at| 1 << at),
        };
        text.chars().try_fold(0, |all, letter| Some(all | bit(letter)?)).map(Self)
    }

    /// Formats the parameter as Redis does.
    pub(crate) fn show(self) -> String {
        let (head, skipped) = if self.0 & ALL == ALL { ("A", ALL_COUNT) } else { ("", 0) };
        let others =
            CLASSES.char_indices().filter(|(at, _)| *at >= skipped && self.0 >> at & 1 == 1);
        head.chars().chain(others.map(|(_, letter)| letter)).collect()
    }

    pub(crate) fn has(self, letter: char) -> bool {
        CLASSES.find(letter).is_some_and(|at| self.0 >> at & 1 == 1)
    }

    /// Whether at least one event class and one channel kind are enabled.
    pub(crate) fn is_enabled(self) -> bool {
        self.0 & CHANNELS != 0 && self.0 & ALL != 0
    }

    /// Returns the messages to publish for a call and its outcome.
    #[must_use]
    pub fn messages(self, call: &Call, outcome: &Outcome) -> Vec<Publication> {
        let events = if self.is_enabled() { events_of(call) } else { Vec::new() };
        events
            .iter()
            .filter(|event| event.has_happened(outcome))
            .flat_map(|event| self.messages_of(event))
            .collect()
    }

    /// Returns the enabled keyspace and keyevent messages for an event.
    pub(crate) fn messages_of(self, event: &KeyEvent) -> impl Iterator<Item = Publication> + use<> {
        let KeyEvent { keyspace, key, class, name, .. } = event.clone();
        let database = (0..KEYSPACE_COUNT).find(|at| Database(*at).keyspace() == keyspace);
        let wanted = database.filter(|_| self.has(class)).into_iter();
        let (on_key, on_event) = (self.has('K'), self.has('E'));
        wanted.flat_map(move |database| {
            let channel = |word: &str, rest: &[u8]| {
                [format!("__{word}@{database}__:").as_bytes(), rest].concat()
            };
            let message = |channel, payload: &[u8]| Publication {
                kind: Kind::Channel,
                channel,
                payload: payload.to_vec(),
            };
            let of_key = on_key.then(|| message(channel("keyspace", &key), name.as_bytes()));
            let of_event = on_event.then(|| message(channel("keyevent", name.as_bytes()), &key));
            of_key.into_iter().chain(of_event)
        })
    }
}

/// Returns the events that a call may cause.
#[must_use]
pub fn events_of(call: &Call) -> Vec<KeyEvent> {
    let of = |keyspace: Keyspace, key: &[u8], operation: &Operation, part| {
        let is_conditional =
            matches!(
                operation,
                Operation::String(StringOperation::IfEqual { .. })
                    | Operation::String(StringOperation::Exchange {
                        condition: SetCondition::IfPresent,
                        ..
                    })
                    | Operation::Zset(ZsetOperation::Replace { .. })
                    | Operation::Fields(_)
                    | Operation::MapSetAbsent { .. }
                    | Operation::List(ListOperation::Push { .. } | ListOperation::Insert { .. })
            ) || matches!(operation.on_bounded(), Some(BoundedOperation::Take { .. }));
        let needs_absent = matches!(
            operation,
            Operation::String(StringOperation::Exchange { condition: SetCondition::IfAbsent, .. })
        );
        let event = |(class, name)| KeyEvent {
            keyspace,
            key: key.to_vec(),
            class,
            name,
            part,
            is_conditional,
            needs_absent,
        };
        names(operation).into_iter().map(event).collect::<Vec<_>>()
    };
    match &call.operation {
        Operation::Batch(batch) => {
            let parts = batch.parts.iter().enumerate();
            let of_part =
                |(at, one): (usize, &Part)| of(one.keyspace, &one.key, &one.operation, Some(at));
            parts.flat_map(of_part).collect()
        }
        operation => of(call.keyspace, &call.key, operation, None),
    }
}

impl KeyEvent {
    /// A key has expired.
    #[must_use]
    pub fn expired(key: (Keyspace, Vec<u8>)) -> Self {
        Self::unconditional(key, 'x', "expired")
    }

    /// A key was evicted.
    #[must_use]
    pub fn evicted(key: (Keyspace, Vec<u8>)) -> Self {
        Self::unconditional(key, 'e', "evicted")
    }

    fn unconditional(
        (keyspace, key): (Keyspace, Vec<u8>),
        class: char,
        name: &'static str,
    ) -> Self {
        Self { keyspace, key, class, name, part: None, is_conditional: false, needs_absent: false }
    }

    /// Whether the call's outcome shows that the event occurred.
    #[must_use]
    pub fn has_happened(&self, outcome: &Outcome) -> bool {
        match (self.part, outcome) {
            (Some(part), Outcome::Batch(outcomes)) => {
                outcomes.get(part).is_some_and(|outcome| self.is_done_by(outcome))
            }
            (Some(_), _) => false,
            (None, outcome) => self.is_done_by(outcome),
        }
    }

    fn is_done_by(&self, outcome: &Outcome) -> bool {
        // For these events an integer outcome counts changes, so 0 means no event.
        let counts = matches!(
            self.name,
            "del" | "expire" | "persist" | "sadd" | "srem" | "hdel" | "zrem" | "lrem" | "pfadd"
        ) || self.class == 't' && self.name != "xgroup-delconsumer";
        match outcome {
            Outcome::Failed(_) | Outcome::Nothing => false,
            Outcome::Value(_) | Outcome::Integer(..=0) if self.is_conditional => false,
            Outcome::Integers(each) if self.name == "hdel" => each.contains(&2),
            Outcome::Integers(each) => each.contains(&1),
            Outcome::Optionals(each) if self.is_conditional => each.iter().any(Option::is_some),
            Outcome::Optionals(each) if self.needs_absent => each.iter().all(Option::is_none),
            Outcome::Integer(count) => !counts || *count > 0,
            Outcome::Stream(outcome) if self.name == "xtrim" => {
                matches!(**outcome, StreamOutcome::Added { trimmed_count: 1.., .. })
            }
            Outcome::Values(values) => !values.is_empty(),
            Outcome::Scored(members) => !members.is_empty(),
            Outcome::Scores(scores) => scores.iter().any(Option::<Score>::is_some),
            _ => true,
        }
    }
}

/// The class and name of each event that an operation may cause.
fn names(operation: &Operation) -> Vec<(char, &'static str)> {
    let one = |class, name| vec![(class, name)];
    let expires = |lifetime: &Lifetime| matches!(lifetime, Lifetime::Until(_));
    match operation {
        Operation::Set { lifetime, .. }
        | Operation::String(StringOperation::IfEqual { then: Some((_, lifetime)), .. })
        | Operation::String(StringOperation::Exchange { lifetime, .. }) => {
            let mut all = one('$', "set");
            all.extend(expires(lifetime).then_some(('g', "expire")));
            all
        }
        Operation::Increment { .. } => one('$', "incrby"),
        Operation::Bounded(operation) => match **operation {
            BoundedOperation::Add { .. } => one('d', "bounded.add"),
            BoundedOperation::Take { amount: 1.., .. } => one('d', "bounded.take"),
            _ => Vec::new(),
        },
        Operation::Delete
        | Operation::String(StringOperation::Take | StringOperation::IfEqual { .. }) => {
            one('g', "del")
        }
        Operation::ExpireAt { .. } | Operation::ExpireIf { .. } => one('g', "expire"),
        Operation::Persist => one('g', "persist"),
        Operation::SetAdd { .. } | Operation::SetReplace { .. } => one('s', "sadd"),
        Operation::SetRemove { .. } => one('s', "srem"),
        Operation::SetPop { .. } => one('s', "spop"),
        Operation::MapSet { .. }
        | Operation::MapReplace { .. }
        | Operation::MapSetAbsent { .. } => one('h', "hset"),
        Operation::MapRemove { .. } => one('h', "hdel"),
        Operation::MapIncrement { .. } => one('h', "hincrby"),
        Operation::MapIncrementDecimal { .. } => one('h', "hincrbyfloat"),
        Operation::SketchAdd { .. } | Operation::SketchMerge { .. } => one('$', "pfadd"),
        Operation::String(operation) => match operation {
            StringOperation::Touch { lifetime } if expires(lifetime) => one('g', "expire"),
            StringOperation::Touch { lifetime: Lifetime::Forever } => one('g', "persist"),
            StringOperation::Append { .. } => one('$', "append"),
            StringOperation::Overwrite { bytes, .. } if !bytes.is_empty() => one('$', "setrange"),
            StringOperation::IncrementDecimal { .. } => one('$', "incrbyfloat"),
            StringOperation::SetBit { .. } | StringOperation::BitFields { .. } => {
                one('$', "setbit")
            }
            StringOperation::Resolve { .. } => one('$', "set"),
            _ => Vec::new(),
        },
        Operation::Fields(operation) => {
            names_on_fields(&operation.action).iter().map(|name| ('h', *name)).collect()
        }
        Operation::Stream(operation) => {
            names_on_stream(operation).iter().map(|name| ('t', *name)).collect()
        }
        Operation::List(operation) => {
            names_on_list(operation).into_iter().map(|name| ('l', name)).collect()
        }
        Operation::Text(operation) if changes_text(operation) => one('d', "text.edit"),
        Operation::Zset(operation) => match operation {
            ZsetOperation::Add { .. } | ZsetOperation::Replace { .. } => one('z', "zadd"),
            ZsetOperation::Increment { .. } => one('z', "zincr"),
            ZsetOperation::Remove { .. } | ZsetOperation::RemoveIn { .. } => one('z', "zrem"),
            ZsetOperation::Pop { order: Order::Rising, .. } => one('z', "zpopmin"),
            ZsetOperation::Pop { .. } => one('z', "zpopmax"),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn changes_text(operation: &TextOperation) -> bool {
    match operation {
        TextOperation::Edit { splices, .. } => {
            splices.iter().any(|splice| splice.delete > 0 || !splice.insert.is_empty())
        }
        TextOperation::Replace { .. } => true,
        TextOperation::Get | TextOperation::GetWithContext | TextOperation::Length => false,
    }
}

fn names_on_list(operation: &ListOperation) -> Vec<&'static str> {
    let push = |end| if end == ListEnd::Front { "lpush" } else { "rpush" };
    let pop = |end| if end == ListEnd::Front { "lpop" } else { "rpop" };
    match operation {
        ListOperation::Push { end, values, .. } if !values.is_empty() => vec![push(*end)],
        ListOperation::Pop { end, .. } => vec![pop(*end)],
        ListOperation::Rotate { from, to } => vec![push(*to), pop(*from)],
        ListOperation::Replace { .. } => vec!["rpush"],
        ListOperation::Set { .. } => vec!["lset"],
        ListOperation::Remove { .. } => vec!["lrem"],
        ListOperation::Insert { .. } => vec!["linsert"],
        ListOperation::Trim { .. } => vec!["ltrim"],
        ListOperation::Push { .. }
        | ListOperation::Count
        | ListOperation::Range { .. }
        | ListOperation::Get { .. }
        | ListOperation::Find { .. } => Vec::new(),
    }
}

const fn names_on_stream(operation: &StreamOperation) -> &'static [&'static str] {
    match operation {
        StreamOperation::Add { .. } => &["xadd", "xtrim"],
        StreamOperation::Replace(_) => &["xadd"],
        StreamOperation::Trim(_) => &["xtrim"],
        StreamOperation::Delete(_) => &["xdel"],
        StreamOperation::SetLastId { .. } => &["xsetid"],
        StreamOperation::CreateGroup { .. } => &["xgroup-create"],
        StreamOperation::MoveGroup { .. } => &["xgroup-setid"],
        StreamOperation::DestroyGroup(_) => &["xgroup-destroy"],
        StreamOperation::CreateConsumer(_) => &["xgroup-createconsumer"],
        StreamOperation::RemoveConsumer(_) => &["xgroup-delconsumer"],
        _ => &[],
    }
}

const fn names_on_fields(action: &FieldAction) -> &'static [&'static str] {
    match action {
        FieldAction::Expire { .. } => &["hexpire", "hdel"],
        FieldAction::Persist | FieldAction::Touch(Lifetime::Forever) => &["hpersist"],
        FieldAction::Touch(Lifetime::Until(at)) if at.0 == 0 => &["hdel"],
        FieldAction::Touch(Lifetime::Until(_)) => &["hexpire"],
        FieldAction::Set { lifetime: Lifetime::Until(_), .. } => &["hset", "hexpire"],
        FieldAction::Set { .. } => &["hset"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(operation: Operation) -> Call {
        let level = api::Level::One;
        let (session, staleness) = (None, None);
        Call {
            keyspace: Database(2).keyspace(),
            key: b"k".to_vec(),
            read: level,
            write: level,
            session,
            staleness,
            order: api::CallOrder::Primary,
            operation,
        }
    }

    #[test]
    fn a_rotation_is_a_push_and_a_pop_and_an_empty_push_is_nothing() {
        let (from, to) = (ListEnd::Front, ListEnd::Back);
        let rotate = Operation::List(ListOperation::Rotate { from, to });
        assert_eq!(names(&rotate), [('l', "rpush"), ('l', "lpop")]);
        let push = ListOperation::Push { end: to, values: Vec::new(), rule: api::PushRule::Always };
        assert_eq!(names(&Operation::List(push)), []);
    }

    #[test]
    fn the_parameter_is_shown_as_redis_shows_it() {
        for (typed, shown) in [
            ("KEA", "AKE"),
            ("Kx", "xK"),
            ("", ""),
            ("Elg", "glE"),
            ("Kg$lshzxetd", "AK"),
            ("nKE", "nKE"),
            ("mE", "Em"),
        ] {
            assert_eq!(EventClasses::parse(typed).unwrap().show(), shown, "{typed}");
        }
        assert_eq!(EventClasses::parse("KQ"), None);
        assert!(!EventClasses::parse("KE").unwrap().is_enabled());
        assert!(!EventClasses::parse("A").unwrap().is_enabled());
        assert!(EventClasses::parse("Es").unwrap().is_enabled());
    }

    #[test]
    fn only_real_changes_publish_keyspace_and_keyevent_messages() {
        let [event] = &events_of(&call(Operation::SetAdd { members: vec![b"m".to_vec()] }))[..]
        else {
            panic!("one event")
        };
        let message = |classes: &str| -> Vec<String> {
            let message = EventClasses::parse(classes).unwrap().messages_of(event);
            let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
            message
                .map(|message| format!("{} {}", text(message.channel), text(message.payload)))
                .collect()
        };
        assert_eq!(message("KEs"), ["__keyspace@2__:k sadd", "__keyevent@2__:sadd k"]);
        assert_eq!(message("KE$"), Vec::<String>::new());
        assert!(event.has_happened(&Outcome::Integer(1)));
        assert!(!event.has_happened(&Outcome::Integer(0)), "it was there");
        assert!(!event.has_happened(&Outcome::Nothing));
        let sum = &events_of(&call(Operation::Increment { by: 1 }))[0];
        assert!(sum.has_happened(&Outcome::Integer(0)), "a sum of 0 is one");
    }

    #[test]
    fn a_conditional_write_that_wrote_nothing_is_no_event() {
        let bytes = || b"v".to_vec();
        let rule = api::PushRule::IfPresent;
        let push = |end| Operation::List(ListOperation::Push { end, values: vec![bytes()], rule });
        let side = api::ListSide::Before;
        for operation in [
            push(ListEnd::Front),
            push(ListEnd::Back),
            Operation::List(ListOperation::Insert { side, pivot: bytes(), value: bytes() }),
            Operation::MapSetAbsent { field: bytes(), value: bytes() },
        ] {
            let event = &events_of(&call(operation))[0];
            assert!(!event.has_happened(&Outcome::Integer(0)), "{}", event.name);
            assert!(!event.has_happened(&Outcome::Integer(-1)), "{}", event.name);
            assert!(event.has_happened(&Outcome::Integer(1)), "{}", event.name);
        }
        for (condition, if_absent, if_present) in [
            (SetCondition::Always, true, true),
            (SetCondition::IfAbsent, true, false),
            (SetCondition::IfPresent, false, true),
        ] {
            let set =
                StringOperation::Exchange { value: bytes(), lifetime: Lifetime::Keep, condition };
            let event = &events_of(&call(Operation::String(set)))[0];
            assert_eq!(event.has_happened(&Outcome::Optionals(vec![None])), if_absent);
            assert_eq!(event.has_happened(&Outcome::Optionals(vec![Some(bytes())])), if_present);
        }
        let nothing = StringOperation::Overwrite { offset: 0, bytes: Vec::new() };
        assert!(events_of(&call(Operation::String(nothing))).is_empty());
    }
}
