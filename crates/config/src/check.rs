//! Parses and validates settings into a configuration.

use std::fmt::Display;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::Path;

use causality::NodeId;
use node::{CoordinationConfig, ReadRepair, VerificationConfig};
use placement::{ClusterSettings, PrimaryMode, Setting};
use redis::{MemoryLimits, Secret, check_parameter};
use sorted::{CompactSort as _, VecMap};
use xxhash_rust::xxh3::xxh3_64;

use super::memory::{STORE_MEMORY_MIN, store_memory};
use super::units::{Size, Span};
use super::{Address, Config, ConfigError, Flush, Listen, Member, Secrets, Settings};
use crate::Timestamp;
use crate::log::{Format, LEVELS, Log};
use crate::tls::{ClientsTls, TlsConfig};

const NODES_COUNT_MAX: usize = 1024;
const FLUSHES: [(&str, Flush); 3] =
    [("always", Flush::Always), ("periodic", Flush::Periodic), ("never", Flush::Never)];

impl Settings {
    /// Parses the settings, with defaults for unset keys.
    ///
    /// # Errors
    /// A setting is missing, invalid, or contradicts another.
    pub fn into_config(self) -> Result<Config, ConfigError> {
        let settings = self.over(Self::defaults());
        let me = NodeId(settings.node_id.ok_or(ConfigError::Missing("node_id"))?);
        let mut members = members(&settings, me)?;
        let own = members.iter_mut().find(|member| member.id() == me);
        let listen = listen(&settings, own.expect("checked with the list"))?;
        let (log, verification) = (logging(&settings)?, verification(&settings)?);
        let (founding, stated) = cluster_settings(&settings)?;
        let coordination = coordination(&settings, founding)?;
        let (tls, secrets) = (tls(&settings)?, secrets(&settings)?);
        let is_guarded = choice(&settings.auth, "auth", &[("on", true), ("off", false)])?;
        let given_memory = settings.store_memory_max.map(Size::in_memory);
        let config = Config {
            password: password(&settings)?,
            me,
            members,
            seeds: seeds(&settings, me).to_vec(),
            listen,
            is_restored: settings.cluster_id.as_deref().and_then(Timestamp::in_name).is_some(),
            is_old_copy: false,
            cluster: xxh3_64(required(settings.cluster_id, "cluster_id")?.as_bytes()),
            secrets,
            tls,
            data: required(settings.data_directory, "data_directory")?,
            shard_count: founding.shard_count,
            replication: founding.replication,
            stated,
            flush: choice(&settings.flush, "flush", &FLUSHES)?,
            exchange_interval_ms: millis(settings.exchange_interval_ms, "exchange_interval_ms")?,
            gossip_interval_ms: millis(settings.gossip_interval_ms, "gossip_interval_ms")?,
            gossip_fanout: required(settings.gossip_fanout, "gossip_fanout")?,
            request_timeout_ms: millis(settings.request_timeout_ms, "request_timeout_ms")?,
            coordination,
            verification,
            http_origins: http_origins(settings.http_origins.unwrap_or_default())?,
            redis_parameters: redis_parameters(settings.redis_parameters.unwrap_or_default())?,
            io_threads: settings.io_threads.map(usize::from),
            clients_count_max: required(settings.clients_count_max, "clients_count_max")?,
            request_size_max: memory(settings.request_size_max, "request_size_max")?,
            clients_memory: MemoryLimits {
                client: memory(settings.client_memory_max, "client_memory_max")?,
                all: memory(settings.all_clients_memory_max, "all_clients_memory_max")?,
            },
            store_memory_max: given_memory.unwrap_or_else(|| store_memory(1)),
            disk_free_min: required(settings.disk_free_min, "disk_free_min")?.0,
            log_size_max: required(settings.log_size_max, "log_size_max")?.0,
            log_history_size: required(settings.log_history_size, "log_history_size")?.0,
            peer_queue_size_max: memory(settings.peer_queue_size_max, "peer_queue_size_max")?,
            simulated_latency_ms: millis(settings.simulated_latency_ms, "simulated_latency_ms")?,
            simulated_cuts: settings.simulated_cuts,
            ready_lag_max_ms: millis(settings.ready_lag_max_ms, "ready_lag_max_ms")?,
            log,
        };
        check_numbers(&config)?;
        check_ports(config.listen)?;
        check_protection(&config, settings.insecure == Some(true), is_guarded)?;
        Ok(config)
    }
}

