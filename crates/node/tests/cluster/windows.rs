//! The answers that an owner has on their way to a peer are bounded for each user.

use api::{Call, Level, Lifetime, Operation, Outcome, SetCondition, UserTag};
use node::{Event, RequestId};
use wire::Message;

use crate::net::{Net, call, id};

const MB: usize = 1 << 20;
const READS_COUNT: u64 = 40;

fn ordered(key: &str, read: Level, operation: Operation) -> Call {
    Call { read, write: Level::All, ..call(key, operation) }
}

/// A cluster with a long value, of which one user asks many copies through node 2.
fn flooded(read: Level) -> Net {
    let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 2_000);
    net.run(2_500);
    let (value, lifetime, condition) = (vec![0; MB], Lifetime::Forever, SetCondition::Always);
    let set = ordered("large", Level::One, Operation::Set { value, lifetime, condition });
    assert_eq!(net.ask(id(1), set), Outcome::Done);
    (0..READS_COUNT).for_each(|number| ask_as_greedy(&mut net, number, read));
    net
}

fn ask_as_greedy(net: &mut Net, number: u64, read: Level) {
    let request = RequestId::new(UserTag::of("greedy"), number);
    net.event(id(2), Event::Called { request, call: ordered("large", read, Operation::Get) });
}

fn answers_size(net: &Net) -> usize {
    let sizes = net.in_flight().map(|(.., message)| match message {
        Message::Forwarded { bytes, .. } => bytes.len(),
        _ => 0,
    });
    sizes.sum()
}

fn values_count(net: &mut Net) -> u64 {
    let replies = net.take_replies();
    replies.iter().filter(|(_, outcome, _)| matches!(outcome, Outcome::Value(_))).count() as u64
}

#[test]
fn long_answers_wait_for_the_link_and_those_of_another_user_do_not() {
    for read in [Level::LocalOne, Level::LocalQuorum] {
        let mut net = flooded(read);
        net.slow_down(id(1), 100);
        net.run(20);
        let other = net.ask_later(id(2), ordered("small", Level::LocalOne, Operation::Get));
        let mut size_max = 0;
        for elapsed_ms in 0..1_500 {
            if elapsed_ms == 120 {
                assert!(net.has_reply(other), "{read:?}");
            }
            net.run(1);
            size_max = size_max.max(answers_size(&net));
        }
        assert!((MB..13 * MB).contains(&size_max), "{read:?}: {} MB", size_max / MB);
        assert_eq!(values_count(&mut net), READS_COUNT, "{read:?}");
    }
}

#[test]
fn lost_answers_do_not_keep_a_window_full() {
    let mut net = flooded(Level::LocalOne);
    net.mute(id(2));
    net.run(100);
    net.unmute_all();
    net.run(2_500);
    net.take_replies();
    ask_as_greedy(&mut net, READS_COUNT, Level::LocalOne);
    net.run(50);
    assert_eq!(values_count(&mut net), 1);
}
