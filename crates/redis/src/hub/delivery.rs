//! Hands published messages to the subscribers of this node, so much in each turn.
//!
//! A message is delivered at once while the turn's allowance lasts, and waits in order otherwise.
//! Channels have a queue, and so have each user's patterns: costly ones delay only their own user.
//!
//! Invariant: a subscriber gets every message, or loses its connection.

use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use super::channels::{Message, Name};
use super::{ClientAction, ClientHub, Kind, Publication, Push};
use crate::client_info::ClientId;
use crate::glob;
use crate::work::Work;

/// The work that channels may take in one turn, and the patterns of all users together.
pub(super) const ALLOWANCE: u64 = 10 * Work::PHASE;
/// The cost of a push to one subscriber.
const PUSH_WORK: u64 = 15;

/// While more bytes wait for a user's patterns, each turn closes its client with the largest.
const BEHIND_SIZE: usize = 16 << 20;
/// When more bytes wait in a queue, its oldest message is dropped.
const QUEUE_SIZE_MAX: usize = 64 << 20;
/// The memory of a message besides its channel and payload.
const MESSAGE_SIZE: usize = 128;

/// The messages that some subscribers have not got yet.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    channels: Queue,
    patterns: BTreeMap<Rc<str>, PatternQueue>,
}

/// The messages that wait for the patterns of one user.
#[derive(Debug, Default)]
struct PatternQueue {
    queue: Queue,
    /// The last pattern that the first message was compared with.
    last_pattern: Option<Name>,
    /// How many subscribers the message that was compared last has had so far.
    matched_count: usize,
    /// The message that was queued last.
    last_message: Weak<Message>,
}

impl PatternQueue {
    /// How many subscribers the message that was published just now has had so far.
    fn count_of(&self, message: &Rc<Message>) -> usize {
        let waiting_count = self.queue.messages.len();
        let is_begun = waiting_count == 0 || waiting_count == 1 && self.last_pattern.is_some();
        let is_queued_here = self.last_message.as_ptr() == Rc::as_ptr(message);
        if is_begun && is_queued_here { self.matched_count } else { 0 }
    }
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Rc<Message>>,
    size: usize,
    /// The work done in this turn.
    spent: u64,
}

impl Queue {
    fn push(&mut self, message: &Rc<Message>) {
        self.size += message.charge.size();
        self.messages.push_back(Rc::clone(message));
    }

    fn pop(&mut self) -> Option<Rc<Message>> {
        self.messages.pop_front().inspect(|message| self.size -= message.charge.size())
    }

    /// The first message, if the turn's allowance is not used up.
    fn due(&self, allowance: u64) -> Option<Rc<Message>> {
        self.messages.front().filter(|_| self.spent < allowance).cloned()
    }

    fn is_over(&self, size: usize) -> bool {
        self.size > size && self.messages.len() > 1
    }
}

impl ClientHub {
    /// Publishes a message here and at all other nodes. Returns the number of its subscribers here,
    /// less those whose patterns are compared in a later turn.
    pub fn publish(&self, publication: Publication) -> usize {
        let message = self.message_of(publication);
        let count = self.deliver(&message);
        self.add_action(ClientAction::Publish(message));
        count
    }

    /// Delivers a message that was published at another node.
    pub fn deliver_locally(&self, publication: Publication) {
        self.deliver(&self.message_of(publication));
    }

    /// Renews the allowance of a turn, and continues with the messages that wait.
    pub fn begin_turn(&self) {
        let delivery = &mut *self.delivery.borrow_mut();
        delivery.channels.spent = 0;
        delivery.patterns.retain(|_, own| !own.queue.messages.is_empty());
        for (user, own) in &mut delivery.patterns {
            own.queue.spent = 0;
            if own.queue.is_over(BEHIND_SIZE) {
                let clients = self.channels.borrow().pattern_subscribers(user);
                self.cut_off(clients.into_iter().max_by_key(|one| one.1).map(|one| one.0));
            }
        }
        self.advance(delivery);
    }

    /// Whether messages wait for the next turn.
    pub fn has_undelivered(&self) -> bool {
        let delivery = self.delivery.borrow();
        !delivery.channels.messages.is_empty()
            || delivery.patterns.values().any(|own| !own.queue.messages.is_empty())
    }

    fn message_of(&self, publication: Publication) -> Rc<Message> {
        let size = MESSAGE_SIZE + publication.channel.len() + publication.payload.len();
        self.work.spend_step(size, 0);
        Rc::new(Message { publication, charge: self.memory.hold(size) })
    }

