//! Logins and revocations. The invariant: a password that has been revoked stays revoked.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use host::platform::Directory as _;
use host::{Host, RESET_FILE, hash_password};
use storage::Crash;

use super::{Checked, Load, ask, ask_all, check, few_shards};
use crate::connections::connection::{Connection, show};
use crate::faults::{FREE_BYTES_MIN, Fault};
use crate::setup::{Delay, Setup};

/// The password of `default` in every node's configuration, and the one that replaces it.
const CONFIGURED: &str = "configured";
const ADMIN: &str = "replaced";
const USERS: [&str; 2] = ["ann", "bob"];
const STEP_MS: u64 = 20;
/// How long a cluster takes to notice that a fault has ended.
const RECOVERY_MS: u64 = 3_000;

/// Three nodes, four, or two datacenters.
fn setup(seed: u64) -> Setup {
    Setup {
        datacenters: [&[3][..], &[4], &[3, 3]][(seed % 3) as usize].to_vec(),
        far: Delay::between(20, 40),
        notice_ms: 500,
        password: Some(CONFIGURED),
        announces_restores: true,
        faults: vec!["cut", "cut", "cut", "crash", "pause", "slow", "clog", "low"],
        ..few_shards(3)
    }
}

fn start(seed: u64, setup: &Setup) -> Result<Load<'_>, String> {
    let mut load = Load::start(seed, setup);
    replace_password(&mut load).map(|()| load)
}

fn replace_password(load: &mut Load<'_>) -> Checked {
    let admin = &mut load.connect(0).connection;
    expect(load, admin, &format!("AUTH {CONFIGURED}"), "OK")?;
    expect(load, admin, &format!("ACL SETUSER default resetpass >{ADMIN}"), "OK")
}

fn wipe(load: &mut Load<'_>, node: usize) {
    load.world.inject(Fault::Wipe { node, span_ms: 100, is_under_way: false.into() }.into());
}

fn expect(load: &mut Load<'_>, client: &mut Connection, line: &str, expected: &str) -> Checked {
    let (reply, node) = (ask(load, client, line), client.at + 1);
    let is_expected = reply.trim_start_matches('-').starts_with(expected);
    if is_expected { Ok(()) } else { Err(format!("`{line}` at n{node} gives {reply}")) }
}

/// Sends one command as the administrator.
fn order(load: &mut Load<'_>, at: usize, line: &str, expected: &str) -> Checked {
    let admin = &mut load.connect(at).connection;
    expect(load, admin, &format!("AUTH {ADMIN}"), "OK")?;
    expect(load, admin, line, expected)
}

fn expect_everywhere(load: &mut Load<'_>, line: &str, expected: &str) -> Checked {
    (0..load.world.machines.len()).try_for_each(|at| {
        let client = &mut load.connect(at).connection;
        expect(load, client, line, expected)
    })
}

/// What a client has sent. Events are ordered by the step in which they were seen.
struct Sent {
    connection: Connection,
    user: &'static str,
    /// The number of the password that it adds or tries.
    password: usize,
    kind: Kind,
    began: u64,
    /// When its reply came or its connection was lost, and whether it has succeeded.
    ended: Option<(u64, bool)>,
    /// The replies that come first: that of the administrator's login.
    skipped_count: usize,
    /// No fault was active while it ran, so every node has been told.
    is_calm: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Login,
    Grant,
    /// It takes all earlier passwords away.
    Replacement,
    /// It also ends all connections.
    Disabling,
}

/// Administrators and users at all nodes. Each password is granted once, so one that was granted
/// before a revocation began must be gone for good.
struct Traffic {
    sent: Vec<Sent>,
    step: u64,
    /// The last step in which a fault may be felt.
    calm_after: u64,
    /// The machine whose disk is emptied or put back from a copy.
    forgetful: usize,
}

impl Sent {
    fn has_succeeded_before(&self, step: u64) -> bool {
        self.ended.is_some_and(|(ended, is_done)| is_done && ended < step)
    }
}

