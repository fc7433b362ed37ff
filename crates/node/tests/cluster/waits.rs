//! `WAIT`: the count of owners that have a session's writes is never too high.

use std::assert_matches;

use api::{Call, CallOrder, Level, Operation, Outcome, SessionId};
use node::Event;
use wire::{ControlMessage, Message};

use crate::net::{Net, call, id};

const SESSION: SessionId = SessionId(1);

fn start() -> Net {
    let mut net = Net::start(&[3], 1);
    net.run(3_000);
    net
}

fn write(net: &mut Net, node: u32) {
    let call = Call { session: Some(SESSION), ..call("k", Operation::Increment { by: 1 }) };
    assert_matches!(net.ask(id(node), call), Outcome::Integer(_));
}

/// Waits a little for three owners, and returns the last count.
fn wait(net: &mut Net, node: u32, is_durable: bool) -> u64 {
    let wait = net.nodes.get_mut(&id(node)).unwrap().begin_wait(SESSION, 3, is_durable);
    net.event(id(node), Event::Woken);
    net.run(300);
    net.waits.iter().rfind(|one| one.wait == wait).expect("a count is reported").reached
}

#[test]
fn an_owner_counts_once_it_has_the_write() {
    for node in [1, 2] {
        let mut net = start();
        net.isolate(id(3));
        write(&mut net, node);
        assert_eq!(wait(&mut net, node, false), 2);
        net.heal();
        net.run(5_000);
        assert_eq!(net.waits.last().unwrap().reached, 3);
    }
}

#[test]
fn ending_a_session_cancels_its_wait() {
    let mut net = start();
    net.isolate(id(3));
    write(&mut net, 1);
    assert_eq!(wait(&mut net, 1, false), 2);
    net.nodes.get_mut(&id(1)).unwrap().end_session(SESSION);
    net.heal();
    net.run(5_000);
    assert_eq!(net.waits.last().unwrap().reached, 2);
}

#[test]
fn a_plain_wait_does_not_satisfy_a_durable_wait() {
    let mut net = start();
    write(&mut net, 1);
    assert_eq!(wait(&mut net, 1, false), 3);
    net.isolate(id(3));
    assert_eq!(wait(&mut net, 1, false), 3);
    assert_eq!(wait(&mut net, 1, true), 2);
}

#[test]
fn a_local_read_does_not_hide_a_forwarded_write() {
    let mut net = start();
    net.isolate(id(3));
    write(&mut net, 2);
    let read = Call {
        session: Some(SESSION),
        order: CallOrder::Near,
        read: Level::One,
        ..call("k", Operation::Get)
    };
    assert_eq!(net.ask(id(2), read), Outcome::Value(b"1".to_vec()));
    assert_eq!(wait(&mut net, 2, false), 2);
}

#[test]
fn an_older_token_does_not_hide_a_write() {
    let mut net = start();
    write(&mut net, 1);
    let token = net.nodes[&id(1)].session_token(SESSION);
    net.run(100);
    net.mute(id(3));
    write(&mut net, 1);
    net.starve(id(3), true);
    net.unmute_all();
    net.nodes.get_mut(&id(1)).unwrap().adopt_token(SESSION, &token).unwrap();
    assert_eq!(wait(&mut net, 1, false), 2);
}

#[test]
fn an_owner_is_not_asked_again_while_its_answer_is_outstanding() {
    let mut net = start();
    write(&mut net, 2);
    let (now, mut out) = (net.instant(), node::Outbox::default());
    let node = net.nodes.get_mut(&id(2)).unwrap();
    node.begin_wait(SESSION, 3, false);
    (0..500).for_each(|ms| node.handle(now.plus(ms), Event::Woken, &mut out));
    let is_request = |message: &Message| match message {
        Message::Gossip(bytes) => {
            matches!(ControlMessage::decode(bytes), Ok(ControlMessage::AppliedRequest { .. }))
        }
        _ => false,
    };
    assert_eq!(out.sends.iter().filter(|(_, message)| is_request(message)).count(), 2);
}
