//! Simulated machines. Each has a disk and a clock that outlive its processes and, while it is up,
//! a production host over the durable store on that disk.

use std::cell::{Cell, Ref};
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use causality::{ContextKey, Incarnation, Millis, NodeId, Tag};
use host::Member;
use host::simulated::SimPlatform;
use node::{
    Clocks, Config, Event, GossipConfig, MemberConfig, Micros, Node, OpenError, Origin,
    incarnation_after, incarnation_at,
};
use redis::Secret;
use storage::{Crash, Disk as _, DurableStore, Options, SimDisk, Store, StoreError, SyncFault};
use wire::Roster;

use crate::clock::Clock;
use crate::faults::FREE_BYTES_MIN;
use crate::mutation::Mutation;
use crate::process::{Files, Output, Process};
use crate::setup::Setup;

/// The store that simulated nodes run on.
pub(crate) type SimStore = DurableStore;

/// Injected disk faults, which excuse a crash or a failed start.
#[derive(Clone, Copy, Debug, Default)]
struct DiskFaults {
    /// The number of active faults that make reads or writes fail.
    refuses: u32,
    /// The disk has other bytes than were written.
    is_rotten: bool,
    /// A process has failed on the corruption, and the next one would too.
    is_ruined: bool,
    /// A write has gone astray or a flush has lied, which shows when the process next starts.
    may_forget: bool,
    is_lying: bool,
}

/// Why a process did not start.
#[derive(Debug)]
pub(crate) enum StartError {
    /// The disk rejects writes.
    Refused,
    /// Bit rot has damaged data that no checkpoint covers; the operator must replace the disk.
    Damaged,
    /// No injected fault explains the failure.
    Broken(String),
}

pub(crate) struct Machine {
    pub(crate) id: NodeId,
    pub(crate) datacenter: usize,
    process: Option<Process>,
    pub(crate) clock: Clock,
    pub(crate) files: Rc<Files>,
    /// The machine is permanently lost.
    pub(crate) is_lost: bool,
    /// The number of active faults that keep the machine down.
    pub(crate) held: u32,
    /// The number of active faults that pause the process; events queue up meanwhile.
    pub(crate) paused: u32,
    pub(crate) waiting: Vec<Event>,
    /// The time of this machine's entry in `World::wakes`.
    pub(crate) scheduled_wake: Option<Millis>,
    /// The processor is at work until then, and for some microseconds more.
    busy_until: Millis,
    busy_micros: u64,
    /// The disk completes nothing until then. The process's jobs read how long that still is.
    stalled_until: Millis,
    stall_ms: Rc<Cell<u64>>,
    /// The bytes that were not synced after the last run, and those whose time is not charged yet.
    unsynced_size: u64,
    uncharged_size: u64,
    /// Whether its disk has ever been low or full.
    pub(crate) has_lacked_space: bool,
    disk_faults: DiskFaults,
    disk: SimDisk,
    /// Holds the store's identity file.
    identity: SimDisk,
    /// The roster that this node received when it was admitted; `None` for a founder.
    roster: Option<Roster>,
    seed: u64,
    opened: u64,
    checked_incarnation: Option<Incarnation>,
    /// Whether the next start is told that the disk is an old copy.
    is_old_copy: bool,
}

/// An old copy of a machine's directory.
pub(crate) struct Backup {
    data: SimDisk,
    identity: SimDisk,
    files: Files,
    /// The boot that the saved cluster time is relative to.
    booted: Millis,
    is_rotten: bool,
}

impl Machine {
    pub(crate) fn new(
        id: NodeId,
        datacenter: usize,
        roster: Option<Roster>,
        seed: u64,
        clock: Clock,
    ) -> Self {
        Self {
            id,
            process: None,
            clock,
            files: Rc::default(),
            is_lost: false,
            held: 0,
            paused: 0,
            waiting: Vec::new(),
            scheduled_wake: None,
            busy_until: Millis(0),
            busy_micros: 0,
            stalled_until: Millis(0),
            stall_ms: Rc::default(),
            unsynced_size: 0,
            uncharged_size: 0,
            has_lacked_space: false,
            disk_faults: DiskFaults::default(),
            disk: SimDisk::new(seed),
            identity: SimDisk::new(!seed),
            datacenter,
            roster,
            seed,
            opened: 0,
            checked_incarnation: None,
            is_old_copy: false,
        }
    }

