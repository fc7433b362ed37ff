//! Membership views, and the reports that owners exchange while shards move.

use causality::format::{put_clock, read_clock};
use causality::{Clock, Incarnation, NodeId};
use codec::{DecodeError, Reader, put_varint};
use placement::{Epoch, Member, MemberState, PlacementVersion, View, ViewHash, Weight};

use super::fields::{Field, get_text, numbers, put_text, structs, wide_numbers};
use crate::ids::ShardId;

/// The hash of a whole roster: equal on two nodes that know the same of all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RosterHash(pub u64);

/// The addresses that a member last advertised.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Contact {
    /// When they were advertised, by the member's clock; the latest wins.
    pub stamp: u64,
    /// The incarnation that advertised them.
    pub incarnation: u32,
    /// Where clients connect.
    pub redis: String,
    /// Where peers connect.
    pub peers: String,
}

/// Everything that is known of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The members.
    pub view: View,
    /// Their advertised addresses, if any, sorted by id.
    pub contacts: Vec<(NodeId, Contact)>,
}

/// A node's state for one shard, reported to a node that bootstraps it or hands it off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    /// The shard.
    pub shard: ShardId,
    /// Whether and how it is held.
    pub status: ReplicaStatus,
    /// What is applied durably.
    pub clock: Clock,
    /// How many live versions that makes.
    pub element_count: u64,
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
    /// Whether and how a node holds a shard. The numbers are part of the format.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ReplicaStatus {
        /// Not at all, or no longer.
        Absent = 0,
        /// Not complete yet.
        Bootstrap = 1,
        /// Whole.
        Ready = 2,
    }
}

numbers!(Incarnation, Weight, Epoch);
wide_numbers!(ViewHash, RosterHash);
structs! {
    Contact, at least 4 { stamp, incarnation, redis, peers }
    Member, at least 6 { id, incarnation, state, datacenter, rack, weight }
    ShardReport, at least 4 { shard, status, clock, element_count }
    MintedIn, at least 2 { shard, clock }
}

impl Field for Roster {
    const SIZE_MIN: usize = 4;

    fn put(&self, out: &mut Vec<u8>) {
        let members: Vec<Member> = self.view.members().cloned().collect();
        members.put(out);
        put_varint(out, u64::from(self.view.placement_version().0));
        self.view.epoch().put(out);
        self.contacts.put(out);
    }

    /// Members and contacts ascend, so that a roster has one form only.
    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let members: Vec<Member> = Field::get(reader)?;
        if !members.is_sorted_by(|one, next| one.id < next.id) {
            return Err(DecodeError::Inconsistent("members"));
        }
        let version = u16::try_from(reader.varint()?).map_err(|_| DecodeError::Number)?;
        let epoch = Field::get(reader)?;
        let contacts: Vec<(NodeId, Contact)> = Field::get(reader)?;
        if !contacts.is_sorted_by(|one, next| one.0 < next.0) {
            return Err(DecodeError::Inconsistent("contacts"));
        }
        let view = View::restore(members, PlacementVersion(version), epoch);
        Ok(Self { view, contacts })
    }
}

impl Field for (NodeId, Contact) {
    const SIZE_MIN: usize = 5;

    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok((Field::get(reader)?, Field::get(reader)?))
    }
}

impl Field for MemberState {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.code());
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::from_code(reader.byte()?).ok_or(DecodeError::Unknown("state"))
    }
}

impl Field for ReplicaStatus {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let number = usize::from(reader.byte()?);
        Self::ALL.get(number).copied().ok_or(DecodeError::Unknown("replica status"))
    }
}

impl Field for ShardId {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.0));
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        u16::try_from(reader.varint()?).map(Self).map_err(|_| DecodeError::Number)
    }
}

impl Field for Clock {
    fn put(&self, out: &mut Vec<u8>) {
        put_clock(out, self);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        read_clock(reader)
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_text(out, self);
    }

    fn get(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        get_text(reader).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Counters};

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
        let contact =
            Contact { stamp: 9, incarnation: 2, redis: "h:1".into(), peers: "h:2".into() };
        let view = View::restore(members, PlacementVersion::V1, Epoch(4));
        Roster { view, contacts: vec![(NodeId(1), contact)] }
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
        let report = ShardReport { shard, status, clock, element_count: 5 };
        check(&ControlMessage::Views { view, roster: RosterHash(1) });
        check(&ControlMessage::Roster(roster()));
        check(&ControlMessage::ReportsRequest { view, shards: vec![ShardId(0), ShardId(1023)] });
        check(&ControlMessage::ReportsResponse { view, reports: vec![report] });
        check(&ControlMessage::Relayed { from: 1, to: 2, control: Box::from(*b"news") });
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
            out.extend_from_slice(&[1, 0, 0]);
            ControlMessage::decode(&out)
        };
        assert!(decode([0, 1]).is_ok());
        assert_eq!(decode([0, 0]), Err(DecodeError::Inconsistent("members")));
        assert_eq!(decode([1, 0]), Err(DecodeError::Inconsistent("members")));
    }
}
