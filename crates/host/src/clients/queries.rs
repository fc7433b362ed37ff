//! The Redis commands that the driver answers, not the node: status, members, sessions and users.

use core::net::IpAddr;
use std::time::Duration;

use api::hexadecimal;
use causality::{NodeId, SKEW_BOUND_MS};
use cells::Keyspace;
use codec::Coded as _;
use redis::{ClientOrder, FoundClients, Liveness, Now, Proof, Query, Session, UsersChange};
use resp::Writer;
use serde::Deserialize;
use serde_json::{Value, json};
use sorted::VecMap;

use super::Clients;
use crate::admin::peer_queries::{ANSWER_SIZE_MAX, REPORT_TIMEOUT};
use crate::admin::query::PeerQuery;
use crate::admin::{backups, trace};
use crate::metadata::logins::LastLogin;
use crate::metadata::passwords;
use crate::shared::Shared;

/// The result of a query that had to wait for other nodes or for another thread.
pub(super) enum Answer {
    /// `None` if the password is wrong.
    Login(Option<Proof>),
    /// `OK`.
    Done,
    Count(i64),
    Text(String),
    Names(Vec<String>),
    Clients(Box<ClientOrder>, FoundClients),
}

/// Answers a query that needs only this node; false if it needs [`answer_later`].
pub(super) fn answer_now(
    shared: &Shared,
    session: &mut Session,
    query: &Query,
    writer: &mut Writer<'_>,
) -> bool {
    let id = session.session_id();
    writer.set_protocol(session.protocol());
    match query {
        Query::Status => writer.bulk(json!(shared.describe()).to_string().as_bytes()),
        Query::Archive { request, may_stop: false } if backups::is_stop(request) => {
            writer.error("NOPERM only a user with all commands and keys may stop backups");
        }
        Query::Archive { request, .. } => match shared.answer_archiver(request) {
            Ok(response) => writer.bulk(&response),
            Err(text) => writer.error(text),
        },
        Query::Last => session.write_last(writer),
        Query::Token => writer.bulk(shared.node.borrow().session_token(id).to_string().as_bytes()),
        Query::AdoptToken(token) => match shared.node.borrow_mut().adopt_token(id, token) {
            Ok(()) => writer.ok(),
            Err(error) => writer.error_fmt(format_args!("ERR {error}")),
        },
        _ => return false,
    }
    true
}

/// Runs a slow query of the client at `from`. An error is the text of an error reply.
pub(super) async fn answer_later(
    clients: &Clients,
    (from, last_login): (IpAddr, &LastLogin),
    query: Query,
) -> Result<Answer, String> {
    let shared = &clients.shared;
    let (accounts, keyspaces) = (&shared.metadata.accounts, &shared.metadata.keyspaces);
    match query {
        Query::Trace { keyspace, key } => {
            let document = trace::trace(shared, keyspace, &key).await;
            Ok(Answer::Text(json!(document.ok_or("NOREPLICAS no replica answered")?).to_string()))
        }
        Query::ClusterStatus => Ok(Answer::Text(shared.describe_all().await.to_string())),
        Query::AwaitConverged(ms) => {
            Ok(Answer::Count(shared.await_converged(Duration::from_millis(ms)).await.into()))
        }
        Query::Synced(token) => {
            let sync = shared.sync_of(&token).await.map_err(|error| format!("ERR {error}"))?;
            Ok(Answer::Names(sync.synced))
        }
        Query::KillScript { is_function } => {
            clients.kill_script(is_function).await.map(|()| Answer::Done)
        }
        Query::Clients(order) => {
            clients.run_everywhere(&order).await.map(|found| Answer::Clients(order, found))
        }
        Query::Promote(node) => shared.promote(node).await.map(|()| Answer::Done),
        Query::Login { user, password } => {
            let connection = (from, last_login);
            Ok(Answer::Login(accounts.log_in(connection, &user, password.bytes()).await))
        }
        Query::Members(words) => {
            Ok(Answer::Text(shared.members(from, &words, &clients.hub).await?.to_string()))
        }
        Query::Password { digits } => {
            Ok(Answer::Text(passwords::random_digits(&*shared.platform, digits)))
        }
        Query::ChangeUsers(UsersChange::Set { name, words }) => {
            shared.set_user(&name, words).await.map(|()| Answer::Done)
        }
        Query::ChangeUsers(UsersChange::Remove(names)) => {
            shared.remove_users(names).await.map(Answer::Count)
        }
        Query::ChangeConsistency { keyspace, changes } => {
            let fields = keyspaces.change(keyspace, &changes).await?;
            // The client's next write may run at a peer, which decides whether its deletes win.
            shared.ask_peers(&PeerQuery::Keyspaces { fields }, REPORT_TIMEOUT).await;
            Ok(Answer::Done)
        }
        Query::ChangeHome { keyspace, home, is_forced } => {
            shared.change_home(keyspace, home, is_forced).await.map(|()| Answer::Done)
        }
        Query::SetParameters(pairs) => shared.set_parameters(&pairs).await.map(|()| Answer::Done),
        Query::Status
        | Query::Archive { .. }
        | Query::Last
        | Query::Token
        | Query::AdoptToken(_) => Err("ERR this request cannot be answered here".into()),
    }
}

