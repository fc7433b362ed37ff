//! The log of a process: one line for each event that an operator must know, on standard error.
//!
//! Events come from `tracing`. Each has a name in the field `event`, and a message that reads well
//! without the other fields.

use std::io;
use std::sync::{PoisonError, RwLock};

use config::{Format, Log};
use tracing::{Level, Metadata, warn};
use tracing_subscriber::filter::{ParseError, Targets, dynamic_filter_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, fmt};

/// What is logged now, and in which format. A reload changes both.
static CURRENT: RwLock<Option<(Targets, Format)>> = RwLock::new(None);

/// Makes this process log so from now on.
pub fn start_logging(log: Log) {
    let targets = targets(log, &std::env::var("RUST_LOG").unwrap_or_default());
    let used = targets.as_ref().cloned().unwrap_or(Targets::new().with_default(log.level));
    let earlier =
        CURRENT.write().unwrap_or_else(PoisonError::into_inner).replace((used, log.format));
    if earlier.is_some() {
        return;
    }
    subscribe();
    if let Err(error) = targets {
        warn!(
            event = "log_filter_invalid",
            "RUST_LOG is ignored: {error}. It takes a list such as `warn,server::peers=debug`"
        );
    }
}

/// A variable that was set for another program names only that one's modules. It must not
/// silence ours, so `log_level` holds wherever it is silent.
fn targets(log: Log, rust_log: &str) -> Result<Targets, ParseError> {
    let targets = if rust_log.is_empty() { Targets::new() } else { rust_log.parse()? };
    let default = targets.default_level().unwrap_or(log.level.into());
    Ok(targets.with_default(default))
}

/// Both formats are subscribed from the start, because each must have seen a span begin.
fn subscribe() {
    let text = fmt::layer().with_writer(io::stderr);
    let json =
        fmt::layer().json().flatten_event(true).with_span_list(false).with_writer(io::stderr);
    tracing_subscriber::registry()
        .with(text.with_filter(dynamic_filter_fn(|what, _| is_logged(what, Format::Text))))
        .with(json.with_filter(dynamic_filter_fn(|what, _| is_logged(what, Format::Json))))
        .init();
}

fn is_logged(what: &Metadata<'_>, format: Format) -> bool {
    let current = CURRENT.read().unwrap_or_else(PoisonError::into_inner);
    let Some((targets, chosen)) = &*current else { return false };
    if what.is_span() {
        return *what.level() == Level::ERROR;
    }
    *chosen == format && targets.would_enable(what.target(), what.level())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_log_refines_the_configured_level() {
        for (rust_log, target, level, is_logged) in [
            ("", "server::peers", Level::INFO, true),
            ("", "server::peers", Level::DEBUG, false),
            ("warn", "server::peers", Level::INFO, false),
            ("server::peers=debug", "server::peers", Level::DEBUG, true),
            ("server::peers=debug", "node", Level::DEBUG, false),
            ("another_program=trace", "node", Level::INFO, true),
        ] {
            let targets = targets(Log::default(), rust_log).unwrap();
            assert_eq!(targets.would_enable(target, &level), is_logged, "{rust_log} {target}");
        }
        assert!(targets(Log::default(), "node=loud").is_err());
    }
}
