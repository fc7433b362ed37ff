//! The reference model of decision 0077: counters that leave nothing, expiry as a delete, and
//! deletes that win. It runs the three together, on one key.
//!
//! [`history`] says what a site must show, and [`site`] how it is stored. The tests `totals` of
//! `replica` hold the production types to the same rules.

mod commands;
mod history;
mod site;
mod world;

use fastrand::Rng;

use self::commands::{Command, Field, NEVER, Options, STRING, Time, Totals, View};
use self::world::{Checked, Way, World};
use crate::seed_count;

/// Rules that are known to be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrong {
    RemovalWithoutTotals,
    IncrementNotChecked,
    ClearNotChecked,
    ReplayNotChecked,
    UnappliedMeansReset,
    FloorsAdded,
    LoneFloorKept,
    PrunedWhenAllHaveIt,
    ReapedByClock,
    NoDeleteFirst,
    DeleteSkipsExpired,
    RenewsAnyValue,
    LoserReturns,
    EarlierWins,
    PersistRemoves,
    NoStamps,
    AllStampsCount,
    LateWritesHidden,
    CreationUnstated,
    NotRestated,
    AheadNotNamed,
    LoginNotInherited,
    LogoutNotChecked,
    OverwriteNotChecked,
    ReaperWins,
    /// Random histories rarely show these two, so they have stories.
    OlderEntriesStamp,
    FlooredEntryGrows,
}

/// What happens in a random run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Profile {
    /// Cuts, restarts, pruning, and memory that runs out.
    Causal,
    Skewed,
    /// Every key gets a deadline when it is created.
    Mortal,
    /// Clients change sites only when the new one has caught up.
    Failover,
    /// Of two sites one loses its log, again and again. The key is small.
    OneLogLost,
    /// Operations come in any order, and all lose their logs. Resets may be undone.
    Unordered,
}

const PROFILES: [Profile; 6] = [
    Profile::Causal,
    Profile::Skewed,
    Profile::Mortal,
    Profile::Failover,
    Profile::OneLogLost,
    Profile::Unordered,
];

/// The clients of a random run.
struct Clients {
    rng: Rng,
    profile: Profile,
    is_hash: bool,
    /// Out of a hundred writes, how many are increments.
    counted_percent: u32,
    at: usize,
    count: u64,
}

impl Clients {
    fn run(&mut self, world: &mut World, at: usize) -> Checked {
        if self.profile != Profile::Failover || world.has_all_commands(at) {
            self.at = at;
        }
        let command = self.command(world.time_at(self.at));
        let is_write = matches!(command, Command::Put { .. } | Command::Add { .. });
        let is_mortal = self.profile == Profile::Mortal && world.view(self.at).is_none();
        let mut commands = vec![command];
        if is_write && (is_mortal || self.rng.u8(..4) == 0) {
            commands.push(Command::Expire { deadline: self.deadline(world.time_at(self.at)) });
        }
        world.run(self.at, &commands)
    }

    fn command(&mut self, now: Time) -> Command {
        self.count += 1;
        let value = self.count;
        let field = if self.is_hash { self.rng.u8(..2) } else { STRING };
        match self.rng.u8(..10) {
            0 => Command::Delete,
            1 | 2 => Command::Expire { deadline: self.deadline(now) },
            3 if self.is_hash => Command::Remove { field },
            _ if self.rng.u32(..100) < self.counted_percent => {
                let by = 1 << self.count;
                let (plus, minus) = if self.rng.bool() { (by, 0) } else { (0, by) };
                Command::Add { field, by: Totals { plus, minus } }
            }
            _ if self.is_hash => Command::Put { field, value },
            _ => Command::Set { value, deadline: self.deadline(now) },
        }
    }

    fn deadline(&mut self, now: Time) -> Time {
        let is_never = self.profile != Profile::Mortal && self.rng.u8(..4) == 0;
        if is_never { NEVER } else { now + (1 << self.rng.u8(..3)) }
    }
}

fn random_world(rng: &mut Rng, profile: Profile, wrong: Option<Wrong>) -> World {
    let has_logs = profile != Profile::OneLogLost;
    let options = Options {
        states_creation: rng.u8(..4) > 0,
        deletes_win: has_logs && rng.bool(),
        is_large: has_logs && rng.bool(),
        slack: rng.u64(..2),
    };
    let mut world = World::new(if has_logs { rng.u32(2..=3) } else { 2 }, options, wrong);
    world.is_exact = profile != Profile::Unordered;
    if matches!(profile, Profile::Skewed | Profile::Unordered) {
        world.skews.fill_with(|| rng.u64(..3));
    }
    world
}