impl Traffic {
    fn send(&mut self, load: &mut Load<'_>) {
        let at = load.rng.usize(..load.world.machines.len());
        let Some(connection) = load.world.connect_to(at, Host::accept_redis) else { return };
        let (mut user, mut password) = (USERS[load.rng.usize(..USERS.len())], self.sent.len());
        let (kind, line) = match load.rng.u8(..24) {
            0..4 => (Kind::Grant, format!("ACL SETUSER {user} on >{password}")),
            4 => (Kind::Replacement, format!("ACL SETUSER {user} resetpass >{password}")),
            5 => (Kind::Disabling, format!("ACL SETUSER {user} off resetpass")),
            6 => (Kind::Disabling, format!("ACL DELUSER {user}")),
            7..10 => {
                user = "default";
                (Kind::Login, format!("AUTH {CONFIGURED}"))
            }
            _ => {
                let adds = |one: &&Sent| matches!(one.kind, Kind::Grant | Kind::Replacement);
                let recent = self.sent.iter().rev().filter(adds).nth(load.rng.usize(..5));
                let Some(recent) = recent else { return };
                (user, password) = (recent.user, recent.password);
                (Kind::Login, format!("AUTH {user} {password}"))
            }
        };
        let login = (kind != Kind::Login).then(|| format!("AUTH {ADMIN}"));
        let skipped_count = usize::from(login.is_some());
        load.world.send(&connection, &Vec::from_iter(login.into_iter().chain([line])));
        let (began, ended, is_calm) = (self.step, None, false);
        self.sent.push(Sent {
            connection,
            user,
            password,
            kind,
            began,
            ended,
            skipped_count,
            is_calm,
        });
    }

    fn note_fault(&mut self, span_ms: u64) {
        self.calm_after = self.calm_after.max(self.step + (span_ms + RECOVERY_MS) / STEP_MS);
    }

    fn run_step(&mut self, load: &mut Load<'_>) -> Checked {
        load.run_for(STEP_MS)?;
        self.step += 1;
        for index in 0..self.sent.len() {
            let sent = &mut self.sent[index];
            while sent.ended.is_none() {
                let reply = sent.connection.reply().as_ref().map(show);
                if reply.is_none() && !sent.connection.is_closed() {
                    break;
                } else if reply.is_some() && sent.skipped_count > 0 {
                    sent.skipped_count -= 1;
                    continue;
                }
                sent.ended = Some((self.step, matches!(reply.as_deref(), Some("OK" | "1"))));
                sent.is_calm = self.calm_after < sent.began;
            }
            if self.sent[index].ended == Some((self.step, true)) {
                self.check_login(&self.sent[index])?;
            }
        }
        Ok(())
    }

    /// The acknowledged revocations of a user that no lost disk can have taken with it.
    fn revocations(&self, user: &str) -> impl Iterator<Item = &Sent> {
        self.sent.iter().filter(move |one| {
            one.user == user
                && matches!(one.kind, Kind::Replacement | Kind::Disabling)
                && one.has_succeeded_before(u64::MAX)
                && (one.is_calm || one.connection.at != self.forgetful)
        })
    }

    fn is_revoked_by(&self, password: usize, revocation: &Sent) -> bool {
        self.sent[password].ended.is_some_and(|(ended, _)| ended < revocation.began)
    }

    /// A node that is cut off may be out of date, but none that has known of a revocation.
    fn check_login(&self, login: &Sent) -> Checked {
        let is_known = |revocation: &Sent| {
            revocation.has_succeeded_before(login.began)
                && (revocation.is_calm || revocation.connection.at == login.connection.at)
                && self.is_revoked_by(login.password, revocation)
        };
        let Sent { user, password, began, .. } = login;
        if login.kind == Kind::Login && (*user == "default" || self.revocations(user).any(is_known))
        {
            let node = login.connection.at + 1;
            return Err(format!("n{node} took password {password} of {user} in step {began}"));
        }
        Ok(())
    }

