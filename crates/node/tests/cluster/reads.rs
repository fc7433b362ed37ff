//! Reads of several owners fetch nothing unless their keys differ, and then the causes too.

use api::{Level, Lifetime, Operation, Outcome, SessionId, SetCondition};

use crate::net::{Net, id, near};

fn at(level: Level, key: &str, operation: Operation) -> api::Call {
    let mut call = near(key, operation);
    (call.read, call.write) = (level, level);
    call
}

fn set(value: &[u8]) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_vec(), lifetime, condition }
}

/// Three owners without a periodic exchange.
fn without_exchange(seed: u64) -> Net {
    let mut net = Net::start_with(&[3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.run(100);
    net
}

fn taken(net: &Net, node: u32) -> u64 {
    net.nodes[&id(node)].status().exchange.applied
}

/// Makes writes to one shard that node 3 misses.
fn write_without_node_3(net: &mut Net, count: usize) {
    net.mute(id(3));
    for number in 0..count {
        net.ask_later(id(1), at(Level::One, &format!("{{shard}}{number}"), set(&[7; 512])));
    }
    net.run(20);
    net.unmute_all();
}

#[test]
fn a_read_fetches_only_if_its_key_differs_and_then_in_order() {
    for count in [100, 6_000] {
        let mut net = without_exchange(count);
        write_without_node_3(&mut net, usize::try_from(count).unwrap());
        let nothing = net.ask(id(3), at(Level::Quorum, "{shard}none", Operation::Get));
        assert_eq!((nothing, taken(&net, 3)), (Outcome::Nothing, 0));
        let value = net.ask(id(3), at(Level::Quorum, "{shard}99", Operation::Get));
        assert_eq!(value, Outcome::Value(vec![7; 512]));
        let earlier = net.ask(id(3), at(Level::One, "{shard}42", Operation::Get));
        assert_eq!(earlier, Outcome::Value(vec![7; 512]));
        net.run(1_000);
        assert_eq!(taken(&net, 3), count);
    }
}

#[test]
fn the_exchange_repairs_keys_that_a_read_skipped() {
    let mut net = Net::start(&[3], 5);
    net.run(100);
    write_without_node_3(&mut net, 300);
    net.ask(id(1), at(Level::One, "{shard}7", Operation::Delete));
    let value = net.ask(id(3), at(Level::All, "{shard}7", Operation::Get));
    assert_eq!(value, Outcome::Nothing, "the delete is fetched with the write");
    net.run(5_000);
    assert!(net.is_converged());
}

#[test]
fn a_delete_fetches_its_key() {
    let mut net = without_exchange(3);
    write_without_node_3(&mut net, 200);
    let removed = net.ask(id(3), at(Level::Quorum, "{shard}7", Operation::Delete));
    assert_eq!(removed, Outcome::Integer(1));
}

#[test]
fn a_shard_scan_fetches_the_whole_shard() {
    let mut net = without_exchange(4);
    write_without_node_3(&mut net, 200);
    let shard = net.shard_of("{shard}0");
    let operation = api::ShardOperation::Count;
    let mut walk = at(Level::Quorum, "", Operation::OnShard { shard, operation });
    walk.key.clear();
    let counted = net.ask(id(3), walk);
    assert_eq!(counted, Outcome::Integer(200));
    assert_eq!(taken(&net, 3), 200);
}

/// A session writes two keys of a shard, then moves to an owner that has neither.
pub fn a_moved_session_reads_all_its_writes(seed: u64) -> Result<(), String> {
    marks::check!(read_widened_to_shard);
    let mut net =
        Net::start_without_elections(&[3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.run(100);
    let session = SessionId(1);
    net.mute(id(3));
    for key in ["{shard}1", "{shard}2"] {
        let mut write = at(Level::One, key, set(b"mine"));
        write.session = Some(session);
        net.ask(id(1), write);
    }
    net.unmute_all();
    let token = net.nodes[&id(1)].session_token(session);
    net.nodes.get_mut(&id(3)).unwrap().adopt_token(session, &token).unwrap();
    let mut unchanged = at(Level::One, "{shard}0", Operation::Get);
    unchanged.session = Some(session);
    if net.ask(id(3), unchanged) != Outcome::Nothing {
        return Err("a key that it has not written cannot be read".into());
    }
    for key in ["{shard}1", "{shard}2"] {
        let mut read = at(Level::One, key, Operation::Get);
        read.session = Some(session);
        let value = net.ask(id(3), read);
        if value != Outcome::Value(b"mine".to_vec()) {
            return Err(format!("{key} is {value:?}"));
        }
    }
    Ok(())
}

/// Two owners agree on the first page of a key; only one has a member beyond it.
pub fn a_large_key_is_read_to_its_end(seed: u64) -> Result<(), String> {
    marks::check!(backlog_took_several_pages);
    let mut net = without_exchange(seed);
    let add = |members| at(Level::One, "large", Operation::SetAdd { members });
    net.mute(id(1));
    let members = (0..1_000).map(|number| format!("{number:0500}").into_bytes()).collect();
    net.ask(id(2), add(members));
    net.run(20);
    net.mute(id(2));
    net.ask(id(3), add(vec![b"z".to_vec()]));
    net.unmute_all();
    let count = net.ask(id(1), at(Level::All, "large", Operation::SetCount));
    if count == Outcome::Integer(1_001) { Ok(()) } else { Err(format!("{count:?} of 1001")) }
}