fn random_run(profile: Profile, seed: u64, wrong: Option<Wrong>) -> Checked {
    let rng = &mut Rng::with_seed(seed);
    let mut world = random_world(rng, profile, wrong);
    let is_hash = rng.bool();
    let counted_percent = [0, 60, 100][rng.usize(..3)];
    let mut clients =
        Clients { rng: rng.fork(), profile, is_hash, counted_percent, at: 0, count: 0 };
    let site_count = world.skews.len();
    let mut cut_off = None;
    for _ in 0..rng.u8(10..60) {
        let way = Way { from: rng.usize(..site_count), to: rng.usize(..site_count) };
        let is_cut = way.from == way.to || [Some(way.from), Some(way.to)].contains(&cut_off);
        match (rng.u8(..20), profile) {
            (0, _) => cut_off = rng.bool().then_some(way.to),
            (1 | 2, _) => world.tick()?,
            (3, _) | (4, Profile::Failover) => world.reap(way.to)?,
            (4, _) => world.press(way.to)?,
            (5, Profile::OneLogLost) => world.lose_log(0),
            (5, Profile::Unordered) if rng.bool() => world.lose_log(way.to),
            (5, _) if rng.u8(..3) == 0 => world.restart(way.to),
            (5, _) => world.prune(way.to),
            (6..13, _) if is_cut => {}
            (6..11, Profile::Unordered) => world.stray(way, rng.usize(..))?,
            (6..9, _) => world.pull(way, 1)?,
            (9..13, _) => world.pull(way, usize::MAX)?,
            _ => clients.run(&mut world, way.to)?,
        }
    }
    world.heal()?;
    (0..4).try_for_each(|_| world.tick())?;
    world.run(0, &[Command::Delete])?;
    world.heal()?;
    if world.version_count() == 0 { Ok(()) } else { Err("a deleted key leaves nothing") }
}

#[test]
fn random_histories_keep_the_promises() {
    for seed in 0..seed_count(300) {
        for profile in PROFILES {
            assert_eq!(random_run(profile, seed, None), Ok(()), "{profile:?}, seed {seed}");
        }
    }
}

#[test]
fn every_wrong_rule_is_caught() {
    const SEEDS_MAX: u64 = 1_000;
    let all = [
        Wrong::RemovalWithoutTotals,
        Wrong::IncrementNotChecked,
        Wrong::ClearNotChecked,
        Wrong::ReplayNotChecked,
        Wrong::UnappliedMeansReset,
        Wrong::FloorsAdded,
        Wrong::LoneFloorKept,
        Wrong::PrunedWhenAllHaveIt,
        Wrong::ReapedByClock,
        Wrong::NoDeleteFirst,
        Wrong::DeleteSkipsExpired,
        Wrong::RenewsAnyValue,
        Wrong::LoserReturns,
        Wrong::EarlierWins,
        Wrong::PersistRemoves,
        Wrong::NoStamps,
        Wrong::AllStampsCount,
        Wrong::LateWritesHidden,
        Wrong::CreationUnstated,
        Wrong::NotRestated,
        Wrong::AheadNotNamed,
        Wrong::LoginNotInherited,
        Wrong::LogoutNotChecked,
        Wrong::OverwriteNotChecked,
        Wrong::ReaperWins,
    ];
    for wrong in all {
        let mut runs = (0..SEEDS_MAX).flat_map(|seed| PROFILES.map(|profile| (profile, seed)));
        let caught = runs.find(|(profile, seed)| random_run(*profile, *seed, Some(wrong)).is_err());
        let (profile, seed) = caught.unwrap_or_else(|| panic!("{wrong:?} survives"));
        assert_eq!(random_run(profile, seed, None), Ok(()), "{profile:?}, seed {seed}");
    }
}

/// Two sites that both have a key, and are then cut off from each other. The time is 1.
fn after(options: Options, commands: &[Command]) -> World {
    after_with(options, commands, None)
}

fn after_with(options: Options, commands: &[Command], wrong: Option<Wrong>) -> World {
    let mut world = World::new(2, Options { states_creation: true, ..options }, wrong);
    world.run(0, commands).unwrap();
    world.heal().unwrap();
    world
}

fn healed(mut world: World) -> Option<View> {
    world.heal().unwrap();
    world.view(0)
}

const fn put(field: Field) -> Command {
    Command::Put { field, value: 1 }
}

const fn add(plus: u64) -> Command {
    Command::Add { field: STRING, by: Totals { plus, minus: 0 } }
}

const fn expire(deadline: Time) -> Command {
    Command::Expire { deadline }
}

const fn save(value: u64, deadline: Time) -> Command {
    Command::Set { value, deadline }
}

const DELETES_WIN: Options =
    Options { states_creation: true, deletes_win: true, is_large: false, slack: 0 };

#[test]
fn a_cart_that_expires_at_one_site_keeps_what_the_other_has_added() -> Checked {
    let [apples, pears, plums] = [0, 1, 2];
    let mut world = after(Options::default(), &[put(apples), expire(2)]);
    world.run(0, &[put(pears), expire(10)])?;
    world.tick()?;
    world.run(1, &[put(plums), expire(10)])?;
    assert!(healed(world).unwrap().fields.keys().eq(&[pears, plums]));
    Ok(())
}

