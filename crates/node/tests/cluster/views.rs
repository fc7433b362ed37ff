//! Some nodes are partitioned before they learn of a membership change. A read from the old owners
//! must see the writes that the new owners acknowledged.

use api::{Call, CallError, Level, Lifetime, Operation, Outcome, SetCondition};
use causality::NodeId;
use node::{Loss, MemberChange};

use crate::net::{Net, call, near};

/// The two sides of a partition, with one owner on each.
struct Sides {
    net: Net,
    aware: NodeId,
    unaware: NodeId,
}

/// A member leaves. The first owner to learn that it has left is partitioned, with the new owner,
/// from the two old owners that do not know yet.
fn cut_while_a_member_leaves(seed: u64) -> Sides {
    // Staggered intervals make the nodes see the change at different times.
    let mut net = Net::start_with(&[4], seed, |config| {
        config.exchange_interval_ms = 1_000 + 150 * u64::from(config.me.0);
    });
    net.run(5_000);
    let owners = net.owners("k");
    let newest = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    let [leaving, one, other] = owners.try_into().unwrap();
    let now = net.instant();
    net.nodes.get_mut(&one).unwrap().change_members(now, &MemberChange::Leave(leaving)).unwrap();
    let knows = |net: &Net, node: NodeId| {
        let members = net.nodes[&node].members();
        members.iter().any(|member| member.id == leaving && member.state.is_out())
    };
    while !knows(&net, one) && !knows(&net, other) {
        net.run(1);
    }
    let (aware, unaware) = if knows(&net, one) { (one, other) } else { (other, one) };
    assert!(!knows(&net, leaving) && !knows(&net, unaware));
    for node in [aware, newest] {
        net.cut(node, leaving);
        net.cut(node, unaware);
    }
    Sides { net, aware, unaware }
}

fn write(Sides { net, aware, .. }: &mut Sides) -> Outcome {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let mut write = near("k", Operation::Set { value: b"v".to_vec(), lifetime, condition });
    write.write = Level::Quorum;
    net.ask(*aware, write)
}

/// Right after the partition, the unaware side still reads from the old owners.
pub fn a_view_is_acted_on_when_all_have_it(seed: u64) -> Result<(), String> {
    let mut sides = cut_while_a_member_leaves(seed);
    let written = write(&mut sides);
    let mut read = near("k", Operation::Get);
    read.read = Level::Quorum;
    match (written, sides.net.ask(sides.unaware, read)) {
        (Outcome::Done, Outcome::Nothing) => Err("the read misses an acknowledged write".into()),
        _ => Ok(()),
    }
}

/// Owners unaware of the change still count during a short partition.
pub fn partitioned_old_owners_still_count(seed: u64) -> Result<(), String> {
    marks::check!(unaware_owner_still_counts);
    let mut sides = cut_while_a_member_leaves(seed);
    sides.net.run(10_000);
    match write(&mut sides) {
        Outcome::Failed(CallError::NotEnoughReplicas { .. }) => Ok(()),
        other => Err(format!("one owner of three has it, and the answer is {other:?}")),
    }
}

/// A member is removed while isolated, and reconnects while the new owner is fetching its shards.
/// The new owner must not request a snapshot from it.
fn bootstrap_ignores_removed_members(seed: u64) -> Result<(), String> {
    let mut net = Net::start(&[4], seed);
    let owners = net.owners("k");
    let newest = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    for at in 0..200 {
        let set = Operation::Set { value: b"v".to_vec(), lifetime, condition };
        net.ask(owners[0], call(&format!("k{at}"), set));
    }
    net.run(20_000);
    let gone = owners[0];
    net.isolate(gone);
    net.run(20_000);
    let now = net.instant();
    let order = MemberChange::Remove(gone, Loss::Accepted);
    net.nodes.get_mut(&owners[1]).unwrap().change_members(now, &order).unwrap();
    let begins = |net: &Net| {
        let progress = net.nodes[&newest].progress();
        progress.shards_done < progress.shards_total
    };
    owners[1..].iter().for_each(|owner| net.slow_down(*owner, 500));
    while !begins(&net) {
        net.run(1);
    }
    // The member offers a snapshot only if messages overtake each other.
    net.reorders = true;
    net.rejoin(gone, newest);
    net.run(60_000);
    match net.snapshot_requests.contains(&(newest, gone)) {
        true => Err("the successor requested a snapshot from a removed member".into()),
        false => Ok(()),
    }
}

#[test]
fn a_new_owner_takes_no_snapshot_of_a_removed_member() {
    marks::check!(snapshot_source_refused);
    // Few seeds reorder the right messages.
    (0..20).for_each(|seed| assert_eq!(bootstrap_ignores_removed_members(seed), Ok(())));
}

/// A new owner has copied a shard. Before the change is complete, all earlier owners lose it.
pub fn a_new_owner_gives_the_last_copy(seed: u64) -> Result<(), String> {
    let mut net = Net::start_with(&[4], seed, |config| config.coordination.ops_given_max = 0);
    let owners = net.owners("k");
    let newest = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    let [leaving, one, other] = owners.try_into().unwrap();
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    for _ in 0..100 {
        net.ask(one, call("k", Operation::Set { value: b"v".to_vec(), lifetime, condition }));
    }
    let shard = net.shard_of("k");
    let has_it = |net: &Net, node: NodeId| {
        let mut summaries = net.nodes[&node].shard_summaries().into_iter();
        summaries.any(|(it, summary)| it == shard && summary.element_count > 0)
    };
    let now = net.instant();
    net.nodes.get_mut(&one).unwrap().change_members(now, &MemberChange::Leave(leaving)).unwrap();
    while !has_it(&net, newest) {
        net.run(1);
    }
    net.kill(leaving);
    net.empty(one);
    net.empty(other);
    net.run(10_000);
    match has_it(&net, one) && has_it(&net, other) {
        true => Ok(()),
        false => Err("the emptied owners do not copy what the new one has".into()),
    }
}

/// `starling node leave --wait` ends when there is no shard to drop.
#[test]
fn a_node_has_not_left_while_it_holds_writes_for_their_owners() {
    let mut net = Net::start(&[4], 1);
    let owners = net.owners("k");
    let other = net.nodes.keys().copied().find(|node| !owners.contains(node)).unwrap();
    net.isolate(other);
    let write = Call { write: Level::Any, ..call("k", Operation::Increment { by: 1 }) };
    assert_eq!(net.ask(other, write), Outcome::Integer(1));
    net.tap = Some(Box::new(|_, _, message| message.ops().next().is_some()));
    net.heal();
    net.run(5_000);
    let now = net.instant();
    net.nodes.get_mut(&other).unwrap().change_members(now, &MemberChange::Leave(other)).unwrap();
    net.run(30_000);
    assert!(net.nodes[&other].own_state().is_out());
    // Its own shards go once a checkpoint says so.
    net.nodes.get_mut(&other).unwrap().note_checkpoint();
    net.run(2_000);
    assert_eq!(net.nodes[&other].progress().shards_to_drop, 1);
    net.tap = None;
    net.run(60_000);
    assert_eq!(net.nodes[&other].progress().shards_to_drop, 0);
    assert_eq!(net.ask(owners[0], call("k", Operation::Get)), Outcome::Value(b"1".to_vec()));
}
