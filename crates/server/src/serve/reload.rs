//! `SIGHUP`: reads the configuration again, and applies what can change while the node runs. The
//! certificates and the cluster's secret are also polled, for platforms that only replace files.
//!
//! Invariants: all files are read and checked before anything is applied. A reload never removes
//! the password, the secret or TLS: the ports stay open as they are, whatever the new file says of
//! them. The log says "applied" only of what has changed and is in effect, and names the rest.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use host::Host;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;
use tracing::{info, warn};

use super::systemd::{self, State};
use crate::clock;
use crate::net::encrypted::EncryptedClients;
use crate::peers::Peers;
use crate::tls::{Renewed, Tls};
use config::{Config, Secrets, Settings};

/// How often the certificates and the file of the secret are read.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

const TLS_KEYS: [&str; 3] = ["tls_ca", "tls_certificate", "tls_key"];
/// A restart does not change these either.
const CLUSTER_KEYS: [&str; 4] = ["shard_count", "replication", "primaries", "quorum"];

/// Where the settings of a node come from.
#[derive(Clone, Debug)]
pub struct Sources {
    /// The configuration file, if there is one.
    pub file: Option<PathBuf>,
    /// What it said when the node started.
    pub in_file: Settings,
    /// Flags and environment, which win over the file.
    pub given: Settings,
}

/// What a reload changes.
#[derive(Clone, Copy)]
pub(super) struct Parts<'a> {
    pub(super) host: &'a Host,
    pub(super) peers: &'a Peers,
    pub(super) tls: Option<&'a Tls>,
    pub(super) clients: &'a EncryptedClients,
}

/// Answers `SIGHUP`.
pub(super) struct Reloads {
    hangups: Signal,
    sources: Sources,
    /// The configuration in effect.
    running: Config,
    secret_file: Option<PathBuf>,
    /// What was wrong at the last poll, so that it is logged once.
    poll_errors: Vec<String>,
}

impl Reloads {
    /// From now on the signal does not end the process; it is kept for [`Self::run`].
    pub(super) fn new(sources: Sources, config: &Config) -> io::Result<Self> {
        Ok(Self {
            hangups: signal(SignalKind::hangup())?,
            secret_file: sources.given.clone().over(sources.in_file.clone()).cluster_secret_file,
            sources,
            running: config.clone(),
            poll_errors: Vec::new(),
        })
    }

    /// Reloads at every signal, for ever. `status` is what systemd shows while all is well.
    pub(super) async fn run(&mut self, parts: Parts<'_>, status: &str) {
        loop {
            tokio::select! {
                Some(()) = self.hangups.recv() => self.answer_signal(parts, status).await,
                () = sleep(POLL_INTERVAL) => self.poll(parts).await,
            }
        }
    }

    async fn answer_signal(&mut self, parts: Parts<'_>, status: &str) {
        systemd::notify(State::Reloading, "reloading");
        let refused = |error| vec![format!("not reloaded, the old settings stay: {error}")];
        let troubles = self.reload(parts).await.unwrap_or_else(refused);
        for trouble in &troubles {
            warn!(event = "reload_incomplete", "{trouble}");
        }
        systemd::notify(State::Ready, &[vec![status.into()], troubles].concat().join("; "));
    }

    /// Takes the certificates and the secret if their files have changed.
    async fn poll(&mut self, parts: Parts<'_>) {
        let (mut applied, mut errors) = (Vec::new(), Vec::new());
        match parts.tls.map_or(Ok(Renewed::Nothing), |tls| tls.renew(clock::wall().0 / 1000)) {
            Ok(renewed) => applied.extend(self.follow_certificates(parts, renewed).await),
            Err(error) => errors.push(format!("the old certificates stay in use: {error}")),
        }
        // A pipe can be read only once, and would block the node.
        match self.secret_file.as_deref().filter(|path| path.is_file()).map(Secrets::from_file) {
            Some(Ok(secrets)) => applied.extend(self.apply_secrets(parts, &secrets)),
            Some(Err(error)) => errors.push(format!("the old secret stays in use: {error}")),
            None => {}
        }
        for error in errors.iter().filter(|error| !self.poll_errors.contains(error)) {
            warn!(event = "reload_incomplete", "{error}");
        }
        self.poll_errors = errors;
        if !applied.is_empty() {
            Self::log_applied(&applied);
        }
    }