    /// Once the faults are over, every revocation holds everywhere, also for open connections.
    fn check_end(&self, load: &mut Load<'_>) -> Checked {
        let mut revoked = BTreeSet::new();
        for sent in &self.sent {
            let Sent { user, password, .. } = sent;
            let is_open = sent.kind == Kind::Login
                && sent.has_succeeded_before(u64::MAX)
                && !sent.connection.is_closed();
            for revocation in self.revocations(user) {
                let is_revoked = self.is_revoked_by(*password, revocation);
                let is_ended = is_revoked && revocation.has_succeeded_before(sent.began)
                    || revocation.kind == Kind::Disabling
                        && sent.has_succeeded_before(revocation.began);
                if is_open && is_ended {
                    let node = sent.connection.at + 1;
                    return Err(format!("n{node} keeps {user} connected by password {password}"));
                }
                if is_revoked && matches!(sent.kind, Kind::Grant | Kind::Replacement) {
                    revoked.insert(format!("AUTH {user} {password}"));
                }
            }
        }
        for user in USERS {
            order(load, 0, &format!("ACL SETUSER {user} on >last"), "OK")?;
            expect_everywhere(load, &format!("AUTH {user} last"), "OK")?;
        }
        revoked.iter().try_for_each(|line| expect_everywhere(load, line, "WRONGPASS"))
    }
}

fn under_faults(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut Load::start(seed, &setup);
    let node = load.rng.usize(..setup.node_count());
    // The copy is from before the configured password is replaced.
    let backup = load.world.machines[node].backup().into();
    let restore = Fault::Restore { node, span_ms: 0, backup };
    replace_password(load)?;
    let mut traffic = Traffic { sent: Vec::new(), step: 1, calm_after: 0, forgetful: node };
    let loss_step = load.rng.u64(100..500);
    for step in 0..600 {
        if step == loss_step {
            traffic.note_fault(100);
            if load.rng.bool() { restore.end(&mut load.world) } else { wipe(load, node) }
        } else if step >= 100 && load.rng.u8(..60) == 0 {
            let fault = Fault::draw(&mut load.rng, &setup);
            traffic.note_fault(fault.span_ms());
            load.world.inject(fault.into());
        }
        if load.rng.u8(..3) == 0 {
            traffic.send(load);
        }
        traffic.run_step(load)?;
    }
    load.world.end_faults();
    (0..15_000 / STEP_MS).try_for_each(|_| traffic.run_step(load))?;
    traffic.check_end(load)
}

#[test]
#[ignore = "runs in CI"]
fn a_revoked_password_stays_revoked_under_faults() {
    marks::check!(revoked_connection_closed);
    check(under_faults, 24);
}

/// A node comes back with an empty disk, and reaches nobody.
fn forgetful_and_alone(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut start(seed, &setup)?;
    change_settings(load)?;
    load.run_for(500)?;
    load.world.inject(Fault::cut_off(&[1], &setup, 1_000_000).into());
    wipe(load, 1);
    load.run_for(8_000)?;
    let early = &mut load.connect(1).connection;
    for password in [CONFIGURED, ADMIN] {
        expect(load, early, &format!("AUTH {password}"), "LOADING")?;
    }
    // One peer is enough to tell it, even without a majority.
    load.crash(&Vec::from_iter(2..setup.node_count()), Crash::Process, 1_000_000);
    load.world.heal(0, 1);
    load.world.heal(1, 0);
    load.run_for(2_000)?;
    expect(load, early, &format!("AUTH {CONFIGURED}"), "WRONGPASS")?;
    expect(load, early, &format!("AUTH {ADMIN}"), "OK")?;
    expect_settings(load, early, ADMIN)
}

#[test]
fn a_node_that_cannot_know_the_users_lets_nobody_in() {
    marks::check!(users_unknown);
    check(forgetful_and_alone, 2);
}

