//! The simulation: machines, ordered links, clients, an operator and virtual time.

use std::collections::{BTreeMap, BTreeSet};

use api::{Call, Outcome};
use causality::{Incarnation, Instant, Millis, NodeId};
use fastrand::Rng;
use node::{
    Admission, Event, Liveness, Loss, MemberChange, MemberConfig, Mutation, Outbox, RequestId,
};
use placement::MemberState;
use storage::Crash;
use wire::{Message, Roster};

use super::clients::Clients;
use super::machine::{Machine, Settings};

/// Requests of the checkers have this bit set.
const CHECK_BIT: u64 = 1 << 62;

/// The interval between connection attempts.
const LINK_EVERY_MS: u64 = 200;

/// Event counts, to check that a run exercised enough.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub attempted: u64,
    pub acked: u64,
    pub joined: u64,
    pub left: u64,
    pub removed: u64,
    pub replaced: u64,
    pub crashed: u64,
    pub events: u64,
}

impl Tally {
    pub fn add(&mut self, other: &Self) {
        self.attempted += other.attempted;
        self.acked += other.acked;
        self.joined += other.joined;
        self.left += other.left;
        self.removed += other.removed;
        self.replaced += other.replaced;
        self.crashed += other.crashed;
        self.events += other.events;
    }
}

pub struct Sim {
    pub rng: Rng,
    pub now: Millis,
    pub machines: Vec<Machine>,
    pub clients: Clients,
    pub tally: Tally,
    /// Members that the operator has decommissioned, removed or replaced.
    pub dismissed: BTreeSet<NodeId>,
    flights: BTreeMap<(Millis, u64), (NodeId, NodeId, Message)>,
    arrivals: BTreeMap<(NodeId, NodeId), Millis>,
    links: BTreeSet<(NodeId, NodeId)>,
    cuts: BTreeSet<(NodeId, NodeId)>,
    broken: Option<String>,
    /// The outcomes of the checkers' calls.
    checked: BTreeMap<RequestId, Outcome>,
    pub settings: Settings,
    /// Draws the latency of a message.
    pub latency_ms: fn(&mut Rng) -> u64,
    sent: u64,
}

impl Sim {
    pub fn start(seed: u64, mutation: Option<Mutation>) -> Self {
        let mut rng = Rng::with_seed(seed);
        let datacenters = if rng.u8(..4) == 0 { 2 } else { 1 };
        let settings = Settings {
            replication: [1, 2, 3, 3, 3][rng.usize(..5)],
            exchange_interval_ms: [500, 2_000, 4_000][rng.usize(..3)],
            mutation,
            ..Settings::default()
        };
        let member = |id: u32| MemberConfig {
            id: NodeId(id),
            datacenter: format!("dc{}", id % datacenters),
            rack: "r".into(),
        };
        let founders: Vec<MemberConfig> = (1..=rng.u32(3..=4)).map(member).collect();
        Self::found(&founders, settings, rng)
    }

    /// A cluster that begins with these members.
    pub fn found(founders: &[MemberConfig], settings: Settings, mut rng: Rng) -> Self {
        let machine = |member: &MemberConfig| {
            let seed = rng.u64(..1 << 60);
            Machine::new(member.id, &member.datacenter, founders.to_vec(), settings, seed)
        };
        let machines = founders.iter().map(machine).collect();
        let mut sim = Self {
            rng,
            now: Millis(1_700_000_000_000),
            machines,
            clients: Clients::default(),
            tally: Tally::default(),
            dismissed: BTreeSet::new(),
            flights: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            links: BTreeSet::new(),
            cuts: BTreeSet::new(),
            broken: None,
            checked: BTreeMap::new(),
            settings,
            latency_ms: |rng| rng.u64(1..30),
            sent: 0,
        };
        for at in 0..sim.machines.len() {
            sim.machines[at].start(sim.now);
        }
        sim
    }