    /// Returns what is to be said about new values that are not in effect.
    async fn reload(&mut self, parts: Parts<'_>) -> Result<Vec<String>, String> {
        let Sources { file, in_file, given } = self.sources.clone();
        let read = file.map_or(Ok(Settings::default()), |file| Settings::from_file(&file));
        let read = read.map_err(|error| error.to_string())?;
        let settings = given.clone().over(read.clone());
        let mut ignored = overridden(&in_file, &read, &settings);
        let mut waiting = settings.differences(&given.over(in_file));
        let secret_file = settings.cluster_secret_file.clone();
        let next = settings.into_config().map_err(|error| error.to_string())?;
        let mut applied = Vec::new();
        if let (Some(tls), Some(files)) = (parts.tls, &next.tls) {
            let renewed = tls.replace(files, clock::wall().0 / 1000);
            let renewed = renewed.map_err(|error| error.to_string())?;
            waiting.retain(|key| !TLS_KEYS.contains(key));
            applied.extend(self.follow_certificates(parts, renewed).await);
        }
        let of_cluster = waiting.extract_if(.., |key| CLUSTER_KEYS.contains(key));
        ignored.extend(of_cluster.map(|key| format!("{key}: it is a setting of the cluster")));
        let live = ["log_level", "log_format", "password_file", "redis_parameters"];
        waiting.retain(|key| !live.contains(key) && !key.starts_with("cluster_secret"));
        waiting.extend(self.lasting(&next));
        self.secret_file = secret_file;
        applied.extend(self.apply_secrets(parts, &next.secrets));
        applied.extend(self.apply(parts.host, next, &mut ignored).await);
        Self::log_applied(&applied);
        let restart = format!("a restart is needed for {}", waiting.join(", "));
        let ignored = ignored.into_iter().map(|what| format!("ignored {what}"));
        Ok(ignored.chain((!waiting.is_empty()).then_some(restart)).collect())
    }

    /// Returns the key, if that has changed something.
    fn apply_secrets(&mut self, parts: Parts<'_>, secrets: &Secrets) -> Option<&'static str> {
        if secrets.is_empty() || *secrets == self.running.secrets {
            return None;
        }
        parts.host.set_secrets(secrets.key(), secrets.other_keys());
        parts.peers.set_secrets(secrets.clone());
        let earlier = std::mem::replace(&mut self.running.secrets, secrets.clone());
        let used = if earlier.used() == secrets.used() { "the same" } else { "another" };
        let count = secrets.accepted().count();
        info!(event = "secrets_changed", "cluster secrets: uses {used} one, accepts {count}");
        if earlier.accepted().all(|secret| secret != secrets.used()) {
            warn!(
                event = "secret_not_staged",
                "the cluster secret in use was not accepted before: nodes that lack it refuse \
                 this node's connections, tokens and contexts",
            );
        }
        Some("cluster_secret")
    }

    /// Returns the keys that have changed something. Adds those that could not to `ignored`, each
    /// with a colon and the reason.
    async fn apply(
        &mut self,
        host: &Host,
        next: Config,
        ignored: &mut Vec<String>,
    ) -> Vec<&'static str> {
        let (running, mut applied) = (&mut self.running, Vec::new());
        applied.extend((next.log.level != running.log.level).then_some("log_level"));
        applied.extend((next.log.format != running.log.format).then_some("log_format"));
        running.log = next.log;
        crate::log::start_logging(running.log);
        if let Some(password) = next.password.filter(|it| running.password.as_ref() != Some(it)) {
            match host.set_password(&password).await {
                Ok(()) => {
                    running.password = Some(password);
                    applied.push("password_file");
                }
                Err(why) => ignored.push(format!("password_file: {why}")),
            }
        }
        let known = &mut running.redis_parameters;
        let mut changed = next.redis_parameters;
        changed.retain(|pair| !known.contains(pair));
        let mut is_any_applied = false;
        for (name, value) in changed {
            known.retain(|(other, _)| *other != name);
            match host.set_parameter(&name, &value) {
                Ok(()) => {
                    known.push((name, value));
                    is_any_applied = true;
                }
                Err(why) => ignored.push(format!("`{name}` in redis_parameters: {why}")),
            }
        }
        applied.extend(is_any_applied.then_some("redis_parameters"));
        applied
    }

    /// Ends the connections that rest on a dropped authority. Returns the name for the log, if the
    /// certificates have changed.
    async fn follow_certificates(
        &self,
        parts: Parts<'_>,
        renewed: Renewed,
    ) -> Option<&'static str> {
        if let (Renewed::WithoutAnAuthority, Some(tls)) = (renewed, parts.tls) {
            parts.peers.review();
            let count = parts.clients.review(&tls.authorities()).await;
            info!(
                event = "authority_dropped",
                count, "an authority was dropped: closed {count} connection(s) of clients"
            );
        }
        (renewed != Renewed::Nothing).then_some("certificates")
    }

    fn log_applied(applied: &[&str]) {
        if applied.is_empty() {
            info!(event = "reloaded", "reloaded: nothing to apply");
        } else {
            info!(event = "reloaded", "reloaded: applied {}", applied.join(", "));
        }
    }

    /// Returns the keys of secrets and parameters that stay in effect although `next` lacks them.
    fn lasting(&self, next: &Config) -> impl Iterator<Item = &'static str> + use<> {
        let running = &self.running;
        let is_kept = |name| next.redis_parameters.iter().any(|(other, _)| other == name);
        let lasting = [
            ("cluster_secret", next.secrets.is_empty() && !running.secrets.is_empty()),
            ("password_file", next.password.is_none() && running.password.is_some()),
            ("redis_parameters", !running.redis_parameters.iter().all(|(name, _)| is_kept(name))),
        ];
        lasting.into_iter().filter_map(|(key, is_lasting)| is_lasting.then_some(key))
    }
}

/// Names the keys that have changed in the file to no effect, since `merged` has other values.
fn overridden(at_start: &Settings, now: &Settings, merged: &Settings) -> Vec<String> {
    let lost = merged.differences(now);
    let changed = now.differences(at_start).into_iter().filter(|key| lost.contains(key));
    changed.map(|key| format!("{key} in the file: a flag or the environment sets it")).collect()
}