#[test]
fn a_counter_that_expires_at_one_site_keeps_the_later_increments_of_both() -> Checked {
    let mut world = after(Options::default(), &[add(1), expire(2)]);
    world.run(0, &[expire(NEVER), add(2)])?;
    world.tick()?;
    world.run(1, &[add(4), expire(10)])?;
    let view = healed(world).unwrap();
    assert_eq!((view.fields[&STRING].counted.plus, view.deadline), (2 + 4, NEVER));
    Ok(())
}

/// The price of deletes that leave nothing: somebody must remember how the total was made.
#[test]
fn a_raced_reset_is_undone_only_if_both_sites_lose_their_logs() -> Checked {
    let total = |losers: &[usize]| {
        let mut world = after(Options::default(), &[add(1)]);
        world.is_exact = false;
        world.run(0, &[add(2)])?;
        world.run(1, &[Command::Delete])?;
        losers.iter().for_each(|at| world.lose_log(*at));
        Ok(healed(world).unwrap().fields[&STRING].counted.plus)
    };
    assert_eq!([total(&[])?, total(&[0])?, total(&[1])?, total(&[0, 1])?], [2, 2, 2, 1 + 2]);
    Ok(())
}

#[test]
fn lost_logs_undo_no_reset_that_was_settled_before() -> Checked {
    let total = |wrong| {
        let mut world = after_with(Options::default(), &[add(1)], wrong);
        world.is_exact = false;
        world.run(0, &[add(2)])?;
        world.run(1, &[Command::Delete])?;
        world.heal()?;
        world.run(0, &[add(4)])?;
        world.heal()?;
        world.run(0, &[add(8)])?;
        world.run(1, &[Command::Delete])?;
        (0..2).for_each(|at| world.lose_log(at));
        Ok(healed(world).unwrap().fields[&STRING].counted.plus)
    };
    assert_eq!([total(None)?, total(Some(Wrong::FlooredEntryGrows))?], [4 + 8, 1 + 2 + 4 + 8]);
    Ok(())
}

/// Site 0 gets a floor, and so begins a second entry. Then the only setting is deleted.
#[test]
fn a_writers_last_increment_gives_the_stamp_of_all_its_entries() -> Checked {
    let deadline = |wrong| {
        let mut world = after_with(Options::default(), &[add(1)], wrong);
        world.is_exact = wrong.is_none();
        world.run(0, &[add(2)])?;
        world.run(1, &[Command::Delete, add(4), expire(9)])?;
        world.pull(Way { from: 1, to: 0 }, usize::MAX)?;
        world.run(0, &[add(8)])?;
        world.run(1, &[Command::Delete])?;
        Ok(healed(world).unwrap().deadline)
    };
    assert_eq!([deadline(None)?, deadline(Some(Wrong::OlderEntriesStamp))?], [9, NEVER]);
    Ok(())
}

#[test]
fn a_logout_beats_every_save_of_its_session_unless_both_sites_lose_their_logs() -> Checked {
    let is_logged_in = |options, losers: &[usize]| {
        let mut world = after(options, &[save(1, 10)]);
        world.is_exact = losers.is_empty();
        world.run(0, &[save(2, 11)])?;
        world.run(0, &[save(3, 12)])?;
        world.run(1, &[Command::Delete])?;
        losers.iter().for_each(|at| world.lose_log(*at));
        Ok(healed(world).is_some())
    };
    assert!(is_logged_in(Options::default(), &[])?);
    for losers in [&[][..], &[0], &[1]] {
        assert!(!is_logged_in(DELETES_WIN, losers)?, "{losers:?}");
    }
    assert!(is_logged_in(DELETES_WIN, &[0, 1])?);
    Ok(())
}

#[test]
fn a_new_login_survives_a_logout_elsewhere() -> Checked {
    let mut world = after(DELETES_WIN, &[save(1, 10)]);
    world.run(0, &[Command::Delete])?;
    world.run(0, &[save(2, 10)])?;
    world.run(1, &[Command::Delete])?;
    assert_eq!(healed(world).unwrap().fields[&STRING].value, Some(2));
    Ok(())
}

#[test]
fn expiry_is_no_logout_unless_the_site_loses_its_log() -> Checked {
    let is_logged_in = |losers: &[usize]| {
        let mut world = after(DELETES_WIN, &[save(1, 2)]);
        world.is_exact = losers.is_empty();
        world.run(0, &[save(2, 10)])?;
        world.tick()?;
        world.press(1)?;
        losers.iter().for_each(|at| world.lose_log(*at));
        Ok(healed(world).is_some())
    };
    assert_eq!([is_logged_in(&[])?, is_logged_in(&[1])?], [true, false]);
    Ok(())
}