    /// Starts a process on what the disk holds.
    pub(crate) fn start(&mut self, now: Millis, setup: &Setup) -> Result<(), StartError> {
        let outcome = self.open(now, setup);
        if outcome.is_err() {
            // Releases the locks of the failed attempt.
            self.crash(Crash::Process);
        }
        outcome
    }

    fn open(&mut self, now: Millis, setup: &Setup) -> Result<(), StartError> {
        if self.disk_faults.is_ruined {
            return Err(StartError::Damaged);
        }
        self.opened += 1;
        let opened =
            DurableStore::open(self.disk.process(), self.identity.process(), self.options(setup));
        let (mut store, report) = opened.map_err(|error| self.start_error(&error))?;
        if let Some(damage) = report.damage.iter().find(|damage| !damage.is_covered) {
            return Err(self.damaged(&damage.what));
        }
        let wall = self.clock.wall(now);
        let incarnation = &self.files.incarnation;
        self.checked_incarnation = self.files.checked.get();
        if incarnation.get() == 0 {
            incarnation.set(incarnation_at(wall).0);
            self.files.checked.set(Some(incarnation_at(wall)));
        } else if !setup.is_broken(Mutation::IncarnationKept) {
            incarnation.set(incarnation_after(Incarnation(incarnation.get()), wall).0);
        }
        if setup.is_broken(Mutation::ReplaySkipped) {
            while store.replay(&mut Vec::new()).map_err(|error| self.start_error(&error))? {}
        }
        let platform = self.platform(setup);
        platform.set_time(Micros::from_millis(self.clock.monotonic(now)), wall);
        #[cfg(test)]
        platform.mutation.set(setup.mutation.and_then(Mutation::of_host));
        let files = Rc::clone(&self.files);
        let started =
            Process::start(self.host_config(setup), store, self.clocks(now), platform, files);
        let process = started.map_err(|error| match error {
            OpenError::Log(error) => self.start_error(&error),
            error => self.damaged(&error.to_string()),
        })?;
        #[cfg(test)]
        process.host.node_mut().mutate(setup.mutation.and_then(Mutation::of_node));
        process.host.node_mut().record_observations();
        if self.opened == 1 {
            process.host.node_mut().found(self.clock.monotonic(now));
        }
        if setup.keeps_watch || setup.is_watched {
            process.host.keep_watch();
        }
        self.process = Some(process);
        Ok(())
    }

    /// A platform whose jobs take as long as this machine's disk does.
    fn platform(&self, setup: &Setup) -> Rc<SimPlatform> {
        let stall_ms = Rc::clone(&self.stall_ms);
        let flush_ms_max = setup.flush_ms_max;
        let job_time = move |rng: &mut fastrand::Rng| {
            Duration::from_millis(stall_ms.get() + rng.u64(..=flush_ms_max))
        };
        SimPlatform::with_job_time(self.seed ^ self.opened << 32, Box::new(job_time))
    }

    fn clocks(&self, now: Millis) -> Clocks {
        let (kept, wall) = (self.files.saved_time.get(), self.clock.wall(now));
        Clocks { now: self.clock.monotonic(now), wall, kept }
    }

    fn options(&self, setup: &Setup) -> Options {
        let (store, flush) = (u128::from(self.seed), setup.flush);
        let log_bytes_max = setup.log_bytes_max;
        let usual = Options {
            cluster: 7,
            store,
            flush,
            free_bytes_min: 0,
            log_bytes_max,
            ..Options::default()
        };
        if !setup.is_scaled {
            return usual;
        }
        let values_size = u32::try_from(8 * setup.cached_value_size).expect("values are small");
        let segment_size = values_size.max(4 << 10);
        Options {
            segment_bytes: segment_size,
            free_bytes_min: if setup.refuses_at_low_disks() { FREE_BYTES_MIN } else { 0 },
            replay_bytes_max: 8 * u64::from(segment_size),
            load_bytes_min: self.scaled(setup, usual.load_bytes_min, 0),
            ..usual
        }
    }

