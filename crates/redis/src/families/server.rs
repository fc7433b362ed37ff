//! The server as a whole: `INFO`, `TIME`.
//!
//! Fields that have no real value here are omitted. Most statistics are in the node's metrics.

use std::fmt::Write as _;

use crate::Step;
use crate::args::is_keyword;
use crate::cluster_view::NodeName;
use crate::command::{ANYTIME, ANYTIME_FAST, Category, Command, Flag, row};
use crate::hub::command_stats::CommandStats;
use crate::hub::{CpuTime, ExpirySample, Kind};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::session::login::REDIS_VERSION;

pub(crate) const COMMANDS: &[Command] = &[
    row("info", -1, "1.0.0", "Get information and statistics about the server")
        .flags(ANYTIME)
        .categories(&[Category::Dangerous])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .run(info),
    row("role", 1, "2.8.12", "Return that the node takes reads and writes")
        .flags(ANYTIME_FAST)
        .categories(&[Category::Admin, Category::Dangerous])
        .run(role),
    row("save", 1, "1.0.0", "Do nothing: writes are persisted continuously")
        .flags(&[Flag::Admin, Flag::NoScript, Flag::NoMulti])
        .run(save),
    row("bgsave", -1, "1.0.0", "Do nothing: writes are persisted continuously")
        .flags(&[Flag::Admin, Flag::NoScript])
        .run(save_later),
    row("lastsave", 1, "1.0.0", "Return the current time")
        .flags(ANYTIME_FAST)
        .categories(&[Category::Admin, Category::Dangerous])
        .run(last_save),
    row("lolwut", -1, "5.0.0", "Display the version").flags(ANYTIME_FAST).run(version),
    row("time", 1, "2.6.0", "Return the current server time")
        .flags(ANYTIME_FAST)
        .tips(&["nondeterministic_output"])
        .run(time),
];

fn version(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let text = format!("Starling {}, as Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"));
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

/// Every node reports itself as a master without replicas.
fn role(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.array(3);
    request.writer.bulk(b"master");
    request.writer.integer(0);
    request.writer.array(0);
    Ok(Step::Reply)
}

fn save(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.ok()
}

fn save_later(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.args {
        [_] => {}
        [_, word] if is_keyword(word, "schedule") => {}
        _ => return Err(Refusal::Syntax),
    }
    request.writer.simple("Background saving started");
    Ok(Step::Reply)
}

fn last_save(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.count(request.now.date.0 / 1000);
    Ok(Step::Reply)
}

/// The supported sections of `INFO`, in order.
const SECTIONS: [Section; 11] = [
    Section::Server,
    Section::Clients,
    Section::Memory,
    Section::Persistence,
    Section::Stats,
    Section::Replication,
    Section::Cpu,
    Section::Commandstats,
    Section::Errorstats,
    Section::Cluster,
    Section::Keyspace,
];

#[derive(Clone, Copy)]
enum Section {
    Server,
    Clients,
    Memory,
    Persistence,
    Stats,
    Replication,
    Cpu,
    Commandstats,
    Errorstats,
    Cluster,
    Keyspace,
}