/// The same, and the operator resets the admin password there, to `reset`.
fn reset_while_alone(seed: u64, setup: &Setup) -> Result<Load<'_>, String> {
    let mut started = start(seed, setup)?;
    let load = &mut started;
    change_settings(load)?;
    order(load, 0, "ACL SETUSER ann on >old", "OK")?;
    load.run_for(500)?;
    load.world.inject(Fault::cut_off(&[1], setup, 1_000_000).into());
    wipe(load, 1);
    load.run_for(8_000)?;
    reset(load, 1)?;
    let stranger = &mut load.connect(1).connection;
    expect(load, stranger, "AUTH ann old", "WRONGPASS")?;
    Ok(started)
}

/// Resets the admin password through the files of a node, and logs in there.
fn reset(load: &mut Load<'_>, at: usize) -> Result<Connection, String> {
    let hash = hash_password(b"reset", [1; 16], NonZeroU32::MIN);
    load.world.machines[at].files.write(RESET_FILE, &hash).map_err(|error| error.to_string())?;
    load.run_for(15_000)?;
    let mut operator = load.connect(at).connection;
    expect(load, &mut operator, "AUTH reset", "OK")?;
    Ok(operator)
}

/// The node may restart before it reaches one peer, and then all.
fn reset_and_back(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut reset_while_alone(seed, &setup)?;
    if seed % 2 == 1 {
        load.crash(&[1], Crash::Process, 100);
        load.run_for(3_000)?;
    }
    load.crash(&Vec::from_iter(2..setup.node_count()), Crash::Process, 1_000_000);
    load.world.heal(0, 1);
    load.world.heal(1, 0);
    load.run_for(5_000)?;
    let client = &mut load.connect(1).connection;
    expect_settings(load, client, "reset")?;
    load.world.end_faults();
    load.run_for(10_000)?;
    expect_everywhere(load, &format!("AUTH {ADMIN}"), "WRONGPASS")?;
    expect_everywhere(load, "AUTH reset", "OK")?;
    expect_everywhere(load, "AUTH ann old", "OK")
}

#[test]
fn a_reset_lets_the_operator_in_and_invents_no_settings() {
    check(reset_and_back, 2);
}

/// Meanwhile the other side replaces the password.
fn reset_and_replaced(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut reset_while_alone(seed, &setup)?;
    order(load, 0, "ACL SETUSER default resetpass >later", "OK")?;
    load.world.end_faults();
    load.run_for(10_000)?;
    expect_everywhere(load, "AUTH reset", "WRONGPASS")
}

#[test]
fn a_later_revocation_wins_over_a_reset() {
    check(reset_and_replaced, 3);
}

/// Before the sides meet, one of them changes `default` again. The cluster's first password has
/// been replaced, which the emptied node does not know.
fn reset_and_changed(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut reset_while_alone(seed, &setup)?;
    let (change, dry_run) = match seed % 2 {
        0 => ("ACL SETUSER default -flushall", "User"),
        _ => ("ACL SETUSER default >added", "OK"),
    };
    order(load, 0, change, "OK")?;
    load.world.end_faults();
    load.run_for(10_000)?;
    expect_everywhere(load, &format!("AUTH {ADMIN}"), "WRONGPASS")?;
    expect_everywhere(load, "AUTH added", "WRONGPASS")?;
    expect_everywhere(load, "AUTH reset", "OK")?;
    let operator = &mut load.connect(0).connection;
    expect(load, operator, "AUTH reset", "OK")?;
    expect(load, operator, "ACL DRYRUN default FLUSHALL", dry_run)
}

#[test]
fn a_later_change_does_not_revive_a_revocation_that_a_reset_has_overruled() {
    check(reset_and_changed, 2);
}