    /// Half of the machines treat the few rows of a run as if they were many.
    fn scaled<T>(&self, setup: &Setup, usual: T, small: T) -> T {
        if !setup.is_scaled || self.seed.count_ones().is_multiple_of(2) { usual } else { small }
    }

    /// Makes a scaled machine read its rows from disk again, as if its memory were too small.
    pub(crate) fn drop_caches(&self, setup: &Setup) {
        if let Some(process) = self.scaled(setup, None, self.process.as_ref()) {
            let mut node = process.host.node_mut();
            node.store_mut().drop_caches();
            // A run's keys are too small for a transaction to miss anything that was read ahead.
            if self.seed & 1 == 0 {
                node.set_key_lister(|_, _| {});
            }
        }
    }

    fn start_error(&self, error: &StoreError) -> StartError {
        match error {
            _ if self.disk_faults.refuses > 0 => StartError::Refused,
            error => self.damaged(&error.to_string()),
        }
    }

    fn damaged(&self, what: &str) -> StartError {
        if self.disk_faults.is_rotten {
            StartError::Damaged
        } else {
            StartError::Broken(what.into())
        }
    }

    /// Ends the process at once; the disk keeps what it had made durable, and perhaps more.
    pub(crate) fn crash(&mut self, crash: Crash) {
        let has_caught_up = self.node().is_some_and(|node| !node.has_forgotten());
        self.is_old_copy &= !has_caught_up;
        self.process = None;
        self.busy_until = Millis(0);
        self.waiting.clear();
        self.disk.crash(crash);
        self.identity.crash(crash);
    }

    /// Has the process begin to stop in good order.
    pub(crate) fn begin_stop(&self, now: Millis) {
        if let Some(process) = self.awake(now) {
            process.begin_stop();
        }
    }