/// Refuses ports that strangers could use, unless the settings allow that.
fn check_protection(
    config: &Config,
    is_insecure: bool,
    is_guarded: bool,
) -> Result<(), ConfigError> {
    let is_open = config.password.is_none() && config.tls.is_none() && config.is_on_loopback();
    if config.secrets.is_empty() && config.members.len() > 1 && !is_open {
        return Err(ConfigError::NoSecret);
    }
    if !is_insecure && let Some((key, address)) = unencrypted_port(config) {
        return Err(ConfigError::Exposed { key, address });
    }
    if is_guarded
        && config.password.is_none()
        && let Some((key, address)) = public_client_port(config)
    {
        return Err(ConfigError::Unguarded { key, address });
    }
    Ok(())
}

impl Config {
    /// Returns a client port beyond loopback, if there is one and no password.
    pub fn unguarded_address(&self) -> Option<SocketAddr> {
        public_client_port(self).filter(|_| self.password.is_none()).map(|port| port.1)
    }
}

fn password(settings: &Settings) -> Result<Option<Secret>, ConfigError> {
    let Some(path) = &settings.password_file else { return Ok(None) };
    Ok(Some(Secret::new(secret_in("password_file", path)?.as_bytes())))
}

fn required<T>(value: Option<T>, key: &'static str) -> Result<T, ConfigError> {
    value.ok_or(ConfigError::Missing(key))
}

fn millis(setting: Option<Span>, key: &'static str) -> Result<u64, ConfigError> {
    required(setting, key).map(|span| span.0)
}

fn memory(setting: Option<Size>, key: &'static str) -> Result<usize, ConfigError> {
    required(setting, key).map(Size::in_memory)
}

/// Parses a setting that is one of a few words.
fn choice<T: Copy>(
    word: &Option<String>,
    key: &'static str,
    choices: &[(&str, T)],
) -> Result<T, ConfigError> {
    let word = required(word.as_deref(), key)?;
    if let Some((_, value)) = choices.iter().find(|(name, _)| *name == word) {
        return Ok(*value);
    }
    let names: Vec<String> = choices.iter().map(|(name, _)| format!("\"{name}\"")).collect();
    let (last, others) = names.split_last().expect("a setting has choices");
    Err(invalid(key, word, format!("{} or {last}", others.join(", "))))
}

fn within<T: Display + PartialOrd>(
    number: T,
    key: &'static str,
    range: RangeInclusive<T>,
) -> Result<T, ConfigError> {
    match range.contains(&number) {
        true => Ok(number),
        false => Err(invalid(key, number, format!("from {} to {}", range.start(), range.end()))),
    }
}

fn at_least(size: usize, key: &'static str, least: usize) -> Result<(), ConfigError> {
    if size < least { Err(invalid(key, size, format!("at least {least}"))) } else { Ok(()) }
}

fn rate(setting: Option<Size>, key: &'static str) -> Result<u64, ConfigError> {
    match required(setting, key)?.0 {
        0 => Err(invalid(key, 0, "more than 0")),
        rate => Ok(rate),
    }
}

/// Splits parameters from their values, and checks them as Redis does. Each comes out once, with
/// its own name and its last value as Redis shows it, so that two lists can be compared.
fn redis_parameters(given: Vec<String>) -> Result<Vec<(String, String)>, ConfigError> {
    let expected = "Redis parameters, each with a valid value";
    let mut parameters: Vec<(String, String)> = Vec::new();
    for text in given {
        let checked = text.split_once(' ').and_then(|it| check_parameter(it.0, it.1).ok());
        let (name, value) = checked.ok_or_else(|| invalid("redis_parameters", text, expected))?;
        parameters.retain(|(other, _)| other != name);
        parameters.push((name.into(), value));
    }
    Ok(parameters)
}

/// Checks that origins are written as browsers send them.
fn http_origins(given: Vec<String>) -> Result<Vec<String>, ConfigError> {
    let is_origin = |text: &String| {
        let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
        host.is_some_and(|host| !host.is_empty() && !host.contains('/'))
    };
    let expected = "origins like \"https://app.example\", without a path";
    match given.iter().find(|text| !is_origin(text)) {
        Some(odd) => Err(invalid("http_origins", odd, expected)),
        None => Ok(given),
    }
}

/// Returns the cluster's secrets, which are set either directly or in a file.
fn secrets(settings: &Settings) -> Result<Secrets, ConfigError> {
    let given = required(settings.cluster_secret.as_deref(), "cluster_secret")?;
    let Some(path) = &settings.cluster_secret_file else { return Ok(Secrets::parse(given)) };
    if !given.is_empty() {
        return Err(ConfigError::TwoSecrets);
    }
    Secrets::from_file(path)
}

