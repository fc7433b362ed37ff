//! The clients' view of the cluster: members, their addresses, and slot ownership.

use causality::{Instant, NodeId};
use node::{Liveness as Seems, MemberStatus, Node};
use placement::ShardCount;
use redis::{ClusterNode, ClusterView, Liveness, SlotRange};
use sorted::{CompactSort as _, VecSet};

use crate::config::Config;
use crate::config::member::Address;
use storage::DurableStore;

/// Builds the view from the node's members and their slots. `process` is its id and its start.
pub(crate) fn of(
    config: &Config,
    process: (u32, Instant),
    source: &Node<DurableStore>,
    stopping: &VecSet<NodeId>,
) -> ClusterView {
    let mut owners = source.owners_for_clients();
    for of_shard in &mut owners {
        of_shard.compact_sort_by_key(|node| stopping.contains(node));
    }
    let view = of_members(config, process, &source.members(), &owners);
    ClusterView { has_one_primary: source.has_one_primary(), ..view }
}

fn of_members(
    config: &Config,
    (process, started): (u32, Instant),
    members: &[MemberStatus],
    owners: &[Vec<NodeId>],
) -> ClusterView {
    let present = || members.iter().filter(|member| !member.state.is_out());
    ClusterView {
        me: config.node.me,
        process,
        incarnation: config.node.incarnation,
        started,
        nodes: present().filter_map(|member| node(config, member)).collect(),
        shard_count: config.node.shard_count,
        ranges: ranges(config, owners),
        has_one_primary: false,
        has_one_datacenter: present().all(|member| member.datacenter == config.own().datacenter),
        command_elements_max: config.node.coordination.command_elements_max,
    }
}

/// For how long a view is kept whatever happens. When a rack or a datacenter goes, news come
/// from hundreds of nodes, and each would cost a walk through all members and shards.
pub(crate) fn pause_ms(view: &ClusterView) -> u64 {
    const FEW_COUNT: usize = 32;
    view.nodes.len().saturating_sub(FEW_COUNT) as u64 / 4
}

/// Returns whether the view disagrees with the node about which peers are down.
pub(crate) fn has_stale_liveness(view: &ClusterView, seems: impl Fn(NodeId) -> Seems) -> bool {
    let mut peers = view.nodes.iter().filter(|node| node.id != view.me);
    peers.any(|peer| (peer.liveness == Liveness::Down) != (seems(peer.id) == Seems::Down))
}

/// Describes a member; `None` if its address is unknown.
fn node(config: &Config, member: &MemberStatus) -> Option<ClusterNode> {
    let configured = || config.member(member.id);
    let redis: Address = member.redis.parse().ok().or_else(|| Some(configured()?.redis.clone()))?;
    let peers: Address = member.peers.parse().ok().or_else(|| Some(configured()?.peers.clone()))?;
    let is_up = member.id == config.node.me || member.liveness != Seems::Down;
    Some(ClusterNode {
        id: member.id,
        host: redis.host().to_owned(),
        port: redis.port(),
        ports: member.ports,
        peer_port: peers.port(),
        liveness: if is_up { Liveness::Up } else { Liveness::Down },
        is_near: member.datacenter == config.own().datacenter,
    })
}

/// The slot ranges and their owners. Adjacent shards with the same owner list are merged.
fn ranges(config: &Config, owners: &[Vec<NodeId>]) -> Vec<SlotRange> {
    let shards = ShardCount::new(u32::from(config.node.shard_count))
        .expect("checked when the configuration was parsed");
    let range = |(shard, owners): (_, &Vec<NodeId>)| {
        let slots = shards.slots_of(shard)?;
        Some(SlotRange { first: *slots.start(), last: *slots.end(), owners: owners.clone() })
    };
    let mut ranges: Vec<SlotRange> = Vec::new();
    for next in shards.shards().zip(owners).filter_map(range) {
        match ranges.last_mut().filter(|last| last.owners == next.owners) {
            Some(last) => last.last = next.last,
            None => ranges.push(next),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use placement::MemberState;

    use super::*;

    fn config(nodes: u32) -> Config {
        let members = (1..=nodes)
            .map(|id| {
                format!("{id},dc1,r{id},127.0.0.1:{},127.0.0.1:{}", 7000 + id, 9000 + id)
                    .parse()
                    .unwrap()
            })
            .collect();
        let me = node::MemberConfig { id: NodeId(2), datacenter: "dc1".into(), rack: "r2".into() };
        let node = node::Config::new(&me, causality::ContextKey::new([0; 16]));
        Config::new(node, members)
    }

    fn member(id: u32, state: MemberState) -> MemberStatus {
        MemberStatus {
            id: NodeId(id),
            state,
            datacenter: "dc1".into(),
            rack: format!("r{id}"),
            redis: format!("127.0.0.1:{}", 7000 + id),
            peers: format!("127.0.0.1:{}", 9000 + id),
            ports: api::RolePorts::default(),
            liveness: Seems::Down,
            agrees: true,
        }
    }

    fn view(config: &Config, members: &[MemberStatus]) -> ClusterView {
        let owners = vec![vec![NodeId(1), NodeId(2)]; usize::from(config.node.shard_count)];
        of_members(config, (0, Instant(7)), members, &owners)
    }

    #[test]
    fn every_slot_has_its_owners_once() {
        let view = view(&config(2), &[]);
        let mut next = 0;
        for range in &view.ranges {
            assert_eq!(range.first, next);
            assert_eq!(range.owners, [NodeId(1), NodeId(2)]);
            next = range.last + 1;
        }
        assert_eq!(next, 16_384);
    }

    #[test]
    fn liveness_follows_the_node() {
        let mut members = [1, 2, 3].map(|id| member(id, MemberState::Active));
        let up = |view: &ClusterView| {
            let nodes = view.nodes.iter().filter(|node| node.liveness == Liveness::Up);
            nodes.map(|node| node.id.0).collect::<Vec<_>>()
        };
        let mut shown = view(&config(3), &members);
        assert_eq!(up(&shown), [2]);
        for (third, expected) in [(Seems::Up, &[2, 3][..]), (Seems::Down, &[2])] {
            let seems = |id| if id == NodeId(3) { third } else { Seems::Down };
            assert!(has_stale_liveness(&shown, seems));
            members[2].liveness = third;
            shown = view(&config(3), &members);
            assert_eq!(up(&shown), expected);
            assert!(!has_stale_liveness(&shown, seems));
        }
    }

    #[test]
    fn removed_members_and_those_without_an_address_are_omitted() {
        let silent = MemberStatus {
            redis: String::new(),
            peers: String::new(),
            ..member(9, MemberState::Joining)
        };
        let members = [member(1, MemberState::Active), member(4, MemberState::Removed), silent];
        let view = view(&config(2), &members);
        assert_eq!(view.nodes.iter().map(|node| node.id.0).collect::<Vec<_>>(), [1]);
    }
}