    fn deliver(&self, message: &Rc<Message>) -> usize {
        let Publication { kind, channel, .. } = &message.publication;
        let count = self.channels.borrow().subscribers(*kind, channel).len();
        if count == 0 && self.channels.borrow().pattern_users().next().is_none() {
            return 0;
        }
        let mut delivery = self.delivery.borrow_mut();
        if count > 0 {
            delivery.channels.push(message);
        }
        let is_plain = *kind == Kind::Channel;
        for user in self.channels.borrow().pattern_users().filter(|_| is_plain) {
            let own = delivery.patterns.entry(Rc::clone(user)).or_default();
            own.queue.push(message);
            own.last_message = Rc::downgrade(message);
        }
        self.advance(&mut delivery);
        let matched_count: usize =
            delivery.patterns.values().map(|own| own.count_of(message)).sum();
        self.drop_overflow(&mut delivery);
        drop(delivery);
        if self.has_undelivered() {
            // The publisher's share of the turn ends, so that it cannot run far ahead.
            self.work.spend(Work::PHASE);
        }
        count + matched_count
    }

    fn advance(&self, delivery: &mut Delivery) {
        let channels = self.channels.borrow();
        while let Some(message) = delivery.channels.due(ALLOWANCE) {
            let before = self.work.spent();
            let Publication { kind, channel, .. } = &message.publication;
            self.push_to(channels.subscribers(*kind, channel), &message, None);
            delivery.channels.spent += self.work.spent() - before;
            delivery.channels.pop();
        }
        let allowance = ALLOWANCE.div_ceil(delivery.patterns.len().max(1) as u64);
        for (user, own) in &mut delivery.patterns {
            self.advance_patterns(user, own, allowance);
        }
    }

    fn advance_patterns(&self, user: &str, own: &mut PatternQueue, allowance: u64) {
        let channels = self.channels.borrow();
        while let Some(message) = own.queue.due(allowance) {
            let (before, last) = (self.work.spent(), own.last_pattern.take());
            let share = self.work.share(allowance - own.queue.spent);
            if last.is_none() {
                own.matched_count = 0;
            }
            for (pattern, clients) in channels.patterns_after(user, last.as_deref()) {
                if glob::matches_counted(pattern, &message.publication.channel, &self.work) {
                    self.push_to(clients, &message, Some(pattern));
                    own.matched_count += clients.len();
                }
                if self.work.has_used(share) {
                    own.last_pattern = Some(Rc::clone(pattern));
                    break;
                }
            }
            own.queue.spent += self.work.spent() - before;
            if own.last_pattern.is_none() {
                own.queue.pop();
            }
        }
    }