impl Secrets {
    /// Reads the file that `cluster_secret_file` names.
    ///
    /// # Errors
    /// The file cannot be read, or holds no secret.
    pub fn from_file(path: &Path) -> Result<Self, ConfigError> {
        secret_in("cluster_secret_file", path).map(|text| Self::parse(&text))
    }
}

/// Reads a secret from a file, without surrounding whitespace.
fn secret_in(key: &'static str, path: &Path) -> Result<String, ConfigError> {
    let text = std::fs::read_to_string(path).map_err(|cause| {
        invalid(key, path.display(), format!("a file that can be read: {cause}"))
    })?;
    match text.trim() {
        "" => Err(invalid(key, path.display(), "a file that is not empty")),
        secret => Ok(secret.into()),
    }
}

fn tls(settings: &Settings) -> Result<Option<TlsConfig>, ConfigError> {
    let modes = [
        ("off", ClientsTls::Off),
        ("on", ClientsTls::On),
        ("certificate", ClientsTls::Certificate),
        ("user", ClientsTls::User),
    ];
    let clients = choice(&settings.tls_clients, "tls_clients", &modes)?;
    let files = [
        ("tls_certificate", &settings.tls_certificate),
        ("tls_key", &settings.tls_key),
        ("tls_ca", &settings.tls_ca),
    ];
    if let [(_, Some(certificate)), (_, Some(key)), (_, Some(ca))] = files {
        let (ca, certificate, key) = (ca.clone(), certificate.clone(), key.clone());
        return Ok(Some(TlsConfig { ca, certificate, key, clients }));
    }
    let set = files.iter().find(|(_, path)| path.is_some());
    let unset = files.iter().find(|(_, path)| path.is_none());
    match (set, unset) {
        (Some((set, _)), Some((unset, _))) => Err(ConfigError::HalfTls { set, unset }),
        _ => Ok(None),
    }
}

/// Returns the cluster's settings with defaults for those that are left out, and the stated ones.
fn cluster_settings(settings: &Settings) -> Result<(ClusterSettings, Vec<Setting>), ConfigError> {
    if settings.primaries.as_deref() == Some("off") {
        let expected = "\"one\" or \"spread\"; `STARLING KEYSPACE db0 ORDER near` lets any replica \
                        run the commands on a keyspace";
        return Err(invalid("primaries", "off", expected));
    }
    let given = [
        (Setting::ShardCount, settings.shard_count.map(|count| count.to_string())),
        (Setting::Replication, settings.replication.map(|count| count.to_string())),
        (Setting::Primaries, settings.primaries.clone()),
        (Setting::Quorum, settings.quorum.clone()),
    ];
    let (mut values, mut stated) = (ClusterSettings::DEFAULT, Vec::new());
    for (setting, value) in given {
        let Some(value) = value else { continue };
        values
            .set(setting, &value)
            .map_err(|_| invalid(setting.name(), value, setting.expected()))?;
        stated.push(setting);
    }
    Ok((values, stated))
}

fn coordination(
    settings: &Settings,
    cluster: ClusterSettings,
) -> Result<CoordinationConfig, ConfigError> {
    let repairs = [
        ("blocking", ReadRepair::Blocking),
        ("background", ReadRepair::Background),
        ("off", ReadRepair::Off),
    ];
    let per_mille = required(settings.read_repair_per_mille, "read_repair_per_mille")?;
    Ok(CoordinationConfig {
        quorum: cluster.quorum,
        hint_ttl_ms: millis(settings.hint_ttl_ms, "hint_ttl_ms")?,
        hint_bytes_max: required(settings.hint_bytes_max, "hint_bytes_max")?.0,
        hint_bytes_per_second: rate(settings.hint_bytes_per_second, "hint_bytes_per_second")?,
        wan_bytes_per_second: required(settings.wan_bytes_per_second, "wan_bytes_per_second")?.0,
        replication_lag_max_ms: millis(settings.replication_lag_max_ms, "replication_lag_max_ms")?,
        calls_max: required(settings.calls_max, "calls_max")?,
        call_bytes_max: memory(settings.call_bytes_max, "call_bytes_max")?,
        command_elements_max: element_limit(settings.command_elements_max, "command_elements_max")?,
        command_time_max_ms: time_limit(settings.command_time_max_ms, "command_time_max_ms")?,
        receipt_bytes_max: required(settings.receipt_bytes_max, "receipt_bytes_max")?.0,
        read_repair: choice(&settings.read_repair, "read_repair", &repairs)?,
        read_repair_per_mille: within(per_mille, "read_repair_per_mille", 0..=1_000)?,
        spreads_primaries: cluster.primaries == PrimaryMode::Spread,
        ..CoordinationConfig::default()
    })
}

