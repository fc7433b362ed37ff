//! Completes `AUTH` and `HELLO` once the password is verified, and remembers what a login rests on.

use api::PortRole;
use causality::Instant;
use resp::{Protocol, Writer};

use crate::client_info::protocol_number;
use crate::clock::Now;
use crate::hub::appearance::Appearance;
use crate::refusal::Refusal;
use crate::session::Session;

/// How a connection has shown that it is its user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Proof {
    /// It has not: the user needed no password.
    #[default]
    None,
    /// By a client certificate.
    Certificate,
    /// By the password with this hash.
    Password(String),
}

/// When and how a connection has become its user's.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    at: Instant,
    proof: Proof,
    /// By `AUTH` or `HELLO`.
    is_asked: bool,
}

impl Session {
    /// Lets a connection in without `AUTH`, if the users allow that, and it has not logged in. One
    /// that has run nothing yet may have been let in by users that were out of date. Returns false
    /// if it keeps its login.
    pub fn admit_unasked(&mut self, certified: Option<String>) -> bool {
        let is_settled = self.admission.is_asked || self.info.command.get().is_some();
        if self.user().is_some() && is_settled {
            return false;
        }
        match certified.filter(|name| self.guard.active(name).is_some()) {
            Some(name) => self.admit(Some(name), Proof::Certificate),
            None => self.admit(self.guard.anonymous_user(), Proof::None),
        }
        true
    }

    pub(crate) fn admit(&mut self, user: Option<String>, proof: Proof) {
        self.set_user(user);
        self.admission = Admission { at: self.info.active.get(), proof, is_asked: false };
    }

    /// Returns when the connection logged in, if it could not do so in the same way now.
    #[must_use]
    pub fn outdated_login(&self) -> Option<Instant> {
        let user = self.guard.active(self.user()?);
        let holds = user.is_some_and(|user| match &self.admission.proof {
            Proof::None => user.needs_no_password(),
            Proof::Certificate => true,
            Proof::Password(hash) => user.needs_no_password() || user.passwords().contains(hash),
        });
        (!holds).then_some(self.admission.at)
    }
}

/// A login whose password is being checked.
#[derive(Debug)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) greeting: Option<Greeting>,
}

impl Login {
    pub(crate) fn accept(self, proof: Proof, session: &mut Session, writer: &mut Writer<'_>) {
        session.admit(Some(self.user), proof);
        session.admission.is_asked = true;
        match self.greeting {
            Some(greeting) => greeting.execute(session, writer),
            None => writer.ok(),
        }
    }
}

/// What `HELLO` does after authentication.
#[derive(Debug)]
pub(crate) struct Greeting {
    pub(crate) protocol: Option<Protocol>,
    pub(crate) name: Option<Vec<u8>>,
}

impl Greeting {
    pub(crate) fn execute(self, session: &mut Session, writer: &mut Writer<'_>) {
        if let Some(name) = self.name {
            session.set_name(&name);
        }
        if let Some(protocol) = self.protocol {
            session.set_protocol(protocol);
            writer.set_protocol(protocol);
        }
        write_greeting(session, writer);
    }
}

pub(crate) const WRONG: Refusal =
    Refusal::text("WRONGPASS invalid username-password pair or user is disabled.");

/// Completes a login after the driver has checked the password, and writes the reply. A wrong
/// password gives no proof.
pub fn finish_login(
    session: &mut Session,
    proof: Option<Proof>,
    now: Now,
    writer: &mut Writer<'_>,
) {
    writer.set_protocol(session.protocol());
    let Some(login) = session.login.take() else { return };
    // The user may have been disabled in the meantime.
    if let Some(proof) = proof.filter(|_| session.guard.active(&login.user).is_some()) {
        return login.accept(proof, session, writer);
    }
    let name = if login.greeting.is_some() { "hello" } else { "auth" };
    session.denials(now).note("auth", name.into(), login.user);
    WRONG.write(name, writer);
}

fn write_greeting(session: &Session, writer: &mut Writer<'_>) {
    let has_role = session.role() != PortRole::Sentinel;
    writer.map(6 + usize::from(has_role));
    writer.field("server").bulk(b"redis");
    writer.field("version").bulk(REDIS_VERSION.as_bytes());
    writer.field("proto").integer(protocol_number(session.protocol()));
    writer.field("id").count(session.id.0);
    writer.field("mode").bulk(session.role().name().as_bytes());
    if has_role {
        let is_replica = matches!(session.hub.appearance(session.role()), Appearance::Replica(_));
        writer.field("role").bulk(if is_replica { b"replica" } else { b"master" });
    }
    crate::reply::write_modules(writer.field("modules"));
}

/// The Redis version that is reported; clients choose features by it.
pub(crate) const REDIS_VERSION: &str = "8.0.0";
