//! Operations on bounded counters, and the conditions under which this node may write one.

use api::bounded::{BoundedInfo, BoundedOperation, GenerationId, Holding};
use api::{Call, CallError, CallOrder, ChangeKind, Level, Outcome};
use cells::types::Draft;
use cells::types::bounded::{Account, Bounded, Generation, receive};
use cells::types::key::{self, Kind};
use cells::{Family, ReadCells as _};
use replica::Reader;
use sorted::VecSet;

use super::outcomes::{Evaluated, count, expect_kind, integer};
use super::said::ChangeKinds;
use crate::cluster::datacenters::{Datacenters, datacenter_in};
use crate::cluster::levels::{Requirement, implies_local_quorum};
use crate::context::Context;
use crate::fallbacks::ReplicaKind;
use crate::mutation::Mutation;
use crate::mutation::bounded::Flaw;
use crate::primaries::Primaries;

/// What an operation needs besides the cells.
#[derive(Debug)]
pub(super) struct Accounting {
    datacenters: Datacenters,
    flaw: Flaw,
    /// Whether the operation has left the rights so uneven that they should be moved.
    pub(super) is_uneven: bool,
}

/// Computes what an operation needs. Refuses a write unless this node is the only one that can
/// have a write to the account acknowledged.
pub(super) fn accounting(
    cx: &Context,
    primaries: &Primaries,
    (shard, kind): (u16, ReplicaKind),
    call: &Call,
    operation: &BoundedOperation,
) -> Result<Accounting, CallError> {
    if operation.beside().is_some_and(|beside| !cx.topology.is_near(beside)) {
        return Err(CallError::NoPrimary);
    }
    if call.operation.is_write() && !cx.is_mutated(Mutation::BoundedWithoutPrimary) {
        let (sets, is_alone) = (cx.write_sets(shard), cx.topology.is_sole_owner(shard));
        let is_ordered = call.order == CallOrder::Primary;
        // A sole owner meets every level that it accepts.
        let is_strong =
            is_alone && call.write != Level::Any || implies_local_quorum(call.write, sets);
        if !is_ordered || !is_strong {
            return Err(CallError::BoundedUnordered);
        }
        // It does not wait for an owner to earn its rank: that may close this account.
        let counts = |node| cx.is_reachable(node) && cx.is_witness(node, shard, call.write);
        if let Some(strict) = (!is_alone).then(|| Requirement::across(call.write, sets))
            && !strict.can_be_met(counts)
        {
            return Err(strict.missed(counts));
        }
        if kind == ReplicaKind::Fallback || !(is_alone || primaries.leads(cx.now, shard)) {
            return Err(CallError::NoPrimary);
        }
    }
    Ok(Accounting { datacenters: Datacenters::of(cx, shard), flaw: Flaw::of(cx), is_uneven: false })
}

/// Fails if the key is a bounded counter; `what` is not possible for one.
pub(super) fn refuse_bounded(cells: &mut Reader<'_>, what: &str) -> Result<(), CallError> {
    let is_bounded =
        cells.families().may_have(Family::Generation) && key::is_shown(cells, Kind::Bounded)?;
    if is_bounded { Err(CallError::NotForBounded { what: what.into() }) } else { Ok(()) }
}

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &BoundedOperation,
    Accounting { datacenters, flaw, is_uneven }: &mut Accounting,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    // A move concerns one generation, whichever type the key shows.
    if operation.beside().is_none() {
        expect_kind(cells, Kind::Bounded)?;
    }
    let own = datacenters.own.as_str();
    let mut counter = Bounded::read(cells)?;
    let value = |counter: &Bounded| counter.value(|name| datacenters.is_present(name));
    match operation {
        BoundedOperation::Add { amount, expiry } => {
            let new = GenerationId { birth: flaw.birth(draft.next_dot()), expiry: *expiry };
            counter.add(cells, (own, *amount), new, draft)?;
            said.push(ChangeKind::BoundedAdd);
            let (rights, share) = rights_and_share(&counter, datacenters);
            *is_uneven = rights > share + share / 4;
            Ok(Outcome::Integer(value(&counter).cast_signed()))
        }
        BoundedOperation::Take { amount, .. } => {
            if counter.take(cells, (own, *amount), draft)? {
                said.extend((*amount > 0).then_some(ChangeKind::BoundedTake));
                *is_uneven = datacenters.in_reach.len() > 1 && {
                    let (rights, share) = rights_and_share(&counter, datacenters);
                    rights < share.div_ceil(4)
                };
                return Ok(integer(true));
            }
            let is_elsewhere = counter.exists() && value(&counter) >= *amount;
            if is_elsewhere { Err(CallError::NoRights) } else { Ok(integer(false)) }
        }
        BoundedOperation::Get | BoundedOperation::Info if !counter.exists() => Ok(Outcome::Nothing),
        BoundedOperation::Get => Ok(Outcome::Integer(value(&counter).cast_signed())),
        BoundedOperation::Info => {
            let datacenters = holdings(&counter, datacenters);
            Ok(Outcome::Bounded(BoundedInfo { value: value(&counter), datacenters }))
        }
        BoundedOperation::Balance => {
            *is_uneven = counter.exists() && datacenters.in_reach.len() > 1;
            Ok(Outcome::Done)
        }
        // The totals of one account must never be counted for another.
        BoundedOperation::Give { from: here, to: there, .. }
        | BoundedOperation::Receive { to: here, from: there, .. }
            if here != own || there == own =>
        {
            Ok(Outcome::Nothing)
        }
        BoundedOperation::Give { generation, to, amount, .. } => {
            let gift = counter.give(cells, *generation, (own, to), *amount, draft)?;
            Ok(gift.map_or(Outcome::Nothing, |gift| count(gift.total())))
        }
        BoundedOperation::Receive { generation, from, total, .. } => {
            let total = flaw.received(&counter, *generation, (from, own), *total);
            receive(cells, *generation, (from, own), total, draft)?;
            Ok(Outcome::Done)
        }
    }
}

/// This datacenter's rights, and an equal share of the units in reach.
fn rights_and_share(counter: &Bounded, datacenters: &Datacenters) -> (u64, u64) {
    let in_reach = counter.value(|name| datacenters.is_in_reach(name));
    (counter.rights(&datacenters.own), in_reach / datacenters.in_reach.len() as u64)
}

/// Every datacenter that has members, and the closed accounts in which something is left.
fn holdings(counter: &Bounded, datacenters: &Datacenters) -> Vec<Holding> {
    let accounts = counter.generations.iter().flat_map(|generation| &generation.accounts);
    let named = accounts.flat_map(|(name, account)| account.given.keys().chain([name]));
    let names: VecSet<&String> = named.chain(datacenters.present()).collect();
    let holding = |name: &String| {
        let incoming = |generation: &Generation| {
            let gifts = generation.accounts.keys().map(|from| generation.open_gift(from, name));
            gifts.fold(0, u64::saturating_add)
        };
        Holding {
            name: datacenter_in(name).to_owned(),
            rights: counter.sum(|generation| generation.apparent_rights(name)),
            debt: counter.sum(|generation| generation.accounts.get(name).map_or(0, Account::debt)),
            incoming: counter.sum(incoming),
            is_stranded: !datacenters.is_present(name),
        }
    };
    let is_shown = |one: &Holding| !one.is_stranded || one.rights > 0 || one.incoming > 0;
    names.into_iter().map(holding).filter(is_shown).collect()
}
