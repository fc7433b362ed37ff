//! Membership views, and the reports that owners exchange while shards move.

use api::RolePorts;
use causality::{Clock, Incarnation, Millis, NodeId};
use cells::Keyspace;
use codec::{Coded, DecodeError, Reader, coded_fixed, coded_struct};
use placement::{ShardId, View};
use sorted::VecMap;

use super::HomeRecord;

/// The hash of a whole roster: equal on two nodes that know the same of all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RosterHash(pub u64);

/// The addresses that a member last advertised.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contact {
    /// When they were advertised, by the member's clock; the latest wins.
    pub stamp: u64,
    /// The incarnation that advertised them.
    pub incarnation: Incarnation,
    /// Where clients connect.
    pub redis: String,
    /// Where peers connect.
    pub peers: String,
    /// Its other ports for clients.
    pub ports: RolePorts,
}

/// Everything that is known of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The members.
    pub view: View,
    /// Their advertised addresses, if any.
    pub contacts: VecMap<NodeId, Contact>,
    /// The keyspaces for which a home was ever chosen.
    pub homes: VecMap<Keyspace, HomeRecord>,
    /// What an empty node cannot know of itself.
    pub past: Past,
}

/// What a cluster remembers of its members' data. It only grows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// Whether any replica has ever had a [`Rank`].
    pub is_founded: bool,
    /// The members that have once had a rank in all their shards, and had saved that, each with the
    /// incarnation that did so first.
    pub ranked: VecMap<NodeId, Incarnation>,
    /// By datacenter and shard, when a majority of the owners there had last lost its data.
    pub losses: VecMap<String, VecMap<u16, Millis>>,
}

impl Past {
    /// Adds what another knows; returns whether that was news.
    pub fn merge(&mut self, other: &Self) -> bool {
        if self == other {
            return false;
        }
        let before = self.clone();
        self.is_founded |= other.is_founded;
        for (node, incarnation) in &other.ranked {
            let known = self.ranked.entry(*node).or_insert(*incarnation);
            *known = (*known).min(*incarnation);
        }
        for (datacenter, shards) in &other.losses {
            let known = self.losses.entry(datacenter.clone()).or_default();
            for (shard, time) in shards {
                let known = known.entry(*shard).or_default();
                *known = (*known).max(*time);
            }
        }
        *self != before
    }

    /// Notes a loss, as later than all known ones.
    pub fn note_loss(&mut self, datacenter: &str, shard: u16, time: Millis) {
        let known = self.losses.entry(datacenter.into()).or_default().entry(shard).or_default();
        *known = time.max(known.plus(1));
    }
}

/// A node's state for one shard, reported to a node that bootstraps it or hands it off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// The shard.
    pub shard: ShardId,
    /// The status of the node's replica.
    pub status: ReplicaStatus,
    /// Which writes the clock is a witness of.
    pub rank: Rank,
    /// The dots that are durably applied.
    pub clock: Clock,
    /// The number of live versions in the replica.
    pub element_count: u64,
    /// The number and the primary of a term in the node's datacenter. Of the proposals of earlier
    /// terms, the clock has all that will ever be committed.
    pub term: (u64, NodeId),
}

/// What one node has minted in one shard, as far as another knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MintedIn {
    /// The shard.
    pub shard: ShardId,
    /// The operations of all its actors.
    pub clock: Clock,
}

numbered! {
    /// The status of a node's replica of a shard. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ReplicaStatus {
        /// The node has no replica, or no longer has one.
        Absent = 0,
        /// Not complete yet.
        Bootstrap = 1,
        /// Complete.
        Ready = 2,
    }
}

numbered! {
    /// For which levels a replica is a witness: it has every write that it ever acknowledged, or
    /// has fetched those from others. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Rank {
        /// For none: it is new, or has lost data.
        None = 0,
        /// For those that count owners within datacenters, and for `one` and `all`.
        Local = 1,
        /// For all levels.
        Whole = 2,
    }
}

/// How well a node can lead; the first field weighs most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fitness {
    /// Whether its disk has room for clients' writes.
    pub has_room: bool,
    /// From how many other datacenters it hears.
    pub datacenter_count: u64,
    /// From how many of their nodes, if a keyspace has a home: calls go from primary to primary.
    pub node_count: u64,
}

/// What a node's answers are worth, and how well it can lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Grows with each message of the sender's process, so that a late one changes nothing.
    pub version: u64,
    /// Whether it has just started, and may yet learn that its disk was rolled back.
    pub is_starting: bool,
    /// Whether it wants to hear from the receiver in every round.
    pub is_watching: bool,
    /// Whether it wants each of the receiver's claims too.
    pub is_following: bool,
    /// Its fitness as of its last round.
    pub fitness: Fitness,
    /// Its replicas that rank below [`Rank::Whole`].
    pub ranks: VecMap<ShardId, Rank>,
    /// The nodes that have lately lost data, each with the incarnation that found out.
    pub forgetful: VecMap<NodeId, Incarnation>,
    /// The watched members to which it has had no link for a while, and since when.
    pub unlinked: VecMap<NodeId, Millis>,
}

coded_fixed!(RosterHash);
coded_struct!(Past { is_founded, ranked, losses });
coded_struct!(Fitness { has_room, datacenter_count, node_count });
coded_struct!(Standing {
    version,
    is_starting,
    is_watching,
    is_following,
    fitness,
    ranks,
    forgetful,
    unlinked
});
coded_struct!(Contact { stamp, incarnation, redis, peers, ports });
coded_struct!(ShardReport { shard, status, rank, clock, element_count, term });
coded_struct!(MintedIn { shard, clock });

