//! The simulated operator: it sends joins, leaves, replacements and removals to a random member,
//! and shards the cluster or unites it.
//!
//! Rules: a datacenter keeps at least as many members as copies, so that levels keep their meaning;
//! at most one machine is lost and not yet removed; a refused removal or replacement is retried.

#[cfg(test)]
pub(crate) mod planned;
#[cfg(test)]
mod returning;

use std::collections::BTreeSet;

use api::{Away, Home};
use causality::{Clock as Known, Incarnation, NodeId};
use fastrand::Rng;
use node::{Admission, Event, Loss, MemberChange, ReplicaHealth};
use placement::{ClusterSettings, MemberState, PrimaryMode};
use storage::Crash;
use wire::Roster;

use crate::clock::Clock;
use crate::machine::{Machine, SimStore, address};
use crate::workload::Workload;
use crate::world::{Due, START, World};

/// The delay before a refused change is retried.
const AGAIN_MS: u64 = 500;

/// The name of the violation when the id of a former member is admitted.
const UNIQUE_IDS: &str = "unique member ids";

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A new node joins.
    Join,
    /// A member leaves.
    Leave,
    /// A machine is lost, and another one takes its place.
    Replace,
    /// A machine is lost, and its member is removed.
    Remove,
    /// The cluster is sharded, or gets one primary again.
    Reshard,
}

/// The operator's state: the members that it has taken out, and the change still pending.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    /// Members that left, or were removed or replaced.
    pub(crate) dismissed: BTreeSet<NodeId>,
    /// The changes that a node has accepted.
    pub(crate) accepted: Vec<Change>,
    /// The lost machine whose member is not removed yet, and whether it is to be replaced.
    lost: Option<(usize, bool)>,
    /// The machines that have left, and were switched off.
    switched_off: BTreeSet<usize>,
    /// Whether a node was asked to make every member an owner of everything.
    has_united: bool,
    has_homed_cache: bool,
    /// Whether rows were given up because every copy of their shard was damaged.
    pub(crate) has_accepted_damage: bool,
}