    pub(super) fn push_to<'a>(
        &self,
        clients: impl IntoIterator<Item = &'a ClientId>,
        message: &Rc<Message>,
        pattern: Option<&Name>,
    ) {
        for client in clients {
            self.work.spend(PUSH_WORK);
            let push = Push::Message { message: Rc::clone(message), pattern: pattern.cloned() };
            self.add_action(ClientAction::Push(*client, push));
        }
    }

    /// Drops the messages that a queue has no room for, and closes their possible recipients.
    fn drop_overflow(&self, delivery: &mut Delivery) {
        while delivery.channels.is_over(QUEUE_SIZE_MAX)
            && let Some(message) = delivery.channels.pop()
        {
            let Publication { kind, channel, .. } = &message.publication;
            let clients = self.channels.borrow().subscribers(*kind, channel).clone();
            self.cut_off(clients);
        }
        let overflowing =
            delivery.patterns.extract_if(.., |_, own| own.queue.is_over(QUEUE_SIZE_MAX));
        for (user, _) in overflowing {
            let clients = self.channels.borrow().pattern_subscribers(&user);
            self.cut_off(clients.into_iter().map(|(client, _)| client));
        }
    }

    fn cut_off(&self, clients: impl IntoIterator<Item = ClientId>) {
        for client in clients {
            self.unsubscribe_all(client);
            self.add_action(ClientAction::Close(client));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Account;

    const PLAIN: ClientId = ClientId(1);
    const MODEST: ClientId = ClientId(2);
    const COSTLY: ClientId = ClientId(3);

    fn subscribe(hub: &ClientHub, client: ClientId, kind: Kind, name: &[u8]) {
        let mut channels = hub.channels.borrow_mut();
        channels.subscribe((client, &Account::default()), kind, &[name], 0, |_, _| {}).unwrap();
    }

    /// A channel, and a hub in which comparing it with all patterns takes several turns.
    fn crowded() -> (Vec<u8>, ClientHub) {
        let (channel, hub) = (vec![b'a'; 500], ClientHub::default());
        subscribe(&hub, PLAIN, Kind::Channel, &channel);
        subscribe(&hub, MODEST, Kind::Pattern, b"a*");
        for number in 0..600 {
            let pattern = format!("*{}{number}", "a".repeat(100));
            subscribe(&hub, COSTLY, Kind::Pattern, pattern.as_bytes());
        }
        (channel, hub)
    }

    fn publish(hub: &ClientHub, channel: &[u8], payload: Vec<u8>) -> usize {
        hub.publish(Publication { kind: Kind::Channel, channel: channel.to_vec(), payload })
    }

    /// The first byte of each message that a client gets, and `None` where it is closed.
    fn told(actions: &[ClientAction], client: ClientId) -> Vec<Option<u8>> {
        let told = actions.iter().filter_map(|action| match action {
            ClientAction::Push(to, Push::Message { message, .. }) if *to == client => {
                Some(Some(message.publication.payload[0]))
            }
            ClientAction::Close(closed) if *closed == client => Some(None),
            _ => None,
        });
        told.collect()
    }

    #[test]
    fn channels_patterns_and_shard_channels_are_counted_apart() {
        let hub = ClientHub::default();
        subscribe(&hub, PLAIN, Kind::Channel, b"news");
        subscribe(&hub, MODEST, Kind::Pattern, b"n*");
        subscribe(&hub, COSTLY, Kind::Shard, b"news");
        assert_eq!((publish(&hub, b"news", vec![1]), publish(&hub, b"other", vec![2])), (2, 0));
        let sharded = Publication { kind: Kind::Shard, channel: b"news".into(), payload: vec![3] };
        assert_eq!(hub.publish(sharded), 1);
        let actions = hub.take_actions();
        let all = [PLAIN, MODEST, COSTLY].map(|client| told(&actions, client));
        assert_eq!(all, [[Some(1)], [Some(1)], [Some(3)]]);
    }

    #[test]
    fn costly_patterns_are_compared_over_several_turns_and_delay_no_plain_subscriber() {
        let (channel, hub) = crowded();
        (1..=2).for_each(|number| _ = publish(&hub, &channel, vec![number]));
        assert!(hub.work.spent() < 2 * ALLOWANCE);
        let mut actions = hub.take_actions();
        assert_eq!(told(&actions, PLAIN), [Some(1), Some(2)]);
        while hub.has_undelivered() {
            let share = hub.work.share(2 * ALLOWANCE);
            hub.begin_turn();
            assert!(!hub.work.has_used(share));
        }
        actions.extend(hub.take_actions());
        assert!(hub.work.spent() > 5 * ALLOWANCE);
        assert_eq!(told(&actions, MODEST), [Some(1), Some(2)]);
    }

    #[test]
    fn whoever_makes_messages_pile_up_is_closed_and_the_others_get_them_all() {
        let (channel, hub) = crowded();
        (0..20).for_each(|number| _ = publish(&hub, &channel, vec![number; 1 << 20]));
        hub.begin_turn();
        let actions = hub.take_actions();
        assert_eq!(told(&actions, COSTLY), [None]);
        assert_eq!(told(&actions, MODEST), (0..20).map(Some).collect::<Vec<_>>());
    }

    #[test]
    fn costly_patterns_neither_delay_nor_close_a_subscriber_of_another_user() {
        let ((channel, hub), other) = (crowded(), ClientId(4));
        let account = hub.memory.open(0, || {});
        account.log_in("other");
        let subscribed = hub.channels.borrow_mut().subscribe(
            (other, &account),
            Kind::Pattern,
            &[b"a*"],
            0,
            |_, _| {},
        );
        subscribed.unwrap();
        for number in 0..70 {
            assert!(publish(&hub, &channel, vec![number; 1 << 20]) >= 2);
            assert_eq!(told(&hub.take_actions(), other), [Some(number)]);
        }
    }

    #[test]
    fn no_message_is_dropped_unless_its_subscribers_are_closed() {
        let (channel, hub) = crowded();
        (0..70).for_each(|number| _ = publish(&hub, &channel, vec![number; 1 << 20]));
        assert_eq!(told(&hub.take_actions(), MODEST), [None]);
        assert_eq!(hub.memory.size(), 0);
    }
}