/// A node has missed a change of the password. The operator resets it there, and goes on working.
fn reset_and_own_change(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut start(seed, &setup)?;
    load.run_for(500)?;
    load.world.inject(Fault::cut_off(&[1], &setup, 1_000_000).into());
    load.run_for(2_000)?;
    order(load, 0, "ACL SETUSER default resetpass >lost -get", "OK")?;
    load.run_for(2_000)?;
    let operator = &mut reset(load, 1)?;
    let (change, password) = match seed % 2 {
        0 => ("ACL SETUSER default resetpass >own", "own"),
        _ => ("ACL SETUSER default -flushall", "reset"),
    };
    expect(load, operator, change, "OK")?;
    load.world.end_faults();
    load.run_for(10_000)?;
    expect_everywhere(load, "AUTH lost", "WRONGPASS")?;
    let login = format!("AUTH {password}");
    expect_everywhere(load, &login, "OK")?;
    let operator = &mut load.connect(0).connection;
    expect(load, operator, &login, "OK")?;
    expect(load, operator, "ACL DRYRUN default GET k", "OK")
}

#[test]
fn a_change_on_top_of_a_reset_overrules_what_the_reset_overruled() {
    check(reset_and_own_change, 2);
}

fn change_settings(load: &mut Load<'_>) -> Checked {
    order(load, 0, "CONFIG SET maxmemory-policy allkeys-lfu", "OK")?;
    order(load, 0, "STARLING KEYSPACE db1 WRITE each_quorum", "OK")
}

/// Asks in the same turn as the login, so that the node has no time to find out in between.
fn expect_settings(load: &mut Load<'_>, client: &mut Connection, password: &str) -> Checked {
    let login = format!("AUTH {password}");
    let lines = [&login, "CONFIG GET maxmemory-policy", "STARLING KEYSPACE db1"];
    let replies = ask_all(load, client, &lines.map(str::to_owned));
    let has_both = replies[1].contains("allkeys-lfu") && replies[2].contains("each_quorum");
    if has_both { Ok(()) } else { Err(format!("n{} answers {replies:?}", client.at + 1)) }
}

/// A node starts with an empty disk, with an old copy, or with settings that have been changed
/// while it was down. A client is waiting for it.
fn first_client(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut start(seed, &setup)?;
    load.run_for(500)?;
    let backup = load.world.machines[1].backup().into();
    let kind = seed / 3 % 3;
    if kind == 0 {
        load.crash(&[1], Crash::Process, 1_000_000);
        load.run_for(3_000)?;
    }
    change_settings(load)?;
    match kind {
        0 => load.world.end_faults(),
        1 => wipe(load, 1),
        _ => Fault::Restore { node: 1, span_ms: 0, backup }.end(&mut load.world),
    }
    let client = (0..1_000).find_map(|_| {
        load.world.run_for(1);
        load.world.connect_to(1, Host::accept_redis)
    });
    expect_settings(load, &mut client.ok_or("n2 does not start")?, ADMIN)
}

#[test]
fn a_node_has_the_settings_of_the_cluster_before_its_first_client() {
    check(first_client, 9);
}