fn time_limit(setting: Option<Span>, name: &'static str) -> Result<u64, ConfigError> {
    match millis(setting, name)? {
        0 => Err(invalid(name, 0, "1 ms or more")),
        span_ms => Ok(span_ms),
    }
}

fn element_limit(setting: Option<usize>, name: &'static str) -> Result<usize, ConfigError> {
    match required(setting, name)? {
        count @ ..1_000 => Err(invalid(name, count, "1000 or more")),
        count => Ok(count),
    }
}

fn verification(settings: &Settings) -> Result<VerificationConfig, ConfigError> {
    Ok(VerificationConfig {
        period_ms: millis(settings.verification_period_ms, "verification_period_ms")?,
        bytes_per_second: rate(
            settings.verification_bytes_per_second,
            "verification_bytes_per_second",
        )?,
        ..VerificationConfig::default()
    })
}

fn logging(settings: &Settings) -> Result<Log, ConfigError> {
    let formats = [("text", Format::Text), ("json", Format::Json)];
    Ok(Log {
        level: choice(&settings.log_level, "log_level", &LEVELS)?,
        format: choice(&settings.log_format, "log_format", &formats)?,
    })
}

fn address(key: &'static str, text: &str) -> Result<SocketAddr, ConfigError> {
    text.parse().map_err(|_| invalid(key, text, "an IP address and a port like 127.0.0.1:7001"))
}

fn invalid(key: &'static str, value: impl Display, expected: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { key, value: value.to_string(), expected: expected.into() }
}

/// The seeds, unless the member list makes this node a founder.
fn seeds(settings: &Settings, me: NodeId) -> &[Address] {
    let is_listed = settings.members.iter().flatten().any(|member| member.id() == me);
    settings.seeds.as_deref().filter(|_| !is_listed).unwrap_or_default()
}

/// The members, sorted by id. A node that is alone, or joins through seeds, adds itself.
fn members(settings: &Settings, me: NodeId) -> Result<Vec<Member>, ConfigError> {
    let mut members = settings.members.clone().unwrap_or_default();
    if members.is_empty() || !seeds(settings, me).is_empty() {
        members.push(unlisted(settings, me)?);
    }
    members.compact_sort_by_key(|member| member.id);
    if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
        return Err(ConfigError::Members(format!("two members have the id {}", pair[0].id)));
    }
    let mut by_address = VecMap::new();
    for member in &members {
        let address = member.peers.to_string();
        if let Some(other) = by_address.insert(address, member.id) {
            let Member { id, peers, .. } = member;
            let text = format!("the members {other} and {id} both have the peer address {peers}");
            return Err(ConfigError::Members(text));
        }
    }
    if let Some(last) = members.last().filter(|member| member.id() > NodeId::MAX) {
        return Err(ConfigError::Members(format!("the id {} is above {}", last.id, NodeId::MAX.0)));
    }
    if members.len() > NODES_COUNT_MAX {
        return Err(ConfigError::Members(format!("more than {NODES_COUNT_MAX} members")));
    }
    let Some(own) = members.iter().find(|member| member.id() == me) else {
        let id = me.0;
        return Err(ConfigError::Members(format!("`node_id` is {id}, but no member has that id")));
    };
    agree("datacenter", settings.datacenter.as_ref(), &own.datacenter)?;
    agree("rack", settings.rack.as_ref(), &own.rack)?;
    Ok(members)
}

fn unlisted(settings: &Settings, me: NodeId) -> Result<Member, ConfigError> {
    let redis = settings.redis_address.as_deref().unwrap_or("127.0.0.1:7001");
    let peers = settings.peer_address.as_deref().unwrap_or("127.0.0.1:9001");
    let http = settings.http_address.as_deref().unwrap_or("127.0.0.1:8001");
    let advertised = |listen: SocketAddr| match &settings.advertised_host {
        None => Ok(listen.into()),
        Some(host) => match host.parse() {
            Ok(ip) => Ok(SocketAddr::new(ip, listen.port()).into()),
            Err(_) => format!("{host}:{}", listen.port()).parse::<Address>().map_err(|_| {
                invalid("advertised_host", host, "a host name or an IP address, without a port")
            }),
        },
    };
    Ok(Member {
        id: me.0,
        datacenter: settings.datacenter.clone().unwrap_or_else(|| "dc1".into()),
        rack: settings.rack.clone().unwrap_or_else(|| "r1".into()),
        redis: advertised(address("redis_address", redis)?)?,
        peers: advertised(address("peer_address", peers)?)?,
        http: address_or_off("http_address", http)?.map(advertised).transpose()?,
    })
}

