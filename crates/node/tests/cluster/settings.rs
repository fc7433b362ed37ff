//! The cluster's settings: changes spread, and take copies away only when that is safe.

use api::{Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::{ChangeError, MemberChange};
use placement::{ClusterSettings, PrimaryMode, Setting};

use crate::net::{Net, call};

const SHARDED: ClusterSettings =
    ClusterSettings { primaries: PrimaryMode::Spread, ..ClusterSettings::DEFAULT };

/// The owners of the key by the view, ascending. This network makes no checkpoints, so former
/// owners keep their replicas.
fn owners(net: &Net) -> Vec<NodeId> {
    let mut owners = net.nodes[&NodeId(3)].owners().swap_remove(net.shard_of("k").into());
    owners.sort_unstable();
    owners
}

fn set(net: &mut Net, by: NodeId, settings: ClusterSettings) -> Result<(), ChangeError> {
    let (now, node) = (net.instant(), net.nodes.get_mut(&by).unwrap());
    let settings = ClusterSettings { shard_count: node.settings().now.shard_count, ..settings };
    node.change_members(now, &MemberChange::Set(settings)).map(drop)
}

/// Five copies become three, while two of those three lack a write that the other nodes have.
fn read_after_shrinking() -> Outcome {
    let mut sharded = Net::start(&[5], 1);
    sharded.run(1_000);
    let [kept, stale, other] = owners(&sharded).try_into().unwrap();
    let mut net = Net::start_with(&[5], 1, |config| config.stated = vec![Setting::Primaries]);
    net.run(5_000);
    assert_eq!(owners(&net).len(), 5);
    [stale, other].into_iter().for_each(|node| net.starve(node, true));
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let mut write = call("k", Operation::Set { value: b"v".to_vec(), lifetime, condition });
    write.write = Level::Quorum;
    assert!(!matches!(net.ask(kept, write), Outcome::Failed(_)));
    set(&mut net, kept, SHARDED).unwrap();
    net.run(10_000);
    if owners(&net).len() == 5 {
        [stale, other].into_iter().for_each(|node| net.starve(node, false));
        net.run(10_000);
    }
    assert_eq!(owners(&net), [kept, stale, other]);
    net.kill(kept);
    net.run(3_000);
    [stale, other].into_iter().for_each(|node| net.starve(node, false));
    let mut read = call("k", Operation::Get);
    read.read = Level::Quorum;
    net.ask(stale, read)
}

#[test]
fn copies_go_only_when_those_that_stay_have_caught_up() {
    assert_eq!(read_after_shrinking(), Outcome::Value(b"v".to_vec()));
}

#[test]
fn a_change_of_settings_reaches_every_node_and_survives_restarts() {
    let mut net = Net::start(&[3], 2);
    net.run(5_000);
    let first = NodeId(1);
    assert_eq!(set(&mut net, first, ClusterSettings::DEFAULT), Err(ChangeError::NoChange));
    let next = ClusterSettings { replication: 2, ..SHARDED };
    set(&mut net, first, next).unwrap();
    assert_eq!(set(&mut net, first, SHARDED), Err(ChangeError::UnderWay));
    net.run(10_000);
    net.restart(NodeId(2));
    net.run(3_000);
    assert_eq!(owners(&net).len(), 2);
    for node in net.nodes.values() {
        assert_eq!((node.settings().now.replication, node.settings().revision), (2, 2));
        assert!(!node.has_one_primary());
    }
}