    /// Ends a process that has drained. Returns what has gone wrong, if no fault explains it.
    pub(crate) fn close(&mut self) -> Result<(), String> {
        self.is_old_copy &= self.node().is_some_and(|node| node.has_forgotten());
        let closed = self.process.take().map_or(Ok(()), Process::close);
        let has_reason = self.disk_faults.refuses > 0 || self.disk_faults.is_rotten;
        match closed {
            Err(error) if !has_reason && !self.disk.has_died() => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// Whether a start now may find less than the last process has flushed.
    pub(crate) const fn take_may_forget(&mut self) -> bool {
        std::mem::replace(&mut self.disk_faults.may_forget, self.disk_faults.is_lying)
    }

    /// Reboots the machine, which resets its monotonic clock.
    pub(crate) fn boot(&mut self, now: Millis) {
        self.clock.boot(now);
        self.files.saved_time.set(None);
    }

    /// Makes the process die in the middle of a disk operation, `changes` from now.
    pub(crate) fn die_soon(&self, changes: u64) {
        if self.is_up() {
            self.disk.die_at(self.disk.change_count() + changes);
        }
    }

    /// Takes back a torn write or a stall that is still to come or to end.
    pub(crate) fn disarm(&mut self) {
        self.disk.die_at(0);
        self.stalled_until = Millis(0);
    }

    /// Replaces the disks with empty ones.
    pub(crate) fn wipe(&mut self) {
        self.files = Rc::default();
        self.seed = self.seed.wrapping_add(1);
        let seed = self.seed;
        self.disk = SimDisk::new(seed);
        self.identity = SimDisk::new(!seed);
        self.disk_faults =
            DiskFaults { refuses: self.disk_faults.refuses, ..DiskFaults::default() };
    }

    /// Copies the directory; `None` while the process is down.
    pub(crate) fn backup(&self) -> Option<Backup> {
        let (data, identity) = (self.disk.copy(self.seed), self.identity.copy(!self.seed));
        for disk in [&data, &identity] {
            let mut disk = disk.process();
            for name in disk.list().ok()? {
                disk.sync(&name).ok()?;
            }
            disk.sync_names().ok()?;
        }
        self.is_up().then_some(Backup {
            data,
            identity,
            files: Files::clone(&self.files),
            booted: self.clock.booted(),
            is_rotten: self.disk_faults.is_rotten,
        })
    }

    /// Puts an old copy of the directory back.
    pub(crate) fn restore(&mut self, backup: Backup, setup: &Setup) {
        self.crash(Crash::Process);
        self.is_old_copy = setup.announces_restores;
        self.disk = backup.data;
        self.identity = backup.identity;
        self.files = Rc::new(backup.files);
        if backup.booted != self.clock.booted() {
            self.files.saved_time.set(None);
        }
        self.disk_faults.is_rotten |= backup.is_rotten;
    }

    /// Tries to start a second process on the directory. Returns whether it succeeded.
    pub(crate) fn starts_twice(&self, setup: &Setup) -> bool {
        let options = self.options(setup);
        DurableStore::open(self.disk.process(), self.identity.process(), options).is_ok()
    }

    /// Flips one random bit of a data file (bit rot).
    pub(crate) fn rot(&mut self, rng: &mut fastrand::Rng) {
        let mut disk = self.disk.process();
        let names = disk.list().unwrap_or_default();
        let Some(name) = rng.choice(&names) else { return };
        let len = disk.len(name).ok().and_then(|len| usize::try_from(len).ok()).unwrap_or(0);
        if len > 0 {
            self.disk_faults.is_rotten |=
                self.disk.flip(name, rng.usize(0..len), 1 << rng.u8(0..8));
        }
    }

    /// Leaves only `room` free bytes on the disk.
    pub(crate) fn fill(&mut self, room: u64) {
        self.has_lacked_space = true;
        self.disk_faults.refuses += 1;
        self.disk.set_capacity(self.disk.used() + room);
    }

    /// Makes every flush of the disk fail.
    pub(crate) fn stop_flushing(&mut self) {
        self.disk_faults.refuses += 1;
        self.disk.set_sync_fault(SyncFault::Failing);
    }

    /// Has the disk complete no job that begins before `until` until then.
    pub(crate) fn stall(&mut self, until: Millis) {
        self.stalled_until = self.stalled_until.max(until);
    }

    /// Makes every read of a random file fail.
    pub(crate) fn fail_reads(&mut self, rng: &mut fastrand::Rng) {
        self.disk_faults.refuses += 1;
        let names = self.disk.process().list().unwrap_or_default();
        self.disk.fail_reads(rng.choice(&names).map(String::as_str));
    }

    /// Sends the disk's next write to another offset of its file.
    pub(crate) fn misdirect(&mut self, offset: u64) {
        if self.is_up() {
            self.disk.misdirect_next_append(offset);
            self.disk_faults.is_rotten = true;
            self.disk_faults.may_forget = true;
        }
    }

    /// Makes every flush of the disk succeed without making anything durable.
    pub(crate) fn lie(&mut self) {
        self.disk.set_sync_fault(SyncFault::Lying);
        self.disk_faults.is_rotten = true;
        self.disk_faults.may_forget = true;
        self.disk_faults.is_lying = true;
    }

    pub(crate) fn stop_lying(&mut self) {
        self.disk.set_sync_fault(SyncFault::Honest);
        self.disk_faults.is_lying = false;
    }

    /// Whether the disk keeps what it says that it has flushed.
    pub(crate) const fn has_honest_disk(&self) -> bool {
        !self.disk_faults.is_rotten
    }

    /// Whether a power failure now would keep the log up to a position.
    pub(crate) fn has_durable_log(&self, position: u64) -> bool {
        let (name, offset) = DurableStore::locate_in_log(position);
        self.disk.is_durable(&name, offset)
    }

    /// Opens what a power failure now would leave of the store. The machine itself is untouched.
    pub(crate) fn store_after_power_failure(&self, setup: &Setup) -> Result<SimStore, StoreError> {
        let [data, identity] = [&self.disk, &self.identity].map(|disk| {
            let copy = disk.copy(0);
            copy.crash(Crash::PowerLosesAll);
            copy.process()
        });
        let (mut store, _) = DurableStore::open(data, identity, self.options(setup))?;
        while store.replay(&mut Vec::new())? {}
        Ok(store)
    }

    /// Ends one disk fault.
    pub(crate) fn heal(&mut self) {
        self.disk_faults.refuses = self.disk_faults.refuses.saturating_sub(1);
        if self.disk_faults.refuses == 0 {
            self.disk.set_capacity(u64::MAX);
            self.disk.set_sync_fault(SyncFault::Honest);
            self.disk.fail_reads(None);
        }
    }

    /// Whether the process is up and has finished starting.
    pub(crate) fn serves(&self) -> bool {
        self.node().is_some_and(|node| !node.is_starting()) && !self.is_stopping()
    }

    /// Whether the process is up, and takes no new clients.
    pub(crate) fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(Process::is_draining)
    }

    /// The node, while its process is up.
    pub(crate) fn node(&self) -> Option<Ref<'_, Node<SimStore>>> {
        Some(self.process.as_ref()?.host.node())
    }

