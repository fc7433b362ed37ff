//! Joining a cluster: one request to the client port of any of its nodes.
//!
//! The secret is not sent: the request carries a proof made with it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::time::Duration;

use api::hexadecimal;
use causality::Incarnation;
use codec::Coded;
use host::{TRY_AGAIN, cluster_name, proof};
use resp::{Replies, Reply, ReplyLimits};
use serde_json::{Value, json};
use thiserror::Error;
use tracing::{info, warn};
use wire::{ProtocolRange, Roster, VersionError};

use crate::disk::identity::Identity;
use crate::tls::{self, ClientTls, ClientsTls, TlsError};
use config::Config;

/// The timeout of connecting, and of each read and write.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The retries while the cluster is busy with another membership change.
const ATTEMPTS: usize = 120;
const PAUSE: Duration = Duration::from_millis(500);

/// Where to ask to join, and which member to replace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The Redis address of any member, as host:port.
    pub address: String,
    /// The member to replace, if any.
    pub replaces: Option<u32>,
}

/// Why a node could not join. Nothing was changed here.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No node answers at the address.
    #[error("no node answers at {address}: {cause}")]
    Unreachable {
        /// The address that was tried.
        address: String,
        /// The cause, which the message includes.
        cause: io::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The cluster has refused the request.
    #[error("the cluster refused to admit this node: {0}")]
    Refused(String),
    /// The cluster runs a release that this one cannot talk to.
    #[error("cannot join the cluster: {0}")]
    Version(VersionError),
    /// The reply is malformed.
    #[error(
        "{0} did not reply like a node of this release: give a node's Redis address, as for \
         `redis-cli`"
    )]
    Unexpected(String),
}

impl JoinError {
    /// Explains the refusal of release 0.1, which does not know that a request states versions.
    #[must_use]
    pub fn of_first_release(refusal: &str) -> Option<Self> {
        let error = VersionError { ours: ProtocolRange::SUPPORTED, theirs: ProtocolRange::FIRST };
        refusal.starts_with("ERR unknown field `protocol`").then_some(Self::Version(error))
    }
}

/// Builds a join request and its proof for a dry run.
#[must_use]
pub fn join_request(config: &Config, replaces: Option<u32>) -> [String; 2] {
    request(config, Incarnation(0), replaces)
}

/// Builds a join request and its proof.
fn request(config: &Config, incarnation: Incarnation, replaces: Option<u32>) -> [String; 2] {
    let (own, founding) = (config.own(), config.founding());
    let stated: BTreeMap<_, _> =
        config.stated.iter().map(|one| (one.name(), founding.get(*one))).collect();
    let versions = ProtocolRange::SUPPORTED;
    let request = json!({
        "cluster": cluster_name(config.cluster), "id": own.id, "incarnation": incarnation.0,
        "datacenter": own.datacenter, "rack": own.rack, "weight": 100,
        "redis": own.redis.to_string(), "peers": own.peers.to_string(), "replaces": replaces,
        "settings": stated, "protocol": [versions.oldest().0, versions.newest().0],
    });
    let request = request.to_string();
    let proof = proof(&config.secrets.key(), &request);
    [request, proof]
}

/// Sends the join request, with retries, and returns the cluster's roster.
pub(crate) fn ask(config: &Config, identity: &Identity, join: &Join) -> Result<Roster, JoinError> {
    let [request, proof] = request(config, identity.incarnation(), join.replaces);
    let args = admit(&request, &proof);
    let tls = client_tls(config)?;
    let mut reply = call(&join.address, tls.as_ref(), &args);
    let mut last_reason = None;
    for _ in 0..ATTEMPTS {
        let Some(reason) = reason_to_wait(&reply, identity) else { break };
        if last_reason.as_ref() != Some(&reason) {
            info!(event = "join_waiting", "waiting to join: {reason}");
            last_reason = Some(reason);
        }
        pause();
        reply = call(&join.address, tls.as_ref(), &args);
    }
    roster_in(reply, &join.address)
}