impl Section {
    const fn name(self) -> &'static str {
        match self {
            Self::Server => "Server",
            Self::Clients => "Clients",
            Self::Memory => "Memory",
            Self::Persistence => "Persistence",
            Self::Stats => "Stats",
            Self::Replication => "Replication",
            Self::Cpu => "CPU",
            Self::Commandstats => "Commandstats",
            Self::Errorstats => "Errorstats",
            Self::Cluster => "Cluster",
            Self::Keyspace => "Keyspace",
        }
    }

    fn lines(self, request: &Request<'_, '_>) -> Vec<(String, String)> {
        if let Self::Commandstats | Self::Errorstats = self {
            return self.counts(request);
        }
        if let Self::Keyspace = self {
            return keyspace_lines(request);
        }
        let own = |(name, value): (&str, String)| (name.to_owned(), value);
        self.fields(request).into_iter().map(own).collect()
    }

    fn counts(self, request: &Request<'_, '_>) -> Vec<(String, String)> {
        let statistics = request.session.hub.statistics.borrow();
        if let Self::Errorstats = self {
            let line = |(word, count): (&String, &u64)| {
                (format!("errorstat_{word}"), format!("count={count}"))
            };
            return statistics.errors.iter().map(line).collect();
        }
        let all = statistics.measured().into_iter();
        let line = |(command, measured): (&Command, CommandStats)| {
            let CommandStats { count, micros, failed_count, .. } = measured;
            let each = micros * 100 / count.max(1);
            let (whole, part) = (each / 100, each % 100);
            let text = format!(
                "calls={count},usec={micros},usec_per_call={whole}.{part:02},\
                 rejected_calls=0,failed_calls={failed_count}"
            );
            (format!("cmdstat_{}", command.full_name()), text)
        };
        all.map(line).collect()
    }

    fn fields(self, request: &Request<'_, '_>) -> Vec<(&'static str, String)> {
        let port = request.view.node(request.view.me).map_or(0, |node| node.port);
        let uptime_seconds = request.now.instant.since(request.view.started) / 1000;
        match self {
            Self::Server => vec![
                ("redis_version", REDIS_VERSION.to_owned()),
                ("redis_mode", "cluster".to_owned()),
                ("starling_version", env!("CARGO_PKG_VERSION").to_owned()),
                ("arch_bits", usize::BITS.to_string()),
                ("process_id", request.view.process.to_string()),
                ("run_id", NodeName(request.view.me).to_string()),
                ("tcp_port", port.to_string()),
                ("server_time_usec", (u128::from(request.now.date.0) * 1000).to_string()),
                ("uptime_in_seconds", uptime_seconds.to_string()),
                ("uptime_in_days", (uptime_seconds / 86_400).to_string()),
            ],
            Self::Clients => {
                let hub = &request.session.hub;
                let (clients, blocked) = (hub.clients.borrow().len(), hub.blocked_count());
                let maximum = hub.settings.borrow().number("maxclients");
                vec![
                    ("connected_clients", clients.to_string()),
                    ("maxclients", maximum.to_string()),
                    ("blocked_clients", blocked.to_string()),
                    ("tracking_clients", hub.tracking.borrow().trackers.len().to_string()),
                ]
            }
            Self::Memory => {
                let settings = request.session.hub.settings.borrow();
                let setting = |name| settings.get(name).unwrap_or_default().to_owned();
                let scripts = request.session.hub.scripts.borrow();
                vec![
                    ("used_memory", request.session.hub.usage.bytes.get().to_string()),
                    ("number_of_cached_scripts", scripts.scripts_count().to_string()),
                    ("number_of_libraries", scripts.libraries().len().to_string()),
                    ("maxmemory", setting("maxmemory")),
                    ("maxmemory_policy", setting("maxmemory-policy")),
                ]
            }
            Self::Stats => {
                let hub = &request.session.hub;
                let count = |kind| hub.channels.borrow().active(kind).count().to_string();
                let errors_count: u64 = hub.statistics.borrow().errors.values().sum();
                let mut fields = vec![
                    ("total_connections_received", hub.connections_count.get().to_string()),
                    ("total_commands_processed", hub.commands_count.get().to_string()),
                    ("evicted_keys", hub.usage.evicted_count.get().to_string()),
                    ("pubsub_channels", count(Kind::Channel)),
                    ("pubsub_patterns", count(Kind::Pattern)),
                    ("pubsubshard_channels", count(Kind::Shard)),
                    ("total_error_replies", errors_count.to_string()),
                ];
                fields.extend(
                    hub.tracking.borrow().counts().map(|(name, count)| (name, count.to_string())),
                );
                fields
            }
            // A node accepts clients only after recovery.
            Self::Persistence => vec![("loading", "0".to_owned())],
            Self::Replication => {
                vec![("role", "master".to_owned()), ("connected_slaves", "0".to_owned())]
            }
            Self::Cpu => request.session.hub.usage.cpu.get().map_or_else(Vec::new, cpu_fields),
            Self::Commandstats | Self::Errorstats | Self::Keyspace => Vec::new(),
            Self::Cluster => vec![("cluster_enabled", "1".to_owned())],
        }
    }
}

fn cpu_fields(time: CpuTime) -> Vec<(&'static str, String)> {
    let seconds = |millis: u64| format!("{}.{:03}000", millis / 1000, millis % 1000);
    vec![("used_cpu_sys", seconds(time.system_ms)), ("used_cpu_user", seconds(time.user_ms))]
}

fn keyspace_lines(request: &Request<'_, '_>) -> Vec<(String, String)> {
    let usage = &request.session.hub.usage;
    let all = api::keyspaces().zip(&usage.key_counts).zip(usage.expiries.get());
    let lines = all.filter_map(|(((_, name), keys), sample)| {
        let (keys, ExpirySample { key_count, expiring_count, ttl_sum_ms }) = (keys.get(), sample);
        let expires = keys * expiring_count / key_count.max(1);
        let average = ttl_sum_ms / u128::from(expiring_count.max(1));
        (keys > 0).then(|| (name, format!("keys={keys},expires={expires},avg_ttl={average}")))
    });
    lines.collect()
}

fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.args_after_name();
    let is_asked = |section: &Section| {
        // Command statistics are included only on request.
        let is_usual = !matches!(section, Section::Commandstats);
        let all = [section.name(), "all", "everything", if is_usual { "default" } else { "all" }];
        names.is_empty() && is_usual
            || names.iter().any(|name| all.iter().any(|one| is_keyword(name, one)))
    };
    let mut text = String::new();
    for section in SECTIONS.into_iter().filter(is_asked) {
        let gap = if text.is_empty() { "" } else { "\r\n" };
        write!(text, "{gap}# {}\r\n", section.name()).expect("writing to memory cannot fail");
        for (name, value) in section.lines(request) {
            write!(text, "{name}:{value}\r\n").expect("writing to memory cannot fail");
        }
    }
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

/// Replies with seconds and microseconds, at millisecond resolution.
fn time(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let millis = request.now.date.0;
    request.writer.bulks([millis / 1000, millis % 1000 * 1000].map(|part| part.to_string()));
    Ok(Step::Reply)
}