/// Writes the reply to a slow query.
pub(super) fn write_answer(
    answer: Result<Answer, String>,
    session: &mut Session,
    now: Now,
    writer: &mut Writer<'_>,
) {
    writer.set_protocol(session.protocol());
    match answer {
        Ok(Answer::Login(proof)) => redis::finish_login(session, proof, now, writer),
        Ok(Answer::Done) => writer.ok(),
        Ok(Answer::Count(count)) => writer.integer(count),
        Ok(Answer::Clients(order, found)) => order.write_reply(&found, writer),
        Ok(Answer::Text(text)) => writer.bulk(text.as_bytes()),
        Ok(Answer::Names(names)) => {
            writer.array(names.len());
            names.iter().for_each(|name| writer.bulk(name.as_bytes()));
        }
        Err(text) => writer.error(text),
    }
}

impl Clients {
    /// Answers a query from a peer, or from this node.
    pub(crate) fn answer_query(&self, query: PeerQuery) -> Value {
        let shared = &self.shared;
        match query {
            PeerQuery::Report => json!(shared.report()),
            PeerQuery::Status => json!(shared.describe()),
            PeerQuery::Traffic => json!(shared.own_traffic()),
            PeerQuery::Measurements => json!(shared.measurements()),
            PeerQuery::Transfers => json!(shared.transfers_here()),
            PeerQuery::Backup => json!(shared.backup_here()),
            PeerQuery::Queues => json!(shared.node.borrow().queues_without_home()),
            PeerQuery::Crossings => json!(shared.crossings_here(&self.hub)),
            PeerQuery::Connections => json!(shared.own_clients()),
            PeerQuery::Problems { word, is_fresh } => json!(shared.answer_problems(word, is_fresh)),
            PeerQuery::Partition { between, age_ms } => {
                json!(shared.partition_here(between.each_ref(), age_ms))
            }
            PeerQuery::Trace { keyspace, key } => {
                json!(
                    hexadecimal::parse(&key)
                        .map(|it| shared.versions_here(Keyspace(keyspace), &it))
                )
            }
            PeerQuery::Applied { shard, dots } => shared.applied_here(shard, &dots),
            PeerQuery::Holders { token } => json!(shared.holders_here(&token)),
            PeerQuery::Converged { age_ms } => json!(shared.has_converged(age_ms)),
            PeerQuery::Load { node, rate } => {
                let until = shared.platform.now().plus(shared.turn_wait_ms());
                json!(shared.requests.note_told(NodeId(node), until, rate))
            }
            PeerQuery::Convergence { buckets } => {
                let mut told = shared.peers_convergence.borrow_mut();
                for (end, count) in buckets {
                    told.record_many(end, count.min(u32::MAX.into()));
                }
                Value::Null
            }
            PeerQuery::Events { events } => json!(shared.hear_events(events)),
            PeerQuery::Records => json!(shared.metadata.request_reload()),
            PeerQuery::Parameters { fields } => json!(shared.metadata.hear_parameters(&fields)),
            PeerQuery::Keyspaces { fields } => json!(shared.metadata.hear_keyspaces(&fields)),
            PeerQuery::Users { question } => shared.answer_about_users(question),
            PeerQuery::Clients { order, time } => {
                self.run_for_peer(&order, time).unwrap_or_default()
            }
            PeerQuery::GiveUpLostShards => json!(shared.give_up_lost_shards()),
            PeerQuery::Promote => json!(shared.take_over()),
            PeerQuery::EndScript { is_function } => match self.end_script(is_function) {
                Some(Ok(())) => Value::Bool(true),
                Some(Err(text)) => text.into(),
                None => Value::Null,
            },
        }
    }