fn address_or_off(key: &'static str, text: &str) -> Result<Option<SocketAddr>, ConfigError> {
    if text == "off" { Ok(None) } else { address(key, text).map(Some) }
}

/// Returns the listen addresses, which default to the advertised ones. A default must be an IP
/// address, since a host name does not identify an interface.
fn listen(settings: &Settings, own: &mut Member) -> Result<Listen, ConfigError> {
    let one = |key: &'static str, given: Option<&String>, reached: &Address| match given {
        Some(text) => address(key, text),
        None => reached.socket().ok_or_else(|| ConfigError::Nowhere { key, name: reached.clone() }),
    };
    let http = match (&settings.http_address, &own.http) {
        (Some(text), _) => address_or_off("http_address", text)?,
        (None, None) => None,
        (None, Some(reached)) => Some(one("http_address", None, reached)?),
    };
    // A node advertises an HTTP address only if it serves HTTP.
    own.http = http.map(|http| own.http.take().unwrap_or_else(|| http.into()));
    let optional =
        |key, text: &Option<String>| address_or_off(key, text.as_deref().unwrap_or("off"));
    Ok(Listen {
        redis: one("redis_address", settings.redis_address.as_ref(), &own.redis)?,
        sentinel: optional("sentinel_address", &settings.sentinel_address)?,
        cluster: optional("cluster_address", &settings.cluster_address)?,
        http,
        peers: one("peer_address", settings.peer_address.as_ref(), &own.peers)?,
    })
}

fn agree(key: &str, given: Option<&String>, listed: &str) -> Result<(), ConfigError> {
    match given {
        Some(given) if given != listed => Err(ConfigError::Members(format!(
            "`{key}` is `{given}`, but the member list has `{listed}`: set only one of them"
        ))),
        _ => Ok(()),
    }
}

fn check_numbers(config: &Config) -> Result<(), ConfigError> {
    within(config.exchange_interval_ms, "exchange_interval_ms", 10..=3_600_000)?;
    within(config.gossip_interval_ms, "gossip_interval_ms", 10..=60_000)?;
    within(config.gossip_fanout, "gossip_fanout", 1..=16)?;
    within(config.request_timeout_ms, "request_timeout_ms", 10..=600_000)?;
    at_least(config.clients_count_max, "clients_count_max", 1)?;
    at_least(config.request_size_max, "request_size_max", 1024)?;
    at_least(config.clients_memory.client, "client_memory_max", 4 << 20)?;
    at_least(config.clients_memory.all, "all_clients_memory_max", config.clients_memory.client)?;
    at_least(config.store_memory_max, "store_memory_max", STORE_MEMORY_MIN)?;
    at_least(config.peer_queue_size_max, "peer_queue_size_max", 65_536)
}

/// Refuses two listeners on one port. The system's error would suggest that another process has it.
fn check_ports(listen: Listen) -> Result<(), ConfigError> {
    let all = Vec::from_iter(listen.for_clients().chain([("peer_address", listen.peers)]));
    for (at, (key, address)) in all.iter().enumerate() {
        let port = address.port();
        let earlier = all[..at].iter().find(|(_, other)| other == address && port != 0);
        if let Some((first, _)) = earlier {
            return Err(ConfigError::SharedPort { keys: [first, key], port });
        }
    }
    Ok(())
}

/// The first port that listens beyond loopback without TLS, with the name of its setting.
fn unencrypted_port(config: &Config) -> Option<(&'static str, SocketAddr)> {
    if config.tls.is_none() && !config.listen.peers.ip().is_loopback() {
        return Some(("peer_address", config.listen.peers));
    }
    public_client_port(config).filter(|_| config.clients_tls() == ClientsTls::Off)
}

/// The first client port that listens beyond loopback, with the name of its setting.
fn public_client_port(config: &Config) -> Option<(&'static str, SocketAddr)> {
    config.listen.for_clients().find(|(_, address)| !address.ip().is_loopback())
}