impl World<'_> {
    /// Begins a membership change, if the rules above allow it now.
    pub(crate) fn begin_change(&mut self, change: Change, rng: &mut Rng) {
        let mut present = self.present();
        present.retain(|at| !self.orders.dismissed.contains(&self.machines[*at].id));
        let Some(at) = rng.choice(present.iter()).copied() else { return };
        let is_spare = self.count_beside(at) >= usize::from(self.setup.replication);
        let is_replaced = change == Change::Replace;
        match change {
            Change::Join => self.admit(at, self.machines[at].datacenter, None, rng.u64(..1 << 60)),
            Change::Leave if is_spare => {
                let by = present[rng.usize(0..present.len())];
                let id = self.machines[at].id;
                if self.order(by, &MemberChange::Leave(id)).is_some() {
                    self.orders.dismissed.insert(id);
                }
            }
            Change::Replace | Change::Remove if self.may_lose(at) && (is_replaced || is_spare) => {
                self.lose(at);
                self.orders.lost = Some((at, is_replaced));
                self.remove_lost_member();
            }
            // Applications that began with one primary use no hash tags.
            Change::Reshard
                if !self.setup.has(Workload::Applications) || !self.setup.has_one_primary() =>
            {
                self.reshard(at);
            }
            _ => {}
        }
    }

    /// Switches off the nodes that have left, once `starling node leave --wait` would allow that.
    /// With zombies, every other one is forgotten, and keeps running.
    pub(crate) fn switch_off_departed(&mut self) {
        if !self.setup.has_changes() {
            return;
        }
        let every = if self.setup.has_zombies { 2 } else { 1 };
        for at in (every - 1..self.machines.len()).step_by(every) {
            if self.has_left(at) {
                self.log(at, || "has left, and is switched off".into());
                self.machines[at].is_lost = true;
                self.crash(at, Crash::Process);
                self.orders.switched_off.insert(at);
            } else if self.orders.switched_off.contains(&at) && self.is_leave_forgotten(at) {
                self.orders.switched_off.remove(&at);
                self.machines[at].is_lost = false;
                self.boot(at);
            }
        }
    }

    /// Gives the keyspace of the renewals or of the cache its home, until a node has accepted.
    pub(crate) fn give_caches_a_home(&mut self) {
        let Some(workload) = self.setup.homed_cache.filter(|_| !self.orders.has_homed_cache) else {
            return;
        };
        let Some(&by) = self.present().first() else { return };
        let machine = &self.machines[by];
        let process = machine.awake(self.now).expect("it is present");
        let home = Home { datacenter: "dc0".into(), away: Away::Refuse, is_linearizable: false };
        let now = machine.clock.monotonic(self.now);
        let changed =
            process.host.node_mut().change_home(now, workload.keyspace(), Some(home), false);
        self.orders.has_homed_cache = changed.is_ok();
        self.event(by, Event::Woken);
    }

    /// Whether the nodes that knew of a departure have lost their disks. They then wait for that
    /// member, as their configuration tells them to, and it has to be switched on again.
    fn is_leave_forgotten(&self, at: usize) -> bool {
        let id = self.machines[at].id;
        let knows = |node: &node::Node<SimStore>| {
            node.members().iter().any(|member| member.id == id && member.state.is_out())
        };
        self.processes().next().is_some() && !self.processes().any(|node| knows(&node))
    }

    fn has_left(&self, at: usize) -> bool {
        let Some(departed) = self.machines[at].node() else { return false };
        let confirms = |member: &node::Node<SimStore>| {
            !member.own_state().is_out()
                && member.view_hash() == departed.view_hash()
                && member.roster().view.is_at_rest()
                && member.is_view_acknowledged()
        };
        departed.own_state().is_out()
            && self.machines[at].has_handed_off()
            && self.processes().any(|member| confirms(&member))
    }

    fn reshard(&mut self, by: usize) {
        let Some(now) = self.machines[by].node().map(|node| node.settings().now) else { return };
        let is_sharded = now.primaries == PrimaryMode::Spread;
        self.orders.has_united |= is_sharded;
        let primaries = if is_sharded { PrimaryMode::One } else { PrimaryMode::Spread };
        self.order(by, &MemberChange::Set(ClusterSettings { primaries, ..now }));
    }

    /// Whether something holds for every number of owners, by datacenter, that a shard can have had
    /// besides the first. Beyond two more, only the greatest makes a difference to levels.
    pub(crate) fn holds_as_copies_grow(&self, holds: impl Fn(&[u32]) -> bool) -> bool {
        if !self.setup.has_changes() {
            return true;
        }
        // Unless every node has every shard, a datacenter grows only up to the replication factor.
        let owns_all = self.setup.has_one_primary() || self.orders.has_united;
        let count_max = if owns_all { u32::MAX } else { self.setup.replication.into() };
        let mut all = vec![Vec::new()];
        for (datacenter, first) in self.setup.owner_counts().enumerate() {
            let machines = self.machines.iter().filter(|one| one.datacenter == datacenter);
            let most = count_max.min(machines.map(|_| 1).sum());
            let counts = || (first..=most).filter(|count| *count <= first + 2 || *count == most);
            let longer = |known: &Vec<u32>| {
                counts().map(|count| [known, &[count][..]].concat()).collect::<Vec<_>>()
            };
            all = all.iter().flat_map(longer).collect();
        }
        all.iter().all(|counts| holds(counts))
    }

    /// Removes or replaces the lost machine's member, retrying until a node accepts the change.
    pub(crate) fn remove_lost_member(&mut self) {
        let Some((lost, is_replaced)) = self.orders.lost else { return };
        let (id, present) = (self.machines[lost].id, self.present());
        if self.is_forgotten(id) {
            self.orders.lost = None;
            return;
        }
        for by in present {
            let members = self.machines[by].node().map(|node| node.members()).unwrap_or_default();
            let state = members.iter().find(|member| member.id == id).map(|member| member.state);
            if state.is_some_and(|state| state == MemberState::Leaving || state.is_out()) {
                // A node accepted the order and died before it replied.
                self.orders.dismissed.insert(id);
            } else if is_replaced && state != Some(MemberState::Joining) {
                let seed = u64::from(id.0) << 40;
                self.admit(by, self.machines[lost].datacenter, Some(id), seed);
            } else {
                self.remove(by, id, Loss::Refused);
            }
            if self.orders.dismissed.contains(&id) {
                self.orders.lost = None;
                return;
            }
        }
        self.after(AGAIN_MS, Due::RemoveLostMember);
    }

    /// Whether all nodes are up and none knows the member. This happens if the nodes that admitted
    /// it lost their disks before the others heard of it.
    fn is_forgotten(&self, id: NodeId) -> bool {
        let mut machines = self.machines.iter().filter(|machine| !machine.is_lost);
        machines.all(|machine| {
            let process = machine.node().filter(|node| !node.is_starting());
            process.is_some_and(|node| !node.has_member(id))
        })
    }

    /// Accepts the loss of rows in each damaged shard for which no healthy replica has all applied
    /// operations. Only the operator may decide that, never a node.
    pub(crate) fn accept_damaged_shards(&mut self) {
        for shard in 0..self.setup.shards {
            let holding = |machine: &Machine| {
                let process = machine.node()?;
                let mut held = process.shard_summaries().into_iter();
                let (_, summary) = held.find(|(number, _)| *number == shard)?;
                Some((process.health(shard)?, summary.clock))
            };
            let held: Vec<_> = self.machines.iter().map(holding).collect();
            let in_doubt = held.iter().enumerate().find_map(|(at, one)| match one {
                Some((ReplicaHealth::Damaged | ReplicaHealth::Repairing, clock)) => {
                    Some((at, clock))
                }
                _ => None,
            });
            let Some((at, known)) = in_doubt else { continue };
            let has_all = |one: &&(ReplicaHealth, Known)| {
                one.0 == ReplicaHealth::Healthy && one.1.covers(known)
            };
            if held.iter().flatten().any(|one| has_all(&one)) {
                continue;
            }
            self.log(at, || format!("is asked to accept shard {shard} as it is"));
            let process = self.machines[at].awake(self.now);
            let is_accepted = process.is_some_and(|process| process.host.accept_rows(shard));
            self.orders.has_accepted_damage = true;
            self.run(at);
            if !is_accepted {
                // The remaining rows are unreadable, so wipe the disk.
                self.crash(at, Crash::Process);
                self.replace_disk(at);
            }
        }
    }

    /// Founds the cluster again if no node remembers it: all disks are lost, or were never written.
    /// Otherwise gives up the shards that all their owners have lost.
    pub(crate) fn found_if_forgotten(&mut self) {
        let is_remembered = self.processes().any(|node| node.is_founded());
        for machine in &self.machines {
            if let Some(process) = machine.awake(self.now) {
                let mut node = process.host.node_mut();
                if !is_remembered || node.lost_shards_count() > 0 {
                    node.found(machine.clock.monotonic(self.now));
                }
            }
        }
    }

    /// Force-removes a lost member, which may have had the only copy of data that others wait for.
    pub(crate) fn accept_losses(&mut self) {
        let Some(&by) = self.present().first() else { return };
        if let Some(lost) = self.machines[by].node().and_then(|node| self.lost_member(&node)) {
            self.remove(by, lost, Loss::Accepted);
        }
    }

    /// The lost machines that some node still counts as members.
    pub(crate) fn lost_members(&self) -> Vec<usize> {
        let lost = self.processes().filter_map(|process| self.lost_member(&process));
        Vec::from_iter(BTreeSet::from_iter(lost.map(|id| self.index(id))))
    }

    /// A member that is not removed in a node's view, although its machine is lost.
    fn lost_member(&self, process: &node::Node<SimStore>) -> Option<NodeId> {
        // An admitted node may not have started yet.
        let is_lost = |id| self.machines.get(self.index(id)).is_some_and(|machine| machine.is_lost);
        let members = process.members().into_iter().filter(|member| !member.state.is_out());
        members.map(|member| member.id).find(|id| is_lost(*id))
    }

    /// Describes an unfinished membership change, if any.
    pub(crate) fn change_under_way(&self) -> Option<String> {
        if let Some((lost, _)) = self.orders.lost {
            return Some(format!("n{} is lost and still a member", lost + 1));
        }
        let mut view = None;
        for machine in &self.machines {
            let Some(process) = machine.node() else { continue };
            let (id, progress) = (machine.id.0, process.progress());
            if let Some(member) =
                process.members().iter().find(|one| one.state.is_joining_or_leaving())
            {
                return Some(format!("n{} is {:?} to n{id}", member.id.0, member.state));
            }
            if process.keyspace_statuses().iter().any(|it| it.state == node::HomeState::Moving) {
                return Some(format!("a home is moving at n{id}"));
            }
            if process.settings().is_changing() {
                return Some(format!("the settings are changing at n{id}"));
            }
            if progress.shards_done < progress.shards_total || progress.shards_to_drop > 0 {
                return Some(format!("n{id} still moves shards: {progress:?}"));
            }
            let owners = process.owners();
            let mut held = process.shard_summaries().into_iter();
            let is_foreign = |shard: u16| !owners[usize::from(shard)].contains(&machine.id);
            if let Some((shard, _)) = held.find(|(shard, _)| is_foreign(*shard)) {
                return Some(format!("n{id} still holds shard {shard}, which it does not own"));
            }
            if *view.get_or_insert(process.view_hash()) != process.view_hash() {
                return Some(format!("n{id} has a different view"));
            }
        }
        None
    }

    /// The running nodes that are not removed in their own view.
    pub(crate) fn members(&self) -> Vec<usize> {
        let members = self.processes().filter(|process| !process.own_state().is_out());
        members.map(|process| self.index(process.id())).collect()
    }

    /// Returns whether one of two nodes knows the other, so that they link.
    pub(crate) fn know_each_other(&self, left: usize, right: usize) -> bool {
        let knows = |one: usize, other: usize| {
            let process = self.machines[one].node();
            process.is_some_and(|process| process.has_member(self.machines[other].id))
        };
        !self.setup.has_changes() || knows(left, right) || knows(right, left)
    }

    /// The running members that are active.
    fn present(&self) -> Vec<usize> {
        let is_present = |at: &usize| {
            let machine = &self.machines[*at];
            let state = machine.node().map(|node| node.own_state());
            machine.paused == 0 && state == Some(MemberState::Active)
        };
        (0..self.machines.len()).filter(is_present).collect()
    }

    /// How many members remain in a node's datacenter without it.
    fn count_beside(&self, at: usize) -> usize {
        let is_beside = |other: &usize| {
            let machine = &self.machines[*other];
            *other != at
                && !machine.is_lost
                && !self.orders.dismissed.contains(&machine.id)
                && machine.datacenter == self.machines[at].datacenter
        };
        (0..self.machines.len()).filter(is_beside).count()
    }

    /// Allows losing one owner of three, and only after any earlier loss is repaired. Losing two
    /// could destroy acknowledged writes.
    fn may_lose(&self, at: usize) -> bool {
        self.setup.replication >= 3
            && self.orders.lost.is_none()
            && self.count_beside(at) + 1 >= usize::from(self.setup.replication)
            && self.processes().all(|process| self.lost_member(&process).is_none())
    }

    fn lose(&mut self, at: usize) {
        self.log(at, || "is lost permanently".into());
        self.machines[at].is_lost = true;
        self.crash(at, Crash::Power);
        self.record_data_loss(at);
    }

    /// Admits a new node, possibly replacing another, and starts its machine.
    fn admit(&mut self, by: usize, datacenter: usize, replaces: Option<NodeId>, seed: u64) {
        let number = u32::try_from(self.machines.len() + 1).unwrap_or(u32::MAX);
        let (id, place) = (NodeId(number), format!("dc{datacenter}"));
        self.offer_used_id(by, &place, replaces);
        let Some(roster) = self.order(by, &admission(id, &place, replaces)) else { return };
        self.orders.dismissed.extend(replaces);
        let clock = Clock::new(START, 0, 0);
        let seed = seed | u64::from(number);
        self.machines.push(Machine::new(id, datacenter, Some(roster), seed, clock));
        self.boot(self.machines.len() - 1);
    }

    /// Asks a node to admit a newcomer under the id of a former member, which it must refuse. A
    /// refusal changes nothing, so this takes no turn.
    fn offer_used_id(&mut self, by: usize, datacenter: &str, replaces: Option<NodeId>) {
        let Some(process) = self.machines[by].awake(self.now) else { return };
        let (mut process, clock) =
            (process.host.node_mut(), self.machines[by].clock.monotonic(self.now));
        // A node unaware of a removal would take the newcomer for a member that returns.
        let former = process.members().into_iter().filter(|member| member.state.is_out());
        let is_admitted = |id: &NodeId| {
            process.change_members(clock, &admission(*id, datacenter, replaces)).is_ok()
        };
        let admitted = former.map(|member| member.id).find(is_admitted);
        drop(process);
        if let Some(id) = admitted {
            self.fail(UNIQUE_IDS, format!("n{} admits another n{}", by + 1, id.0));
        }
    }

    /// Orders a removal. A node that has only begun to join may be gone at once.
    fn remove(&mut self, by: usize, id: NodeId, loss: Loss) {
        let is_news = self.orders.dismissed.insert(id);
        if self.order(by, &MemberChange::Remove(id, loss)).is_none() && is_news {
            self.orders.dismissed.remove(&id);
        }
    }

    /// Submits a change to a node and returns its roster if accepted. A node that crashes meanwhile
    /// may still have stored the change.
    fn order(&mut self, by: usize, change: &MemberChange) -> Option<Roster> {
        let clock = self.machines[by].clock.monotonic(self.now);
        let answer =
            self.machines[by].awake(self.now)?.host.node_mut().change_members(clock, change);
        self.log(by, || match &answer {
            Ok(_) => format!("is asked to {}", describe(change)),
            Err(error) => format!("refuses to {}: {error}", describe(change)),
        });
        self.event(by, Event::Woken);
        self.run(by);
        let (_, roster) = answer.ok()?;
        self.orders.accepted.push(match change {
            MemberChange::Admit(Admission { replaces: None, .. }) => Change::Join,
            MemberChange::Admit(_) => Change::Replace,
            MemberChange::Leave(_) => Change::Leave,
            MemberChange::Remove(..) => Change::Remove,
            MemberChange::Set(_) => Change::Reshard,
        });
        Some(roster)
    }
}

/// The change that admits a node, possibly replacing another.
fn admission(id: NodeId, datacenter: &str, replaces: Option<NodeId>) -> MemberChange {
    MemberChange::Admit(Admission {
        id,
        incarnation: Incarnation(1),
        datacenter: datacenter.to_owned(),
        rack: format!("r{}", id.0),
        weight: 100,
        redis: address(id),
        peers: address(id),
        replaces,
    })
}

fn describe(change: &MemberChange) -> String {
    match change {
        MemberChange::Admit(Admission { id, replaces: None, .. }) => format!("admit n{}", id.0),
        MemberChange::Admit(Admission { id, replaces: Some(old), .. }) => {
            format!("admit n{} to replace n{}", id.0, old.0)
        }
        MemberChange::Leave(id) => format!("decommission n{}", id.0),
        MemberChange::Remove(id, _) => format!("remove n{}", id.0),
        MemberChange::Set(settings) => format!("set the primaries to {:?}", settings.primaries),
    }
}