    /// Runs a `CLIENT` command here and at the peers. One that is down or does not answer is left
    /// out, as if its connections had ended.
    async fn run_everywhere(&self, order: &ClientOrder) -> Result<FoundClients, String> {
        self.shared.room_for_client_query().await;
        let mut found = order.run(&self.hub, self.shared.platform.now());
        self.deliver();
        let time = self.shared.now().time;
        let query = PeerQuery::Clients { order: order.to_bytes(), time: time.0 };
        let have_all_answered = |answers: &VecMap<_, _>| {
            let view = self.view();
            let mut up = view.nodes.iter().filter(|node| node.liveness == Liveness::Up);
            up.all(|node| node.id == view.me || answers.contains_key(&node.id))
        };
        let answers = self.shared.ask_peers_until(&query, REPORT_TIMEOUT, &have_all_answered).await;
        for (node, answer) in answers {
            let (count, lines) = <(usize, String)>::deserialize(answer).map_err(|_| {
                format!("ERR node {} has too many clients to list: use a filter", node.0)
            })?;
            found.count += count;
            found.lines += &lines;
        }
        Ok(found)
    }

    fn run_for_peer(&self, order: &[u8], sent_ms: u64) -> Option<Value> {
        let order = ClientOrder::from_bytes(order).ok()?;
        let now = self.shared.now();
        let age_ms = now.time.0.saturating_sub(sent_ms);
        // This node was frozen, and the client has its reply: the order would hit newer
        // connections, or begin a pause that is over. A late `UNPAUSE` is still needed.
        let is_late = Duration::from_millis(age_ms.saturating_sub(SKEW_BOUND_MS)) > REPORT_TIMEOUT;
        if is_late && !matches!(order, ClientOrder::Unpause | ClientOrder::List(_)) {
            return Some(json!([0, ""]));
        }
        let FoundClients { count, lines } = order.run(&self.hub, now.instant);
        // Escapes can double its size.
        (lines.len() < ANSWER_SIZE_MAX / 2).then(|| json!([count, lines]))
    }

    /// Kills the running script, on whichever node it runs.
    async fn kill_script(&self, is_function: bool) -> Result<(), String> {
        let query = PeerQuery::EndScript { is_function };
        let here = self.answer_query(PeerQuery::EndScript { is_function });
        let mut answers = vec![here];
        if answers[0].is_null() {
            let is_ended = |answers: &VecMap<_, Value>| answers.values().any(|one| !one.is_null());
            answers.extend(
                self.shared.ask_peers_until(&query, REPORT_TIMEOUT, &is_ended).await.into_values(),
            );
        }
        match answers.iter().find(|answer| !answer.is_null()) {
            Some(Value::String(problem)) => Err(problem.clone()),
            Some(_) => Ok(()),
            None => Err("NOTBUSY No scripts in execution right now.".into()),
        }
    }
}
