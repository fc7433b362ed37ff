//! Administrators grant and revoke passwords at any node, and users try them.
//!
//! Each password is granted once, so one that was granted before a revocation began must be gone
//! for good. A node that is cut off may be out of date, but these nodes refuse the password:
//!
//! - the node that has acknowledged the revocation;
//! - every node, soon after a revocation that met no fault;
//! - every node, in the end.
//!
//! Users stay connected. In the end no connection rests on a password that was revoked by switching
//! its user off or deleting it.

use causality::Millis;
use fastrand::Rng;

use super::Answer;
use crate::connections::connection::Connection;
use crate::world::World;

const USERS: [&str; 3] = ["ann", "bob", "eve"];

/// How long a cluster takes to notice that a fault has ended, or to spread a revocation.
const SETTLING_MS: u64 = 3_000;

/// A little more than the interval at which a node reloads the users unasked.
pub(super) const RELOAD_MS: u64 = 6_000;

/// How many of the revoked passwords are tried at every node in the end. More would be throttled.
const LAST_TRIED_COUNT: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UserJob {
    Grant(Password),
    /// Grants a password, and takes all earlier ones away.
    Replace(Password),
    Disable {
        user: usize,
    },
    Delete {
        user: usize,
    },
    Login(Password),
    /// A login at the end, at a given machine.
    LastLogin {
        password: Password,
        at: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Password {
    user: usize,
    number: usize,
}

/// The acknowledged changes.
#[derive(Default)]
pub(super) struct Users {
    connections: Vec<(Password, Connection)>,
    grants: Vec<Grant>,
    revocations: Vec<Revocation>,
    last_logins: Vec<UserJob>,
}

#[derive(Debug)]
struct Grant {
    password: Password,
    answered: Millis,
}

#[derive(Debug)]
struct Revocation {
    user: usize,
    at: usize,
    begun: Millis,
    answered: Millis,
    ends_connections: bool,
}

impl UserJob {
    pub(super) fn command(self) -> String {
        match self {
            Self::Grant(Password { user, number }) => {
                format!("ACL SETUSER {} on >{number}", USERS[user])
            }
            Self::Replace(Password { user, number }) => {
                format!("ACL SETUSER {} on resetpass >{number}", USERS[user])
            }
            Self::Disable { user } => format!("ACL SETUSER {} off resetpass", USERS[user]),
            Self::Delete { user } => format!("ACL DELUSER {}", USERS[user]),
            Self::Login(password) | Self::LastLogin { password, .. } => {
                format!("AUTH {} {}", USERS[password.user], password.number)
            }
        }
    }
}

impl Users {
    pub(super) fn draw(&self, rng: &mut Rng, number: usize) -> UserJob {
        let user = rng.usize(..USERS.len());
        let password = Password { user, number };
        // Most logins try a recent password, which may still be valid.
        let back_max = if rng.u8(..4) == 0 { 30 } else { 4 };
        match (rng.u8(..16), self.grants.iter().rev().nth(rng.usize(..back_max))) {
            (0, _) => UserJob::Replace(password),
            (1, _) => UserJob::Disable { user },
            (2, _) => UserJob::Delete { user },
            (3..8, _) | (_, None) => UserJob::Grant(password),
            (_, Some(grant)) => UserJob::Login(grant.password),
        }
    }

    /// Checks the reply to a job; `WRONGPASS` is a reply.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        job: UserJob,
        answer: &Answer<'_>,
    ) -> Result<(), String> {
        let Answer { at, begun, .. } = *answer;
        let answered = world.now;
        let ends_connections = !matches!(job, UserJob::Replace(_));
        let revocation = |user| Revocation { user, at, begun, answered, ends_connections };
        match job {
            UserJob::Grant(password) => self.grants.push(Grant { password, answered }),
            UserJob::Replace(password) => {
                self.revocations.push(revocation(password.user));
                self.grants.push(Grant { password, answered });
            }
            UserJob::Disable { user } => self.revocations.push(revocation(user)),
            UserJob::Delete { user } => {
                self.revocations.extend(answer.is("1").then(|| revocation(user)));
            }
            // A node that has missed the news of a change finds it when it next reloads the users.
            UserJob::LastLogin { .. } => self.last_logins.extend((!answer.is("OK")).then_some(job)),
            UserJob::Login(password) => {
                let is_known = |revocation: &Revocation| {
                    let has_spread = world.has_reliable_links()
                        && world.faults_end.plus(SETTLING_MS) < revocation.begun
                        && revocation.answered.plus(SETTLING_MS) < begun;
                    let is_own = revocation.at == at && revocation.answered < begun;
                    has_spread || is_own
                };
                if answer.is("OK") && self.revocations_of(world, password).any(is_known) {
                    return Err(format!("n{} takes the revoked {password:?}", at + 1));
                }
            }
        }
        Ok(())
    }

    /// Keeps the connection of a login that has succeeded.
    pub(super) fn keep(&mut self, password: Password, connection: Connection) {
        self.connections.retain(|(_, connection)| !connection.is_closed());
        self.connections.push((password, connection));
    }

    /// Checks the open connections, once every node knows of every revocation.
    pub(super) fn check_connections(&self, world: &World<'_>) -> Result<(), String> {
        let members = world.members();
        for (password, connection) in &self.connections {
            if !connection.is_closed()
                && members.contains(&connection.at)
                && self.revocations_of(world, *password).any(|it| it.ends_connections)
            {
                return Err(format!("n{} keeps {password:?} connected", connection.at + 1));
            }
        }
        Ok(())
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self, world: &World<'_>) -> Vec<UserJob> {
        let passwords = self.grants.iter().rev().map(|grant| grant.password);
        let revoked = passwords.filter(|it| self.revocations_of(world, *it).next().is_some());
        let everywhere = |password| {
            world.members().into_iter().map(move |at| UserJob::LastLogin { password, at })
        };
        let all = revoked.take(LAST_TRIED_COUNT).flat_map(everywhere);
        all.filter(|job| !self.last_logins.contains(job)).collect()
    }

    /// The revocations of a password that no lost disk can have taken with it. A node acknowledges
    /// a revocation even if it reaches nobody.
    fn revocations_of(
        &self,
        world: &World<'_>,
        password: Password,
    ) -> impl Iterator<Item = &Revocation> {
        let grant = self.grants.iter().find(|grant| grant.password == password);
        self.revocations.iter().filter(move |revocation| {
            revocation.user == password.user
                && grant.is_some_and(|grant| grant.answered < revocation.begun)
                && !world.with_data_loss.contains(&world.machines[revocation.at].id)
                && !world.may_have_lost_writes()
        })
    }
}