    /// Has its node ask once to become primary.
    pub(crate) fn take_over(&self, now: Millis) {
        if let Some(process) = self.awake(now) {
            let instant = Micros::from_millis(self.clock.monotonic(now)).instant();
            process.host.node_mut().take_over(instant);
        }
    }

    /// The process, with its clocks set to `now`.
    pub(crate) fn awake(&self, now: Millis) -> Option<&Process> {
        let process = self.process.as_ref()?;
        let steady = Micros::from_millis(self.clock.monotonic(now));
        process.platform.set_time(steady, self.clock.wall(now));
        self.stall_ms.set(self.stalled_until.0.saturating_sub(now.0));
        Some(process)
    }

    /// Runs the process until all its tasks wait. A disk error ends it.
    pub(crate) fn run(&mut self, now: Millis, setup: &Setup) -> Option<Output> {
        let output = self.awake(now)?.run();
        self.busy_micros += setup.resources.micros_for(output.events_count, output.work_spent);
        self.busy_until = self.busy_until.max(now).plus(self.busy_micros / 1_000);
        self.busy_micros %= 1_000;
        if let Some(bytes_per_ms) = setup.resources.disk_bytes_per_ms {
            self.charge_writes(now, bytes_per_ms);
        }
        if output.failure.is_some() {
            self.disk_faults.is_ruined =
                self.disk_faults.is_rotten && self.disk_faults.refuses == 0;
        }
        Some(output)
    }

    /// Has later flushes and reads wait until the disk has written what the last run has added.
    fn charge_writes(&mut self, now: Millis, bytes_per_ms: u64) {
        let unsynced_size = self.disk.unsynced_size();
        self.uncharged_size += unsynced_size.saturating_sub(self.unsynced_size);
        self.unsynced_size = unsynced_size;
        self.stalled_until = self.stalled_until.max(now).plus(self.uncharged_size / bytes_per_ms);
        self.uncharged_size %= bytes_per_ms;
    }

    /// Until when the processor is at work on what the process has done so far.
    pub(crate) const fn busy_until(&self) -> Millis {
        self.busy_until
    }

    /// Whether the disk has all that the node has written, as far as the flush policy demands.
    pub(crate) fn is_flushed(&self) -> bool {
        self.process.as_ref().is_none_or(|process| {
            let mut node = process.host.node_mut();
            node.store_mut().flush_ticket() <= node.store_mut().flushed()
        })
    }

