//! The server as a whole: `INFO`, `TIME`.
//!
//! Fields that have no real value here are omitted. Most statistics are in the node's metrics.

use api::PortRole;

use crate::args::is_keyword;
use crate::cluster_view::{ClusterNode, ClusterView, Liveness};
use crate::command::{Category, Flag};
use crate::families::command_info::HELP;
use crate::hub::appearance::Appearance;
use crate::hub::command_stats::CommandStats;
use crate::hub::usage::Totals;
use crate::hub::{ClientAction, ExpirySample, Kind};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{ANYTIME, ANYTIME_FAST, Row, row};
use crate::session::login::REDIS_VERSION;
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("info", -1, "1.0.0", "Get information and statistics about the server")
        .flags(ANYTIME)
        .categories(&[Category::Dangerous])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .run(info),
    row("role", 1, "2.8.12", "Return the role that the node shows")
        .flags(ANYTIME_FAST)
        .categories(&[Category::Admin, Category::Dangerous])
        .run(role),
    row("module", -2, "4.0.0", "A container for module commands").subcommands(&[
        row("list", 2, "4.0.0", "List the modules whose commands are built in")
            .flags(&[Flag::Admin, Flag::NoScript])
            .run(modules),
        HELP,
    ]),
    row("shutdown", -1, "1.0.0", "Stop this node, after another has taken over")
        .flags(&[
            Flag::Admin,
            Flag::NoScript,
            Flag::Loading,
            Flag::Stale,
            Flag::NoMulti,
            Flag::AllowBusy,
        ])
        .run(shut_down),
    row("save", 1, "1.0.0", "Refuse: a node writes no dump file")
        .flags(&[Flag::Admin, Flag::NoScript, Flag::NoMulti])
        .run(|_| Err(NO_DUMP)),
    row("bgsave", -1, "1.0.0", "Refuse: a node writes no dump file")
        .flags(&[Flag::Admin, Flag::NoScript])
        .run(|_| Err(NO_DUMP)),
    row("lastsave", 1, "1.0.0", "Return the current time")
        .flags(ANYTIME_FAST)
        .categories(&[Category::Admin, Category::Dangerous])
        .run(last_save),
    row("lolwut", -1, "5.0.0", "Display the version")
        .flags(ANYTIME_FAST)
        .categories(&[Category::Read])
        .run(version),
    row("time", 1, "2.6.0", "Return the current server time")
        .flags(ANYTIME_FAST)
        .tips(&["nondeterministic_output"])
        .run(time),
];

/// A backup script that got `OK` would copy a file that is not there.
const NO_DUMP: Refusal = Refusal::text(
    "ERR a node writes no dump file, since every write is logged: `starling export` and `redis-cli \
     --rdb` write one",
);

fn version(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let text = format!("Starling {}, as Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"));
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

fn role(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let role = request.session.role();
    let appearance = request.session.hub.appearance(role);
    let (usage, writer) = (&request.session.hub.usage, &mut *request.writer);
    if role == PortRole::Sentinel {
        writer.array(2);
        writer.field("sentinel").bulks(request.session.hub.sentinel_names());
        return Ok(Step::Reply);
    }
    if let Appearance::Replica(primary) = appearance {
        writer.array(5);
        writer.bulk(b"slave");
        writer.bulk(primary.host.as_bytes());
        writer.count(primary.port_for(role));
        writer.bulk(b"connected");
        writer.count(usage.offset.get());
        return Ok(Step::Reply);
    }
    let replicas = replicas(request.view, &appearance);
    writer.array(3);
    writer.bulk(b"master");
    writer.count(usage.offset.get());
    writer.array(replicas.len());
    for node in replicas {
        let (port, offset) = (node.port_for(role), usage.offset_of(node.id));
        writer.bulks([&node.host, &port.to_string(), &offset.to_string()]);
    }
    Ok(Step::Reply)
}

fn replicas<'v>(view: &'v ClusterView, appearance: &Appearance) -> Vec<&'v ClusterNode> {
    let is_shown =
        |node: &&ClusterNode| *appearance == Appearance::Master && node.liveness == Liveness::Up;
    view.near_nodes_but(view.me).filter(is_shown).collect()
}

fn modules(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    crate::reply::write_modules(request.writer);
    Ok(Step::Reply)
}

/// The options make no difference: every write is in the log.
fn shut_down(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let is_option = |word| ["nosave", "save", "now", "force"].iter().any(|it| is_keyword(word, it));
    match request.args_after_name() {
        [word] if is_keyword(word, "abort") => Err(Refusal::text("ERR No shutdown in progress.")),
        words if words.iter().copied().all(is_option) => {
            request.session.hub.add_action(ClientAction::Stop);
            Ok(Step::Close)
        }
        _ => Err(Refusal::Syntax),
    }
}