/// Each side of a cut changes a user, and the side that only adds does so last.
fn across_a_cut(seed: u64) -> Checked {
    let setup = Setup { datacenters: vec![3, 3], ..setup(seed) };
    let load = &mut start(seed, &setup)?;
    for user in ["deleted", "off", "narrowed", "both"] {
        order(load, 0, &format!("ACL SETUSER {user} on >old ~* +@all"), "OK")?;
    }
    load.run_for(500)?;
    load.world.inject(Fault::cut_off(&[3, 4, 5], &setup, 1_000_000).into());
    order(load, 0, "ACL DELUSER deleted", "1")?;
    order(load, 1, "ACL SETUSER off off", "OK")?;
    order(load, 2, "ACL SETUSER narrowed -set", "OK")?;
    order(load, 0, "ACL SETUSER both resetpass >new -set", "OK")?;
    order(load, 3, "ACL SETUSER both resetpass >new -get", "OK")?;
    order(load, 4, "ACL SETUSER deleted resetpass >other", "OK")?;
    order(load, 5, "ACL SETUSER off on >other", "OK")?;
    order(load, 3, "ACL SETUSER narrowed +@all &*", "OK")?;
    load.world.end_faults();
    load.run_for(8_000)?;
    for login in ["deleted old", "deleted other", "off old", "off other", "both old"] {
        expect_everywhere(load, &format!("AUTH {login}"), "WRONGPASS")?;
    }
    expect_everywhere(load, "AUTH both new", "OK")?;
    for (command, expected) in [
        ("narrowed SET k v", "User"),
        ("narrowed GET k", "OK"),
        ("both SET k v", "User"),
        ("both GET k", "User"),
        ("both DEL k", "OK"),
    ] {
        order(load, 4, &format!("ACL DRYRUN {command}"), expected)?;
    }
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn a_revocation_wins_over_a_change_in_another_datacenter() {
    check(across_a_cut, 1);
}

/// Somebody with the replaced password gets in at a node that is cut off, and restricts the user.
fn intruder(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut start(seed, &setup)?;
    let earlier = &mut load.connect(1).connection;
    expect(load, earlier, &format!("AUTH {ADMIN}"), "OK")?;
    load.world.inject(Fault::cut_off(&[1], &setup, 1_000_000).into());
    load.run_for(2_000)?;
    order(load, 0, "ACL SETUSER default resetpass >new", "OK")?;
    let intruder = &mut load.connect(1).connection;
    expect(load, intruder, &format!("AUTH {ADMIN}"), "OK")?;
    load.run_for(100)?;
    expect(load, intruder, "ACL SETUSER default -debug", "OK")?;
    load.world.end_faults();
    load.run_for(8_000)?;
    if !intruder.is_closed() {
        return Err("the intruder is still connected".into());
    }
    expect(load, earlier, "PING", "PONG")?;
    expect_everywhere(load, &format!("AUTH {ADMIN}"), "WRONGPASS")?;
    expect_everywhere(load, "AUTH new", "OK")
}

#[test]
#[ignore = "runs in CI"]
fn a_revocation_of_its_own_neither_keeps_an_intruder_in_nor_others_out() {
    check(intruder, 2);
}

/// Without a configured password, an emptied founder is open until it hears of the cluster.
fn open_and_alone(seed: u64) -> Checked {
    let setup = Setup { password: None, ..setup(seed) };
    let load = &mut Load::start(seed, &setup);
    let admin = &mut load.connect(0).connection;
    expect(load, admin, &format!("ACL SETUSER default >{ADMIN}"), "OK")?;
    load.world.inject(Fault::cut_off(&[1], &setup, 1_000_000).into());
    wipe(load, 1);
    load.run_for(8_000)?;
    let stranger = &mut load.connect(1).connection;
    for line in ["ACL SETUSER default resetpass >own", "ACL DELUSER app"] {
        expect(load, stranger, line, "NOREPLICAS")?;
    }
    load.world.end_faults();
    load.run_for(3_000)?;
    if !stranger.is_closed() {
        return Err("the stranger is still connected".into());
    }
    expect_everywhere(load, "GET k", "NOAUTH")?;
    expect_everywhere(load, &format!("AUTH {ADMIN}"), "OK")
}

#[test]
#[ignore = "runs in CI"]
fn a_node_that_knows_no_cluster_changes_no_user() {
    check(open_and_alone, 1);
}

/// Every node changes one user at once.
fn together(seed: u64) -> Checked {
    let setup = setup(seed % 2);
    let load = &mut start(seed, &setup)?;
    order(load, 0, "ACL SETUSER app on +@all", "OK")?;
    let commands = ["get", "set", "del", "incr", "type", "ttl"];
    let mut admins = Vec::new();
    for (number, command) in commands.iter().enumerate() {
        let admin = load.connect(number % 3).connection;
        let rules = if number % 2 == 0 { String::new() } else { format!(" -{command}") };
        let change = format!("ACL SETUSER app ~{number}{rules}");
        load.world.send(&admin, &[format!("AUTH {ADMIN}"), change]);
        admins.push(admin);
    }
    load.run_for(2_000)?;
    for (number, command) in commands.iter().enumerate() {
        order(load, 2, &format!("ACL DRYRUN app EXISTS {number}"), "OK")?;
        if number % 2 == 1 {
            let value = if *command == "set" { " v" } else { "" };
            order(load, 1, &format!("ACL DRYRUN app {command} 0{value}"), "User")?;
        }
    }
    Ok(())
}

#[test]
fn concurrent_changes_in_a_datacenter_all_apply() {
    marks::check!(record_changed_since_read);
    check(together, 2);
}

/// No store has room for a revocation, and the node that took it loses its disk later.
fn on_full_disks(seed: u64) -> Checked {
    let setup = setup(0);
    let load = &mut start(seed, &setup)?;
    order(load, 0, "ACL SETUSER app on >old", "OK")?;
    for node in 0..3 {
        let room = FREE_BYTES_MIN * 5 / 8;
        load.world.inject(Fault::Full { node, room, span_ms: 1_000_000 }.into());
    }
    // A store looks at its disk when it opens, and only now and then afterwards.
    load.crash(&[0, 1, 2], Crash::Process, 100);
    load.run_for(3_000)?;
    order(load, 1, "ACL SETUSER app >more", "NOREPLICAS")?;
    order(load, 1, "ACL SETUSER app resetpass >new", "OK")?;
    load.crash(&[0, 1, 2], Crash::Process, 100);
    load.run_for(5_000)?;
    expect_everywhere(load, "AUTH app old", "WRONGPASS")?;
    load.world.end_faults();
    load.crash(&[0, 1, 2], Crash::Process, 100);
    load.run_for(5_000)?;
    if !load.world.machines.iter().all(|machine| machine.files.holds_no_users()) {
        return Err("the store has room, and does not get the revocation".into());
    }
    wipe(load, 1);
    load.run_for(5_000)?;
    expect_everywhere(load, "AUTH app old", "WRONGPASS")?;
    expect_everywhere(load, "AUTH app new", "OK")
}

#[test]
#[ignore = "runs in CI"]
fn a_revocation_needs_no_room_in_the_store() {
    marks::check!(held_revocation_written);
    check(on_full_disks, 1);
}

/// Users come and go, and one is changed in a datacenter that misses its deletion for minutes.
fn forgetting(seed: u64) -> Checked {
    let setup = Setup { datacenters: vec![1, 1], ..setup(seed) };
    let load = &mut start(seed, &setup)?;
    let sizes = |load: &Load<'_>| {
        Vec::from_iter(load.world.machines.iter().map(|machine| machine.files.users_size()))
    };
    load.run_for(6_000)?;
    let before = sizes(load);
    for number in 0..10 {
        order(load, number % 2, &format!("ACL SETUSER u{number} on >old"), "OK")?;
        order(load, 0, &format!("ACL DELUSER u{number}"), "1")?;
    }
    order(load, 0, "ACL SETUSER missed on >old", "OK")?;
    load.run_for(500)?;
    load.world.inject(Fault::cut_off(&[1], &setup, 150_000).into());
    order(load, 0, "ACL DELUSER missed", "1")?;
    order(load, 1, "ACL SETUSER missed >other", "OK")?;
    load.run_for(160_000)?;
    expect_everywhere(load, "AUTH missed old", "WRONGPASS")?;
    load.run_for(200_000)?;
    if sizes(load) != before {
        return Err(format!("the users take {:?} bytes, and took {before:?}", sizes(load)));
    }
    expect_everywhere(load, "AUTH missed old", "WRONGPASS")?;
    order(load, 1, "ACL SETUSER missed on >new", "OK")?;
    expect_everywhere(load, "AUTH missed new", "OK")
}

#[test]
#[ignore = "runs in CI"]
fn deleted_users_are_forgotten_once_every_member_knows_of_them() {
    marks::check!(tombstones_kept_for_absent_member);
    check(forgetting, 1);
}
