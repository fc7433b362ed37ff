//! Completes `AUTH` and `HELLO` once the password is verified.

use api::PortRole;
use resp::{Protocol, Writer};

use crate::client_info::protocol_number;
use crate::clock::Now;
use crate::hub::appearance::Appearance;
use crate::refusal::Refusal;
use crate::session::Session;

/// A login whose password is being checked.
#[derive(Debug)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) greeting: Option<Greeting>,
}

impl Login {
    pub(crate) fn accept(self, session: &mut Session, writer: &mut Writer<'_>) {
        session.set_user(Some(self.user));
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

/// Completes a login after the driver has verified the password, and writes the reply.
pub fn finish_login(session: &mut Session, is_accepted: bool, now: Now, writer: &mut Writer<'_>) {
    writer.set_protocol(session.protocol());
    let Some(login) = session.login.take() else { return };
    // The user may have been disabled in the meantime.
    if is_accepted && session.guard.active(&login.user).is_some() {
        return login.accept(session, writer);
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
    writer.field("modules").array(0);
}

/// The Redis version that is reported; clients choose features by it.
pub(crate) const REDIS_VERSION: &str = "8.0.0";