fn last_save(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.count(request.now.date.0 / 1000);
    Ok(Step::Reply)
}

/// The lines of a section of `INFO`, each `name:value`.
type Lines = Vec<String>;

/// The name of a section, and the function that produces its lines.
type Section = (&'static str, fn(&Request<'_, '_>) -> Lines);

/// The supported sections of `INFO`, in order.
const SECTIONS: &[Section] = &[
    ("Server", server_lines),
    ("Clients", client_lines),
    ("Memory", memory_lines),
    ("Persistence", persistence_lines),
    ("Stats", statistics_lines),
    ("Replication", replication_lines),
    ("CPU", cpu_lines),
    ("Modules", module_lines),
    ("Commandstats", command_lines),
    ("Errorstats", error_lines),
    ("Latencystats", latency_lines),
    ("Cluster", cluster_lines),
    ("Keyspace", keyspace_lines),
];

const SENTINEL_SECTIONS: &[Section] = &[
    ("Server", server_lines),
    ("Clients", client_lines),
    ("Stats", statistics_lines),
    ("CPU", cpu_lines),
    ("Sentinel", super::sentinel::info_lines),
];

fn server_lines(request: &Request<'_, '_>) -> Lines {
    let uptime_seconds = request.now.instant.since(request.view.started) / 1000;
    vec![
        format!("redis_version:{REDIS_VERSION}"),
        format!("redis_mode:{}", request.session.role().name()),
        format!("starling_version:{}", env!("CARGO_PKG_VERSION")),
        format!("os:{}", if cfg!(target_os = "linux") { "Linux" } else { "Unix" }),
        format!("arch_bits:{}", usize::BITS),
        format!("process_id:{}", request.view.process),
        format!("run_id:{:08x}{:032x}", request.view.me.0, request.view.incarnation.0),
        format!("tcp_port:{}", request.view.own_port(request.session.role())),
        format!("server_time_usec:{}", u128::from(request.now.date.0) * 1000),
        format!("uptime_in_seconds:{uptime_seconds}"),
        format!("uptime_in_days:{}", uptime_seconds / 86_400),
    ]
}

fn module_lines(_: &Request<'_, '_>) -> Lines {
    vec![format!("module:name=ReJSON,ver={},api=1,filters=0", crate::reply::JSON_VERSION)]
}

fn cluster_lines(request: &Request<'_, '_>) -> Lines {
    let is_enabled = request.session.role() == PortRole::Cluster;
    vec![format!("cluster_enabled:{}", u8::from(is_enabled))]
}

fn replication_lines(request: &Request<'_, '_>) -> Lines {
    let role = request.session.role();
    let appearance = request.session.hub.appearance(role);
    let usage = &request.session.hub.usage;
    let mut lines = match &appearance {
        Appearance::Replica(primary) => vec![
            "role:slave".into(),
            format!("master_host:{}", primary.host),
            format!("master_port:{}", primary.port_for(role)),
            "master_link_status:up".into(),
            format!("slave_repl_offset:{}", usage.offset.get()),
            "slave_read_only:0".into(),
        ],
        _ => vec!["role:master".into()],
    };
    let replicas = replicas(request.view, &appearance);
    lines.push(format!("connected_slaves:{}", replicas.len()));
    for (index, node) in replicas.into_iter().enumerate() {
        let host = &node.host;
        let port = node.port_for(role);
        let offset = usage.offset_of(node.id);
        lines
            .push(format!("slave{index}:ip={host},port={port},state=online,offset={offset},lag=0"));
    }
    lines.push(format!("master_repl_offset:{}", usage.offset.get()));
    lines.push(format!("causal_order:{}", request.session.hub.causal_order.get()));
    lines
}

fn client_lines(request: &Request<'_, '_>) -> Lines {
    let hub = &request.session.hub;
    let clients = hub.clients.borrow();
    vec![
        format!("connected_clients:{}", clients.len()),
        format!("maxclients:{}", hub.clients_max()),
        format!("blocked_clients:{}", hub.waiters.borrow().count()),
        format!("tracking_clients:{}", hub.tracking.borrow().trackers.len()),
        format!(
            "pubsub_clients:{}",
            clients.values().filter(|it| hub.subscription_count(it) > 0).count()
        ),
        format!("total_blocking_keys:{}", hub.waiters.borrow().keys_count()),
    ]
}

/// What an empty Redis uses, so that ratios to it are alike.
const SMALL_SIZE: u64 = 1 << 20;

fn memory_lines(request: &Request<'_, '_>) -> Lines {
    let hub = &request.session.hub;
    let (settings, scripts) = (hub.settings.borrow(), hub.scripts.borrow());
    let (dataset, limit) = (hub.usage.bytes.get(), settings.number("maxmemory").unsigned_abs());
    let resident = hub.usage.process.get().map_or(dataset, |process| process.resident_size);
    let peak = hub.usage.peak_bytes.get();
    let functions = scripts.catalog.known().values().map(|it| it.functions.len());
    vec![
        // As in Redis, it is what `maxmemory` limits: dashboards divide the one by the other.
        format!("used_memory:{dataset}"),
        format!("used_memory_human:{}", human(dataset)),
        format!("used_memory_peak:{peak}"),
        format!("used_memory_peak_human:{}", human(peak)),
        format!("used_memory_peak_perc:{:.2}%", 100.0 * dataset as f64 / peak.max(1) as f64),
        format!("used_memory_rss:{resident}"),
        format!("used_memory_rss_human:{}", human(resident)),
        format!("used_memory_dataset:{dataset}"),
        format!("starling_expired_bytes:{}", hub.usage.expired_bytes.get()),
        format!("number_of_cached_scripts:{}", scripts.interpreter.scripts_count()),
        format!("used_memory_lua:{}", scripts.interpreter.heap_size()),
        format!("mem_fragmentation_ratio:{:.2}", resident as f64 / dataset.max(SMALL_SIZE) as f64),
        format!("mem_fragmentation_bytes:{}", i128::from(resident) - i128::from(dataset)),
        format!("number_of_functions:{}", functions.sum::<usize>()),
        format!("number_of_libraries:{}", scripts.catalog.known().len()),
        format!("mem_clients_normal:{}", hub.memory.size()),
        format!("maxmemory:{}", settings.get("maxmemory").unwrap_or_default()),
        format!("maxmemory_human:{}", human(limit)),
        format!("maxmemory_policy:{}", settings.get("maxmemory-policy").unwrap_or_default()),
    ]
}

/// Those of a Redis with an append-only file and no dumps. A node accepts clients only after its
/// recovery, and stops if its log fails.
fn persistence_lines(request: &Request<'_, '_>) -> Lines {
    let lines = [
        "loading:0",
        "async_loading:0",
        "rdb_bgsave_in_progress:0",
        "rdb_saves:0",
        "aof_enabled:1",
        "aof_rewrite_in_progress:0",
        "aof_rewrite_scheduled:0",
        "aof_last_write_status:ok",
    ];
    // As for `LASTSAVE`: every write is saved as it is made.
    let last_save = format!("rdb_last_save_time:{}", request.now.date.0 / 1000);
    lines.map(String::from).into_iter().chain([last_save]).collect()
}

/// Writes a size as Redis does: `512B`, `1.50M`.
fn human(size: u64) -> String {
    match size.checked_ilog2().map(|bits| (bits / 10).min(4)) {
        None | Some(0) => format!("{size}B"),
        Some(power) => {
            let unit = ["K", "M", "G", "T"][power as usize - 1];
            format!("{:.2}{unit}", size as f64 / (1_u64 << (10 * power)) as f64)
        }
    }
}

fn statistics_lines(request: &Request<'_, '_>) -> Lines {
    let hub = &request.session.hub;
    let count = |kind| hub.channels.borrow().active(kind).len();
    let expired_count = hub.usage.expired_count.get() - hub.usage.expired_count_reset.get();
    let traffic = &hub.traffic;
    let kilobytes = |of: fn(&Totals) -> u64| traffic.per_second(of) as f64 / 1024.0;
    let mut lines = vec![
        format!("total_connections_received:{}", hub.connections_count.get()),
        format!("total_commands_processed:{}", hub.commands_count.get()),
        format!("instantaneous_ops_per_sec:{}", traffic.per_second(|it| it.commands)),
        format!("total_net_input_bytes:{}", traffic.input.bytes.get()),
        format!("total_net_output_bytes:{}", traffic.output.bytes.get()),
        format!("instantaneous_input_kbps:{:.2}", kilobytes(|it| it.input_bytes)),
        format!("instantaneous_output_kbps:{:.2}", kilobytes(|it| it.output_bytes)),
        format!("total_reads_processed:{}", traffic.input.count.get()),
        format!("total_writes_processed:{}", traffic.output.count.get()),
        format!("rejected_connections:{}", traffic.rejected_count.get()),
        format!("client_output_buffer_limit_disconnections:{}", traffic.cut_off_count.get()),
        "latest_fork_usec:0".into(),
        "total_forks:0".into(),
        format!("keyspace_hits:{}", hub.usage.hit_count.get()),
        format!("keyspace_misses:{}", hub.usage.miss_count.get()),
        format!("expired_keys:{expired_count}"),
        format!("evicted_keys:{}", hub.usage.evicted_count.get()),
        format!("evicted_clients:{}", hub.memory.evicted_count()),
        format!("pubsub_channels:{}", count(Kind::Channel)),
        format!("pubsub_patterns:{}", count(Kind::Pattern)),
        format!("pubsubshard_channels:{}", count(Kind::Shard)),
        format!("total_error_replies:{}", hub.statistics.borrow().errors.values().sum::<u64>()),
    ];
    for (name, reason) in
        [("auth", "auth"), ("cmd", "command"), ("key", "key"), ("channel", "channel")]
    {
        let count = hub.statistics.borrow().denials.get(reason).copied().unwrap_or(0);
        lines.push(format!("acl_access_denied_{name}:{count}"));
    }
    lines.extend(hub.tracking.borrow().counts().map(|(name, count)| format!("{name}:{count}")));
    lines
}

fn cpu_lines(request: &Request<'_, '_>) -> Lines {
    let Some(time) = request.session.hub.usage.process.get() else { return Vec::new() };
    let line = |mode, ms: u64| format!("used_cpu_{mode}:{}.{:03}000", ms / 1000, ms % 1000);
    vec![
        line("sys", time.system_ms),
        line("user", time.user_ms),
        line("sys_children", 0),
        line("user_children", 0),
    ]
}

fn command_lines(request: &Request<'_, '_>) -> Lines {
    let all = request.session.hub.statistics.borrow().measured().into_iter();
    let lines = all.map(|(command, stats)| {
        let CommandStats { micros, rejected_count, .. } = stats;
        let count = stats.count - rejected_count;
        let failed_count = stats.failed_count - rejected_count;
        let (name, hundredths) = (command.full_name(), micros * 100 / count.max(1));
        let mean = format!("{}.{:02}", hundredths / 100, hundredths % 100);
        format!(
            "cmdstat_{name}:calls={count},usec={micros},usec_per_call={mean},\
             rejected_calls={rejected_count},failed_calls={failed_count}"
        )
    });
    lines.collect()
}

fn latency_lines(request: &Request<'_, '_>) -> Lines {
    let all = request.session.hub.statistics.borrow().measured().into_iter();
    let lines = all.map(|(command, stats)| {
        let parts = [50.0, 99.0, 99.9].map(|it| format!("p{it}={:.3}", stats.percentile(it)));
        format!("latency_percentiles_usec_{}:{}", command.full_name(), parts.join(","))
    });
    lines.collect()
}

fn error_lines(request: &Request<'_, '_>) -> Lines {
    let errors = &request.session.hub.statistics.borrow().errors;
    errors.iter().map(|(code, count)| format!("errorstat_{code}:count={count}")).collect()
}

fn keyspace_lines(request: &Request<'_, '_>) -> Lines {
    let usage = &request.session.hub.usage;
    let all = api::keyspaces().zip(&usage.key_counts).zip(usage.expiries.get());
    let lines = all.filter_map(|(((_, name), keys), sample)| {
        let (keys, ExpirySample { key_count, expiring_count, ttl_sum_ms }) = (keys.get(), sample);
        let expires = keys * expiring_count / key_count.max(1);
        let average = ttl_sum_ms / u128::from(expiring_count.max(1));
        (keys > 0).then(|| format!("{name}:keys={keys},expires={expires},avg_ttl={average}"))
    });
    lines.collect()
}

fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.args_after_name();
    let is_named = |word| names.iter().any(|name| is_keyword(name, word));
    let (is_all, is_default) = (is_named("all") || is_named("everything"), is_named("default"));
    let mut sections = Vec::new();
    let is_sentinel = request.session.role() == PortRole::Sentinel;
    for &(name, lines) in if is_sentinel { SENTINEL_SECTIONS } else { SECTIONS } {
        // Command statistics are included only on request.
        if is_all
            || is_named(name)
            || (is_default || names.is_empty()) && !matches!(name, "Commandstats" | "Latencystats")
        {
            let lines: String = lines(request).into_iter().map(|line| line + "\r\n").collect();
            sections.push(format!("# {name}\r\n{lines}"));
        }
    }
    let text = sections.join("\r\n");
    request.writer.verbatim(*b"txt", text.as_bytes());
    Ok(Step::Reply)
}

/// Replies with seconds and microseconds, at millisecond resolution.
fn time(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let millis = request.now.date.0;
    request.writer.bulks([millis / 1000, millis % 1000 * 1000].map(|part| part.to_string()));
    Ok(Step::Reply)
}