/// Asks the seeds until one admits this node. Any failure may pass: a seed's name may not resolve
/// yet, and the cluster may still count the process that had this node's lost disk as up.
pub(crate) fn wait_for_seeds(
    config: &Config,
    incarnation: Incarnation,
) -> Result<Roster, JoinError> {
    let mut logged = BTreeSet::new();
    for _ in 0..ATTEMPTS {
        let answer = ask_seeds(config, incarnation, |reason| {
            if logged.insert(reason.clone()) {
                info!(event = "join_waiting", "waiting to join: {reason}");
            }
        });
        match answer {
            Ok(_) | Err(JoinError::Tls(_)) => return answer,
            Err(_) => pause(),
        }
    }
    ask_seeds(config, incarnation, drop)
}

/// Asks each seed once, until one admits this node; `failed` gets the reasons of the others.
pub(crate) fn ask_seeds(
    config: &Config,
    incarnation: Incarnation,
    mut failed: impl FnMut(String),
) -> Result<Roster, JoinError> {
    let [request, proof] = request(config, incarnation, None);
    let tls = client_tls(config)?;
    let mut last_error = None;
    for seed in config.seeds.iter().map(ToString::to_string) {
        match roster_in(call(&seed, tls.as_ref(), &admit(&request, &proof)), &seed) {
            Ok(roster) => return Ok(roster),
            Err(error) => failed(last_error.insert(error).to_string()),
        }
    }
    Err(last_error.expect("only a node with seeds asks them"))
}

fn admit<'a>(request: &'a str, proof: &'a str) -> [&'a [u8]; 5] {
    [b"STARLING", b"NODE", b"ADMIT", request.as_bytes(), proof.as_bytes()]
}

#[expect(clippy::disallowed_methods, reason = "nothing else runs before a node starts")]
fn pause() {
    std::thread::sleep(PAUSE);
}

/// Reads the reply to a join request.
fn roster_in(reply: io::Result<Option<Reply>>, address: &str) -> Result<Roster, JoinError> {
    let unexpected = || JoinError::Unexpected(address.into());
    let unreachable = |cause| JoinError::Unreachable { address: address.into(), cause };
    let text = match reply.map_err(unreachable)? {
        Some(Reply::Error(text)) => {
            let text = String::from_utf8_lossy(&text).into_owned();
            return Err(JoinError::of_first_release(&text).unwrap_or(JoinError::Refused(text)));
        }
        Some(reply) => reply.as_bytes().map(<[u8]>::to_vec).unwrap_or_default(),
        None => return Err(unexpected()),
    };
    let answer: Value = serde_json::from_slice(&text).unwrap_or_default();
    let warnings = answer["warnings"].as_array().into_iter().flatten();
    for text in warnings.filter_map(Value::as_str) {
        warn!(event = "membership_warning", "{text}");
    }
    let roster = answer["roster"].as_str().and_then(hexadecimal::parse);
    let roster = roster.and_then(|bytes| Roster::from_bytes(&bytes).ok());
    roster.ok_or_else(unexpected)
}

/// Returns the reason if a failure is temporary: the cluster is busy or still starting. A node that
/// has run before does not wait for the other to start: that one may be down, or have left.
fn reason_to_wait(reply: &io::Result<Option<Reply>>, identity: &Identity) -> Option<String> {
    match reply {
        Ok(Some(Reply::Error(text))) => {
            let reason = text.strip_prefix(TRY_AGAIN.as_bytes())?;
            Some(String::from_utf8_lossy(reason).trim().to_owned())
        }
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused && identity.is_new() => {
            Some("no node listens there yet".to_owned())
        }
        _ => None,
    }
}

/// Assumes that the other node's client port has the same TLS mode as ours.
fn client_tls(config: &Config) -> Result<Option<ClientTls>, TlsError> {
    match &config.tls {
        Some(tls) if tls.clients != ClientsTls::Off => {
            ClientTls::new(&tls.ca, Some((&tls.certificate, &tls.key))).map(Some)
        }
        _ => Ok(None),
    }
}

/// Sends one command; `None` if no valid reply comes.
fn call(address: &str, tls: Option<&ClientTls>, args: &[&[u8]]) -> io::Result<Option<Reply>> {
    let mut socket = tls::connect(address, tls, TIMEOUT)?;
    let mut request = Vec::new();
    resp::encode_command(&mut request, args);
    socket.write_all(&request)?;
    let mut replies = Replies::new(ReplyLimits::default());
    loop {
        match replies.take() {
            Ok(Some(reply)) => return Ok(Some(reply)),
            Ok(None) => {}
            Err(_) => return Ok(None),
        }
        if replies.receive_from(&mut socket)? == 0 {
            return Ok(None);
        }
    }
}