    /// Runs random calls, faults and membership changes.
    pub fn churn(&mut self) -> Result<(), String> {
        let end = self.now.plus(self.rng.u64(60_000..150_000));
        while self.now < end {
            for _ in 0..self.rng.u8(1..4) {
                self.ask();
            }
            match self.rng.u8(..60) {
                0 => self.change(),
                1 => self.fault(),
                2 | 3 => self.cuts.clear(),
                4 | 5 => self.revive(),
                6..14 if self.is_membership_changing() => self.cut_at_random(),
                _ => {}
            }
            let pause = self.rng.u64(1..400);
            self.run_for(pause)?;
        }
        Ok(())
    }

    /// Ends all faults and waits until the cluster has settled.
    pub fn settle(&mut self) -> Result<(), String> {
        self.cuts.clear();
        for at in 0..self.machines.len() {
            // Some nodes that were removed while dead come back.
            if self.machines[at].is_dead && self.rng.bool() {
                self.machines[at].is_dead = false;
            }
            if !self.machines[at].is_dead {
                self.crash(at, Crash::Process);
                self.machines[at].start(self.now);
            }
        }
        self.remove_dead_members()?;
        for _ in 0..600 {
            self.run_for(500)?;
            if self.is_settled() {
                return self.run_for(5_000);
            }
        }
        Err(format!("not settled after five minutes without faults: {}", self.describe()))
    }

    /// Advances virtual time.
    pub fn run_for(&mut self, span_ms: u64) -> Result<(), String> {
        let end = self.now.plus(span_ms);
        let mut next_links = self.now;
        while let Some(due) = self.next_due(next_links)
            && due <= end
        {
            self.now = due.max(self.now);
            if self.now >= next_links {
                self.make_links();
                next_links = self.now.plus(LINK_EVERY_MS);
            } else {
                self.step();
            }
            if let Some(broken) = self.broken.take() {
                return Err(broken);
            }
        }
        self.now = end;
        (self.tally.attempted, self.tally.acked) = (self.clients.attempted, self.clients.acked);
        Ok(())
    }

    /// Sends a checker's call.
    pub fn call(&mut self, at: usize, call: Call) -> RequestId {
        let request = RequestId(CHECK_BIT | self.tally.events);
        self.event(at, Event::Called { request, call });
        request
    }

    pub fn take_outcome(&mut self, request: RequestId) -> Option<Outcome> {
        self.checked.remove(&request)
    }

    /// Sends a checker's call and waits for the reply.
    pub fn call_and_wait(&mut self, at: usize, call: Call) -> Result<Outcome, String> {
        let request = self.call(at, call);
        for _ in 0..200 {
            if let Some(outcome) = self.take_outcome(request) {
                return Ok(outcome);
            }
            self.run_for(10)?;
        }
        Err("no answer in two seconds".into())
    }

