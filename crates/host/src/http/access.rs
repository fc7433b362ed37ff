//! HTTP access control: the same users and rules as over Redis.
//!
//! A request needs the same permissions as the equivalent commands. Invariant: the check applies to
//! the calls and queries that will run, so no route bypasses it. Only health, and pages that hold
//! no data, are public; no other handler runs before the client is authenticated.

use std::rc::Rc;

use api::bounded::BoundedOperation;
use api::streams::StreamOperation;
use api::{
    Batch, Call, JsonAction, ListEnd, ListOperation, Operation, Paged, StringOperation,
    TextOperation, ZsetOperation,
};
use cells::Keyspace;
use http::{Problem, Query, Request, Step};
use redis::{AccessRequest, USERS_UNKNOWN, User};

use super::Http;
use super::port::HttpClient;

/// A user as it was when its request was let in.
pub(crate) struct Admitted {
    name: String,
    user: Option<Rc<User>>,
}

impl Http {
    /// Checks the permissions of the authenticated user. A public route has no user.
    pub(super) fn authorize(&self, name: Option<&str>, step: &mut Step) -> Result<(), Problem> {
        if matches!(
            step,
            Step::Reply(_) | Step::Query(Query::Live | Query::Ready | Query::Serving(_))
        ) {
            return Ok(());
        }
        let name = name.ok_or_else(anonymous)?;
        let user = self.active_user(name)?;
        let check = |request: AccessRequest<'_>| {
            let checked = user.select(|selector| selector.check_access(request));
            checked.map(drop).map_err(|denial| Problem::forbidden(&denial.text(name)))
        };
        match step {
            Step::Calls { calls, pending, .. } => {
                pending.admit(calls, |call| check_call(&user, name, call))
            }
            // Its further calls are checked as they are made.
            Step::Query(Query::Summary(summary)) => check_call(&user, name, &summary.call),
            Step::Query(Query::Trace { keyspace, key }) => {
                check(AccessRequest { key: Some(key), ..access("starling|siblings", *keyspace) })
            }
            Step::Query(Query::Keys(scan)) => check(access("scan", scan.keyspace)),
            Step::Query(Query::Synced(_)) => check(access("starling|token", Keyspace::OWN)),
            Step::Query(Query::Clients(_)) => {
                check(access("client|list", Keyspace::OWN))?;
                check(access("slowlog|get", Keyspace::OWN))
            }
            // Its answer is what the user may read.
            Step::Query(Query::Changes(_)) => Ok(()),
            // Each command is checked when it runs.
            Step::Query(Query::Commands(_)) => Ok(()),
            // The list of conflicts reveals the key names of all users.
            Step::Query(
                Query::Conflicts(_)
                | Query::Members
                | Query::BeginRepair { .. }
                | Query::AcceptLosses { .. },
            ) => check(access("starling|node", Keyspace::OWN)),
            Step::Query(_) => check(access("starling|status", Keyspace::OWN)),
            Step::Reply(_) => Ok(()),
        }
    }

    /// Whether a user may see the key names of all users.
    pub(super) fn may_see_all_names(&self, name: &str) -> bool {
        self.authorize(Some(name), &mut Step::Query(Query::Members)).is_ok()
    }

    /// Checks a call that depends on the outcome of an earlier one.
    pub(super) fn authorize_call(&self, name: &str, call: &Call) -> Result<(), Problem> {
        check_call(&*self.active_user(name)?, name, call)
    }

    pub(super) fn admitted(&self, name: String) -> Admitted {
        Admitted { user: self.active_user(&name).ok(), name }
    }

    /// Waits until anything is taken away from a user. Its client may then ask again, with what it
    /// has left.
    pub(super) async fn revocation(&self, Admitted { name, mut user }: Admitted) {
        let accounts = &self.shared.metadata.accounts;
        let current = || accounts.guard().active(&name);
        while let Some(known) = user {
            accounts.until(|| current().is_none_or(|it| !Rc::ptr_eq(&it, &known))).await;
            user = current().filter(|current| known.is_within(current));
        }
    }

    fn active_user(&self, name: &str) -> Result<Rc<User>, Problem> {
        let user = self.shared.metadata.accounts.guard().active(name);
        user.ok_or_else(|| Problem::unauthorized("the user is disabled"))
    }

    /// Authenticates a request. Where neither a password nor a certificate stands between a web
    /// page and the data, its `Host` is checked.
    pub(super) async fn authenticate(
        &self,
        request: &Request,
        client: &HttpClient<'_>,
    ) -> Result<String, Problem> {
        let accounts = &self.shared.metadata.accounts;
        accounts.until(|| !self.shared.awaits_metadata()).await;
        if accounts.guard().admits_nobody() {
            return Err(Problem::not_ready(USERS_UNKNOWN));
        }
        let name = self.user_of(request, client).await?;
        let user = accounts.guard().active(&name);
        let is_open = user.is_some_and(|user| user.needs_no_password());
        if is_open {
            self.port.admit_without_password(request)?;
        }
        client.account.log_in(&name);
        Ok(name)
    }

    /// The request's user: from its header, else its certificate, else the default user.
    async fn user_of(&self, request: &Request, client: &HttpClient<'_>) -> Result<String, Problem> {
        if let Some(header) = request.header("authorization") {
            let wrong = || Problem::unauthorized("the credentials are wrong");
            let (name, password) = http::credentials(header).ok_or_else(wrong)?;
            let connection = (client.address, &client.last_login);
            let checked = self.shared.metadata.accounts.log_in(connection, &name, &password);
            let proof = self.port.wait_for_login(client, checked).await?;
            return proof.map(|_| name).ok_or_else(wrong);
        }
        let guard = self.shared.metadata.accounts.guard();
        let certified = client.certified.clone().filter(|name| guard.active(name).is_some());
        let name = certified.or_else(|| guard.anonymous_user());
        name.ok_or_else(anonymous)
    }
}

