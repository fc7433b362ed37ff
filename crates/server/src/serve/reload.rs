//! `SIGHUP`: reads the configuration again, and applies what can change while the node runs.
//!
//! Invariant: all files are read and checked before anything is applied. A reload never removes
//! the password or TLS: the ports stay open as they are, whatever the new file says of them.

use std::io;
use std::path::PathBuf;

use host::Host;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::systemd::{self, State};
use crate::clock;
use crate::config::{Config, Settings};
use crate::tls::Tls;

const TLS_KEYS: [&str; 3] = ["tls_ca", "tls_certificate", "tls_key"];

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

/// Answers `SIGHUP`.
pub(super) struct Reloads {
    hangups: Signal,
    sources: Sources,
    /// The configuration in effect.
    running: Config,
}

impl Reloads {
    /// From now on the signal does not end the process; it is kept for [`Self::run`].
    pub(super) fn new(sources: Sources, config: &Config) -> io::Result<Self> {
        Ok(Self { hangups: signal(SignalKind::hangup())?, sources, running: config.clone() })
    }

    /// Reloads at every signal, for ever. `status` is what systemd shows while all is well.
    pub(super) async fn run(&mut self, host: &Host, tls: Option<&Tls>, status: &str) {
        let log = self.running.log;
        while self.hangups.recv().await.is_some() {
            systemd::notify(log, State::Reloading, "reloading");
            let trouble = match self.reload(host, tls).await {
                Ok(waiting) if waiting.is_empty() => None,
                Ok(waiting) => Some(format!("a restart is needed for {}", waiting.join(", "))),
                Err(error) => Some(format!("not reloaded, the old settings stay: {error}")),
            };
            trouble.iter().for_each(|trouble| log.warn(trouble));
            let status = trouble.map_or_else(|| status.into(), |it| format!("{status}; {it}"));
            systemd::notify(log, State::Ready, &status);
        }
        std::future::pending::<()>().await;
    }

    /// Returns the keys whose new values are not in effect.
    async fn reload(&mut self, host: &Host, tls: Option<&Tls>) -> Result<Vec<&str>, String> {
        let Sources { file, in_file, given } = self.sources.clone();
        let read = file.map_or(Ok(Settings::default()), |file| Settings::from_file(&file));
        let settings = given.clone().over(read.map_err(|error| error.to_string())?);
        let mut waiting = settings.differences(&given.over(in_file));
        let next = settings.into_config().map_err(|error| error.to_string())?;
        let mut applied = Vec::new();
        if let (Some(tls), Some(files)) = (tls, &next.tls) {
            tls.replace(files, clock::wall().0 / 1000).map_err(|error| error.to_string())?;
            waiting.retain(|key| !TLS_KEYS.contains(key));
            applied.push("certificates");
        }
        let live = ["log_level", "log_format", "password_file", "redis_parameters"];
        waiting.retain(|key| !live.contains(key) && !key.starts_with("cluster_secret"));
        waiting.extend(self.lasting(&next));
        applied.extend(self.apply(host, next).await);
        self.running.log.info(match applied.is_empty() {
            true => "reloaded: nothing to apply".into(),
            false => format!("reloaded: applied {}", applied.join(", ")),
        });
        Ok(waiting)
    }

    /// Returns the keys that have changed something.
    async fn apply(&mut self, host: &Host, next: Config) -> Vec<&'static str> {
        let (running, mut applied) = (&mut self.running, Vec::new());
        applied.extend((next.log.level != running.log.level).then_some("log_level"));
        applied.extend((next.log.format != running.log.format).then_some("log_format"));
        (running.log.level, running.log.format) = (next.log.level, next.log.format);
        running.log.use_everywhere();
        if let Some(password) = next.password.filter(|it| running.password.as_ref() != Some(it)) {
            host.set_password(&password).await;
            running.password = Some(password);
            applied.push("password_file");
        }
        let known = &mut running.redis_parameters;
        let mut changed = next.redis_parameters;
        changed.retain(|pair| !known.contains(pair));
        if !changed.is_empty() {
            host.set_parameters(&changed);
            known.retain(|(name, _)| changed.iter().all(|(other, _)| other != name));
            known.extend(changed);
            applied.push("redis_parameters");
        }
        applied
    }

    /// Returns the keys of secrets and parameters that stay in effect although `next` lacks them.
    fn lasting(&self, next: &Config) -> impl Iterator<Item = &'static str> + use<> {
        let running = &self.running;
        let is_kept = |name| next.redis_parameters.iter().any(|(other, _)| other == name);
        let lasting = [
            ("cluster_secret", next.secret != running.secret),
            ("password_file", next.password.is_none() && running.password.is_some()),
            ("redis_parameters", !running.redis_parameters.iter().all(|(name, _)| is_kept(name))),
        ];
        lasting.into_iter().filter_map(|(key, is_lasting)| is_lasting.then_some(key))
    }
}