    pub fn describe(&self) -> String {
        let line = |machine: &Machine| match &machine.process {
            None => format!("n{} down", machine.id.0),
            Some(node) => format!(
                "n{} {:?} {} {:?} {:?}",
                machine.id.0,
                node.own_state(),
                node.view_hash(),
                node.progress(),
                node.members().iter().map(|m| (m.id.0, m.state, m.agrees)).collect::<Vec<_>>()
            ),
        };
        self.machines.iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// The running, active nodes.
    pub fn present(&self) -> Vec<usize> {
        let is_present = |at: &usize| {
            let node = self.machines[*at].process.as_ref();
            node.is_some_and(|node| node.own_state() == MemberState::Active)
        };
        (0..self.machines.len()).filter(is_present).collect()
    }

    fn is_settled(&self) -> bool {
        let processes = || self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let Some(first) = processes().next().map(|node| node.view_hash()) else { return false };
        let mut summaries = BTreeMap::new();
        let is_foreign_here = |machine: &Machine| {
            let Some(node) = &machine.process else { return false };
            let (owners, held) = (node.owners(), node.shard_summaries());
            held.iter().any(|(shard, _)| !owners[usize::from(*shard)].contains(&machine.id))
        };
        // A node still holds a shard that it no longer owns.
        if self.machines.iter().any(is_foreign_here) {
            return false;
        }
        processes().all(|node| {
            let members = node.members();
            let mut states = members.iter().map(|member| member.state);
            let progress = node.progress();
            let is_done = progress.shards_done == progress.shards_total;
            let is_resting = !states.any(MemberState::is_joining_or_leaving);
            let mut held = node.shard_summaries().into_iter();
            let is_equal = held.all(|(shard, summary)| {
                let first = summaries.entry(shard).or_insert_with(|| summary.clone());
                first.clock == summary.clock && first.digest == summary.digest
            });
            is_resting
                && is_done
                && is_equal
                && progress.shards_to_drop == 0
                && node.view_hash() == first
        })
    }

    fn ask(&mut self) {
        let up: Vec<usize> =
            (0..self.machines.len()).filter(|at| self.machines[*at].process.is_some()).collect();
        let Some(at) = self.rng.choice(up.iter()).copied() else { return };
        let (request, call) = self.clients.ask(&mut self.rng);
        self.event(at, Event::Called { request, call });
    }

    /// Makes a random membership change through a random member.
    fn change(&mut self) {
        let present = self.present();
        let Some(by) = self.rng.choice(present.iter()).copied() else { return };
        let dead: Vec<NodeId> =
            self.machines.iter().filter(|one| one.is_dead).map(|m| m.id).collect();
        let dead = dead.into_iter().find(|id| !self.dismissed.contains(id));
        match (self.rng.u8(..5), dead) {
            (0 | 1, Some(dead)) => self.remove(by, dead),
            (2.., Some(dead)) => self.join(by, Some(dead)),
            (0 | 1, None) if present.len() > 3 => {
                let at = *self.rng.choice(present.iter()).unwrap();
                let id = self.machines[at].id;
                if self.change_members(by, &MemberChange::Leave(id)).is_some() {
                    self.dismissed.insert(id);
                    self.tally.left += 1;
                }
            }
            (2, None) if present.len() > 3 && self.are_absent_ones_removed(by) => {
                let at = *self.rng.choice(present.iter()).unwrap();
                self.machines[at].is_dead = true;
                self.crash(at, Crash::Power);
            }
            _ if present.len() < 6 => self.join(by, None),
            _ => {}
        }
    }

    /// Whether another node may be killed permanently: there are three copies, and every stopped
    /// node has been removed. Losing two of three owners would lose data.
    fn are_absent_ones_removed(&self, by: usize) -> bool {
        let members = self.machines[by].process.as_ref().map(|node| node.members());
        let removed: BTreeSet<NodeId> = members
            .into_iter()
            .flatten()
            .filter(|member| member.state.is_out())
            .map(|member| member.id)
            .collect();
        let mut machines = self.machines.iter();
        self.settings.replication == 3
            && machines.all(|one| one.process.is_some() || removed.contains(&one.id))
    }

    fn remove(&mut self, by: usize, dead: NodeId) {
        if self.change_members(by, &MemberChange::Remove(dead, Loss::Refused)).is_some() {
            self.dismissed.insert(dead);
            self.tally.removed += 1;
        }
    }

    fn join(&mut self, by: usize, replaces: Option<NodeId>) {
        // A node unaware of a removal would treat the reused id as a returning member.
        let has_heard = |id: &NodeId| {
            let members = self.machines[by].process.as_ref().map(|node| node.members());
            members.into_iter().flatten().any(|one| one.id == *id && one.state.is_out())
        };
        let reused = self.dismissed.iter().next().copied().filter(has_heard);
        let reused = reused.filter(|_| self.rng.u8(..3) == 0);
        let fresh = NodeId(u32::try_from(self.machines.len()).unwrap() + 1);
        let id = reused.unwrap_or(fresh);
        let old = replaces.and_then(|id| self.machines.iter().find(|one| one.id == id));
        let datacenter = old.map_or("dc0".to_owned(), |old| old.datacenter.clone());
        let Some(roster) = self.change_members(by, &admission(id, &datacenter, replaces)) else {
            return;
        };
        if reused.is_some() {
            self.broken = Some(format!("{id:?} was reused"));
            return;
        }
        let seed = self.rng.u64(..1 << 60);
        let mut machine = Machine::new(id, &datacenter, Vec::new(), self.settings, seed);
        machine.admit(roster);
        machine.start(self.now);
        self.machines.push(machine);
        self.tally.joined += 1;
        if let Some(replaced) = replaces {
            self.dismissed.insert(replaced);
            self.tally.replaced += 1;
        }
    }

    /// Submits a membership change to a node; returns its roster if it accepts.
    pub fn change_members(&mut self, by: usize, change: &MemberChange) -> Option<Roster> {
        let (now, mut answer) = (self.now, None);
        let out = self.machines[by].act(now, |node, out| {
            answer = node.change_members(Instant(now.0), change).ok();
            node.handle(Instant(now.0), Event::Woken, out);
        });
        // A node that crashes here may still have stored the change.
        self.deliver(by, out);
        answer.map(|(_, roster)| roster)
    }

    /// Removes permanently dead members, or the rest would wait for them for ever.
    fn remove_dead_members(&mut self) -> Result<(), String> {
        for _ in 0..600 {
            let Some(dead) = self.first_dead_member() else { return Ok(()) };
            self.run_for(1_000)?;
            let Some(by) = self.present().first().copied() else { continue };
            self.remove(by, dead);
            // Half of one datacenter's owners may be gone, but never half of all owners, so quorum
            // writes survive.
            if self.first_dead_member() == Some(dead) && self.rng.u8(..8) == 0 {
                let change = MemberChange::Remove(dead, Loss::Accepted);
                if self.change_members(by, &change).is_some() {
                    self.dismissed.insert(dead);
                }
            }
        }
        Err(format!("cannot remove the dead members: {}", self.describe()))
    }

    /// A permanently dead member that is not yet removed, including one that died while leaving.
    fn first_dead_member(&self) -> Option<NodeId> {
        let by = self.present().first().copied();
        let members =
            by.and_then(|at| self.machines[at].process.as_ref()).map(|node| node.members());
        let members = members.unwrap_or_default();
        let is_gone = |id: NodeId| {
            self.dismissed.contains(&id)
                && members.iter().all(|one| one.id != id || one.state.is_out())
        };
        let mut dead = self.machines.iter().filter(|one| one.is_dead).map(|one| one.id);
        dead.find(|id| !is_gone(*id))
    }

    fn fault(&mut self) {
        let up: Vec<usize> =
            (0..self.machines.len()).filter(|at| self.machines[*at].process.is_some()).collect();
        let (Some(one), Some(other)) =
            (self.rng.choice(up.iter()).copied(), self.rng.choice(up.iter()).copied())
        else {
            return;
        };
        match self.rng.u8(..5) {
            0 => self.crash(one, Crash::Process),
            1 => self.crash(one, Crash::Power),
            2 => self.machines[one].die_soon(self.rng.u64(1..12)),
            _ if one != other => self.cut(one, other),
            _ => {}
        }
    }

    fn is_membership_changing(&self) -> bool {
        let nodes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let mut states = nodes.flat_map(|node| node.members()).map(|member| member.state);
        states.any(MemberState::is_joining_or_leaving)
    }

    fn cut_at_random(&mut self) {
        let count = self.machines.len();
        let (one, other) = (self.rng.usize(..count), self.rng.usize(..count));
        if one != other {
            self.cut(one, other);
        }
    }

    fn revive(&mut self) {
        for at in 0..self.machines.len() {
            if self.machines[at].process.is_none() && !self.machines[at].is_dead {
                self.machines[at].start(self.now);
            }
        }
    }

    pub fn crash(&mut self, at: usize, crash: Crash) {
        if self.machines[at].process.is_some() {
            self.tally.crashed += 1;
        }
        self.machines[at].crash(crash);
        self.lost(at);
    }

    pub fn cut(&mut self, one: usize, other: usize) {
        let (one, other) = (self.machines[one].id, self.machines[other].id);
        self.cuts.insert((one.min(other), one.max(other)));
        self.unlink(one, other);
    }

    fn lost(&mut self, at: usize) {
        let gone = self.machines[at].id;
        let others: Vec<NodeId> = self.machines.iter().map(|one| one.id).collect();
        others.into_iter().for_each(|other| self.unlink(gone, other));
    }

    fn unlink(&mut self, one: NodeId, other: NodeId) {
        self.flights.retain(|_, (from, to, _)| {
            (*from, *to) != (one, other) && (*to, *from) != (one, other)
        });
        if self.links.remove(&(one.min(other), one.max(other))) {
            for (at, gone) in [(one, other), (other, one)] {
                let at = self.index(at);
                self.event(at, Event::LinkDown(gone));
            }
        }
    }

    /// Two nodes link when both run and one knows the other as a member, past or present.
    fn make_links(&mut self) {
        let knows = |one: &Machine, other: &Machine| {
            let members = one.process.as_ref().map(|node| node.members()).unwrap_or_default();
            members.iter().any(|member| member.id == other.id)
        };
        let mut made = Vec::new();
        for (at, one) in self.machines.iter().enumerate() {
            for other in &self.machines[at + 1..] {
                let pair = (one.id.min(other.id), one.id.max(other.id));
                let is_up = one.process.is_some() && other.process.is_some();
                let is_free = !self.links.contains(&pair) && !self.cuts.contains(&pair);
                if is_up && is_free && (knows(one, other) || knows(other, one)) {
                    made.push(pair);
                }
            }
        }
        for (one, other) in made {
            self.links.insert((one, other));
            for (at, peer) in [(one, other), (other, one)] {
                let at = self.index(at);
                self.event(at, Event::LinkUp(peer));
            }
        }
    }

    fn next_due(&self, next_links: Millis) -> Option<Millis> {
        let processes = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let wakes = processes.filter_map(|node| node.next_deadline()).map(|at| Millis(at.0));
        let flight = self.flights.keys().next().map(|(at, _)| *at);
        wakes.chain(flight).chain([next_links]).min()
    }

    fn step(&mut self) {
        if let Some(first) = self.flights.first_entry()
            && first.key().0 <= self.now
        {
            let (from, to, message) = first.remove();
            let at = self.index(to);
            self.event(at, Event::Received { from, message });
            return;
        }
        let is_due = |machine: &Machine| {
            let deadline = machine.process.as_ref().and_then(|node| node.next_deadline());
            deadline.is_some_and(|deadline| deadline.0 <= self.now.0)
        };
        if let Some(at) = self.machines.iter().position(is_due) {
            self.event(at, Event::Woken);
        }
    }

    fn event(&mut self, at: usize, event: Event) {
        self.tally.events += 1;
        if self.machines[at].process.is_none() {
            return;
        }
        let out = self.machines[at].turn(self.now, event);
        self.deliver(at, out);
    }

    fn deliver(&mut self, at: usize, out: Option<Outbox>) {
        let Some(out) = out else { return self.lost(at) };
        let from = self.machines[at].id;
        for (to, message) in out.sends {
            if !self.links.contains(&(from.min(to), from.max(to))) {
                continue;
            }
            let last = self.arrivals.entry((from, to)).or_default();
            *last = self.now.plus((self.latency_ms)(&mut self.rng)).max(*last);
            self.sent += 1;
            self.flights.insert((*last, self.sent), (from, to, message));
        }
        for node::Reply { request, outcome, .. } in out.replies {
            if request.0 & CHECK_BIT != 0 {
                self.checked.insert(request, outcome);
            } else if let Err(broken) = self.clients.answered(request, &outcome) {
                self.broken = Some(broken);
            }
        }
    }

    fn index(&self, id: NodeId) -> usize {
        self.machines.iter().position(|machine| machine.id == id).unwrap()
    }

    /// A node's liveness as seen by another.
    #[expect(dead_code, reason = "for looking into a failing seed")]
    pub fn liveness(&self, at: usize, of: NodeId) -> Option<Liveness> {
        self.machines[at].process.as_ref().map(|node| node.liveness(of))
    }
}

/// A request to admit a node, optionally as a replacement.
pub fn admission(id: NodeId, datacenter: &str, replaces: Option<NodeId>) -> MemberChange {
    MemberChange::Admit(Admission {
        id,
        incarnation: Incarnation(1),
        datacenter: datacenter.to_owned(),
        rack: "r".into(),
        weight: 100,
        redis: format!("r{}", id.0),
        peers: format!("p{}", id.0),
        replaces,
    })
}