impl Coded for Roster {
    fn put(&self, out: &mut Vec<u8>) {
        self.view.put(out);
        self.contacts.put(out);
        self.homes.put(out);
        self.past.put(out);
    }

    /// Contacts ascend, so that a roster has one form only.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (view, contacts) = <(View, Vec<(NodeId, Contact)>)>::read(reader)?;
        if !contacts.is_sorted_by(|one, next| one.0 < next.0) {
            return Err(DecodeError::Inconsistent("contacts"));
        }
        let (homes, past) = Coded::read(reader)?;
        Ok(Self { view, contacts: contacts.into_iter().collect(), homes, past })
    }
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Counters};
    use placement::{Epoch, Member, MemberState, PlacementVersion, ViewHash, Weight};

    use super::*;
    use crate::control::ControlMessage;

    fn roster() -> Roster {
        let member = |id: u32, state| Member {
            id: NodeId(id),
            incarnation: Incarnation(3),
            state,
            datacenter: "a".into(),
            rack: "r1".into(),
            weight: Weight(100),
        };
        let members = [member(1, MemberState::Active), member(7, MemberState::Removed)];
        let contact = Contact {
            stamp: 9,
            incarnation: Incarnation(2),
            redis: "h:1".into(),
            ports: RolePorts { sentinel: Some(3), cluster: None },
            peers: "h:2".into(),
        };
        let view = View::restore(members, PlacementVersion::V1, Epoch(4));
        let home = Some(api::Home {
            datacenter: "a".into(),
            away: api::Away::Merge,
            is_linearizable: false,
        });
        let choice = crate::HomeChoice { revision: 2, home, is_forced: true };
        let steps = [(NodeId(1), crate::MoveStep::Stopped)].into();
        let fenced = [(NodeId(7), [0, 3].into())].into();
        let record = HomeRecord { choice, steps, may_skip_absent: true, fenced };
        let ranked = [(NodeId(1), Incarnation(4))].into();
        let mut past = Past { is_founded: true, ranked, ..Past::default() };
        past.note_loss("a", 3, Millis(5));
        let homes = [(Keyspace(2), record)].into();
        Roster { view, contacts: [(NodeId(1), contact)].into(), homes, past }
    }

    fn check(control: &ControlMessage) {
        let bytes = control.encode();
        assert_eq!(ControlMessage::decode(&bytes).as_ref(), Ok(control));
        for end in 0..bytes.len() {
            assert!(ControlMessage::decode(&bytes[..end]).is_err(), "{end} bytes of {control:?}");
        }
    }

    #[test]
    fn view_messages_round_trip_and_truncation_is_an_error() {
        let view = ViewHash(u64::MAX);
        let mut clock = Clock::new();
        let actor = Actor::new(NodeId(1), Incarnation(5));
        clock.insert_all(actor, &Counters::up_to(900));
        let (shard, status) = (ShardId(1023), ReplicaStatus::Bootstrap);
        let term = (3, NodeId(2));
        let report =
            ShardReport { shard, status, rank: Rank::Local, clock, element_count: 5, term };
        let standing = Standing {
            is_watching: true,
            is_following: false,
            version: 3,
            is_starting: true,
            fitness: Fitness { has_room: true, datacenter_count: 2, node_count: 4 },
            ranks: [(shard, Rank::None)].into(),
            forgetful: [(NodeId(2), Incarnation(5))].into(),
            unlinked: [(NodeId(3), Millis(8))].into(),
        };
        check(&ControlMessage::Views { view, roster: RosterHash(1), standing });
        check(&ControlMessage::Roster(roster()));
        check(&ControlMessage::Settings { settings: *roster().view.settings(), is_blank: true });
        check(&ControlMessage::ReportsRequest { view, shards: vec![ShardId(0), ShardId(1023)] });
        check(&ControlMessage::ReportsResponse { view, reports: vec![report] });
        check(&ControlMessage::SoundRequest { view, shards: vec![shard] });
        check(&ControlMessage::SoundResponse { view, clocks: vec![(shard, Clock::new())] });
        check(&ControlMessage::Relayed {
            from: NodeId(1),
            to: NodeId(2),
            control: b"news".to_vec(),
        });
        check(&ControlMessage::AppliedRequest {
            request: 7,
            clocks: vec![MintedIn { shard: ShardId(3), clock: Clock::new() }],
        });
        check(&ControlMessage::AppliedResponse {
            request: 7,
            shards: vec![ShardId(3)],
            end: 9,
            synced: 8,
        });
    }

    #[test]
    fn duplicate_or_unsorted_members_are_refused() {
        let members: Vec<Member> = roster().view.members().cloned().collect();
        let decode = |order: [usize; 2]| {
            let mut out = vec![3];
            order.map(|at| members[at].clone()).to_vec().put(&mut out);
            out.extend_from_slice(&[1, 0, 0, 64, 3, 0, 0, 64, 3, 0, 0, 0, 0, 0, 0, 0]);
            ControlMessage::decode(&out)
        };
        assert!(decode([0, 1]).is_ok());
        assert_eq!(decode([0, 0]), Err(DecodeError::Inconsistent("members")));
        assert_eq!(decode([1, 0]), Err(DecodeError::Inconsistent("members")));
    }
}