fn check_call(user: &User, name: &str, call: &Call) -> Result<(), Problem> {
    let checked = user.select(|selector| {
        let may_run =
            |operation, keyspace| selector.check_access(access(command(operation), keyspace));
        match &call.operation {
            Operation::Batch(Batch { parts, .. }) => {
                parts.iter().try_for_each(|part| may_run(&part.operation, part.keyspace))?;
            }
            operation => may_run(operation, call.keyspace)?,
        }
        selector.check_call(call)
    });
    checked.map(drop).map_err(|denial| Problem::forbidden(&denial.text(name)))
}

fn anonymous() -> Problem {
    Problem::unauthorized("authentication required: send a user and a password")
}

/// The permission for a command, without its keys, which are checked with the call.
fn access(command: &'static str, keyspace: Keyspace) -> AccessRequest<'static> {
    AccessRequest { command, database: keyspace.0.saturating_sub(1), key: None, is_write: false }
}

/// The equivalent Redis command.
fn command(operation: &Operation) -> &'static str {
    match operation {
        Operation::Get | Operation::Siblings => "get",
        Operation::ElementSiblings { .. } => "starling|siblings",
        Operation::Type => "type",
        Operation::ExpiryOf => "pttl",
        Operation::Set { .. } => "set",
        Operation::Increment { .. } => "incrby",
        Operation::Delete => "del",
        Operation::SetAdd { .. } => "sadd",
        Operation::SetRemove { .. } => "srem",
        Operation::SetMembers => "smembers",
        Operation::SetCount => "scard",
        Operation::Page { of: Paged::Set, .. } => "sscan",
        Operation::Page { of: Paged::Map, .. } => "hscan",
        Operation::MapCount => "hlen",
        Operation::MapSet { .. } => "hset",
        Operation::MapRemove { .. } => "hdel",
        Operation::MapAll | Operation::MapVersions => "hgetall",
        Operation::OnShard { .. } => "scan",
        Operation::List(ListOperation::Count) => "llen",
        Operation::List(ListOperation::Range { .. }) => "lrange",
        Operation::List(ListOperation::Push { end: ListEnd::Front, .. }) => "lpush",
        Operation::List(ListOperation::Push { end: ListEnd::Back, .. }) => "rpush",
        Operation::List(ListOperation::Pop { end: ListEnd::Front, .. }) => "lpop",
        Operation::List(ListOperation::Pop { end: ListEnd::Back, .. }) => "rpop",
        Operation::Zset(ZsetOperation::Count) => "zcard",
        Operation::Zset(ZsetOperation::Range { .. }) => "zrange",
        Operation::Zset(ZsetOperation::Add { .. }) => "zadd",
        Operation::Zset(ZsetOperation::Remove { .. }) => "zrem",
        Operation::Zset(ZsetOperation::Increment { .. }) => "zincrby",
        Operation::String(StringOperation::Resolve { .. })
        | Operation::KeepSibling { .. }
        | Operation::KeepType(_) => "starling|resolve",
        Operation::String(StringOperation::Range { .. }) => "getrange",
        Operation::String(StringOperation::Length) => "strlen",
        Operation::Stream(operation) if **operation == StreamOperation::Length => "xlen",
        Operation::Stream(operation) if matches!(**operation, StreamOperation::Range { .. }) => {
            "xrange"
        }
        Operation::Json(operation) => match operation.action {
            JsonAction::Get | JsonAction::Outline { .. } => "json.get",
            JsonAction::Set { .. } => "json.set",
            JsonAction::Merge { .. } => "json.merge",
            JsonAction::Delete => "json.del",
            _ => "flushdb",
        },
        Operation::Text(TextOperation::Length) => "text.len",
        Operation::Text(TextOperation::Get | TextOperation::GetWithContext) => "text.get",
        Operation::Text(TextOperation::Edit { .. }) => "text.edit",
        Operation::Bounded(operation) => match **operation {
            BoundedOperation::Add { .. } => "bounded.add",
            BoundedOperation::Take { .. } => "bounded.take",
            BoundedOperation::Get => "bounded.get",
            BoundedOperation::Info => "bounded.info",
            BoundedOperation::Balance => "bounded.balance",
            BoundedOperation::Give { .. } | BoundedOperation::Receive { .. } => "flushdb",
        },
        // Operations without a route need the broadest permissions.
        other if other.is_write() => "flushdb",
        _ => "keys",
    }
}