    /// Whether a crash would make the node hold back writes that it shows now.
    pub(crate) fn has_unlogged_commits(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|it| it.host.node_mut().store_mut().has_unlogged_commits())
    }

    pub(crate) fn owes_checkpoint(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.host.owes_checkpoint())
    }

    /// Whether its node runs, and has nothing left that others need.
    pub(crate) fn has_handed_off(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.host.shards_to_hand_off() == 0)
    }

    /// How far the node's cluster time is ahead of true time.
    pub(crate) fn time_ahead_ms(&self, now: Millis) -> i64 {
        let time = self.node().map_or(now, |node| node.time(self.clock.monotonic(now)));
        time.0.wrapping_sub(now.0).cast_signed()
    }

    /// The shards that its node serves under a lease, by its own clock. A sole founder that has
    /// lost its disk elects itself before it learns of the others, and then serves nothing.
    pub(crate) fn leased_shards(&self, now: Millis) -> Vec<u16> {
        let Some(node) = self.node().filter(|node| !node.is_starting()) else { return Vec::new() };
        let mut leased = node.leased_shards(self.clock.monotonic(now));
        leased.retain(|shard| node.serves(*shard));
        leased
    }

    /// Whether no process has started on its disk yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.files.incarnation.get() == 0
    }

    /// Distinguishes this process from earlier ones.
    pub(crate) const fn opened(&self) -> u64 {
        self.opened
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether a running process here is certain of cluster time.
    pub(crate) fn knows_time(&self) -> bool {
        let process = self.node().filter(|_| self.paused == 0);
        process.is_some_and(|node| node.clock_status().is_certain)
    }

    /// When the process wants to be woken, in true time.
    pub(crate) fn wakes_at(&self, now: Millis) -> Option<Millis> {
        if self.paused > 0 {
            return None;
        }
        let Micros(deadline) = self.process.as_ref()?.platform.next_deadline()?;
        Some(self.clock.moment_of(Micros(deadline + 999).instant(), now).max(self.busy_until))
    }

    fn host_config(&self, setup: &Setup) -> host::Config {
        let (id, address) = (self.id.0, address(self.id));
        let rack = setup.rack_of(self.id);
        let own = format!("{id},dc{},r{rack},{address},{address}", self.datacenter);
        let own: Member = own.parse().expect("it has the format of a member");
        let usual = host::Config::new(self.config(setup), vec![own]);
        let Setup { work_divisor, log_history_size, .. } = *setup;
        host::Config {
            password: setup.password.map(|password| Secret::new(password.as_bytes())),
            salt_key: Some(usual.node.secret.clone()),
            password_iterations: NonZeroU32::MIN,
            work_divisor,
            hashing_delay: Duration::from_millis(setup.hashing_ms),
            log_history_size,
            ..usual
        }
    }

    fn config(&self, setup: &Setup) -> Config {
        let founders = || setup.founders().filter(|_| self.roster.is_none());
        let member = |(id, datacenter): (NodeId, usize)| MemberConfig {
            id,
            datacenter: format!("dc{datacenter}"),
            rack: format!("r{}", setup.rack_of(id)),
        };
        let contact = |id: NodeId| (id, address(id), address(id));
        let others = founders().map(|(id, _)| id).filter(|id| *id != self.id);
        let verification = node::VerificationConfig::default();
        Config {
            me: self.id,
            incarnation: Incarnation(self.files.incarnation.get()),
            checked_incarnation: self.checked_incarnation,
            is_old_copy: self.is_old_copy,
            tag: match setup.is_broken(Mutation::IncarnationKept) {
                true => Tag(0),
                false => Tag(fastrand::Rng::with_seed(self.seed ^ self.opened << 32).u16(..)),
            },
            datacenter: format!("dc{}", self.datacenter),
            members: founders().map(member).collect(),
            cluster: 7,
            secret: ContextKey::new([1; 16]),
            other_secrets: Vec::new(),
            shard_count: setup.shards,
            replication: setup.replication,
            stated: Vec::new(),
            request_timeout_ms: setup.request_timeout_ms,
            exchange_interval_ms: setup.exchange_interval_ms,
            gossip: GossipConfig {
                interval_ms: setup.gossip_interval_ms,
                contacts: [self.id].into_iter().chain(others).map(contact).collect(),
                origin: self.roster.clone().map(Box::new).map_or(Origin::Founder, Origin::Admitted),
                awaits_init: founders().count() > 1,
                ..GossipConfig::default()
            },
            coordination: node::CoordinationConfig {
                page_size: self.scaled(setup, setup.coordination.page_size, setup.small_page_size),
                bulk_clear_min: self.scaled(setup, setup.coordination.bulk_clear_min, 5),
                ops_given_max: if setup.has_one_sided_snapshots && self.datacenter > 0 {
                    node::CoordinationConfig::default().ops_given_max
                } else {
                    setup.coordination.ops_given_max
                },
                ..setup.coordination
            },
            verification: node::VerificationConfig {
                period_ms: setup.verification_period_ms,
                read_at_start_max: self.scaled(setup, verification.read_at_start_max, 0),
                ..verification
            },
            limits: setup.node_limits(),
        }
    }
}

/// Where a machine is reached.
pub(crate) fn address(id: NodeId) -> String {
    format!("n{}:1", id.0)
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "of {} bytes", self.data.used())
    }
}
