//! Configuration: layers, misspelt keys, contradictions.

use super::*;

fn config(text: &str) -> Result<Config, ConfigError> {
    Settings::from_toml(text)?.into_config()
}

#[track_caller]
fn check_error(text: &str, expected: &str) {
    let error = config(text).expect_err("this configuration is wrong").to_string();
    assert!(error.contains(expected), "{error:?} does not say {expected:?}");
}

const THREE: &str = r#"
node_id = 2
members = [
    { id = 3, datacenter = "b", rack = "r1", redis = "127.0.0.1:7003", peers = "127.0.0.1:9003" },
    { id = 1, datacenter = "a", rack = "r1", redis = "127.0.0.1:7001", peers = "127.0.0.1:9001" },
    { id = 2, datacenter = "a", rack = "r2", redis = "127.0.0.1:7002", peers = "127.0.0.1:9002" },
]
"#;

#[test]
fn a_node_id_is_all_that_is_needed() {
    let config = config("node_id = 7").unwrap();
    assert_eq!(config.me, NodeId(7));
    assert_eq!(config.members.len(), 1);
    assert_eq!(config.listen.redis.to_string(), "127.0.0.1:7001");
    assert_eq!(config.flush, Flush::Always);
}

/// The simulator and the tests take their defaults from `host`, `node` and `storage`.
#[test]
fn the_default_settings_are_those_that_are_simulated() {
    let config = config("node_id = 7").unwrap();
    let served = config.of_node(Incarnation(1), Origin::Founder);
    let mut expected = node::Config::new(&served.members[0], config.secrets.key());
    (expected.cluster, expected.gossip.contacts) = (served.cluster, served.gossip.contacts.clone());
    let (served, expected) =
        (config.of_host(served), host::Config::new(expected, config.members.clone()));
    assert_eq!(format!("{served:#?}"), format!("{expected:#?}"));

    let (served, usual) = (config.of_store(0), Options::default());
    let expected = Options { cluster: served.cluster, memory_bytes: store_memory(1), ..usual };
    assert_eq!(format!("{served:#?}"), format!("{expected:#?}"));
}

#[test]
fn the_default_file_names_every_key_once() {
    let (keys, _fields_of_a_member) = DEFAULT_TOML.split_once("# id = 1").unwrap();
    for key in Settings::KEYS {
        let is_key = |line: &&str| {
            let line = line.trim_start_matches("# ");
            line.starts_with(&format!("{key} = ")) || line == format!("[[{key}]]")
        };
        assert_eq!(keys.lines().filter(is_key).count(), 1, "{key}");
    }
}

#[test]
fn the_default_file_is_valid_when_uncommented() {
    let uncommented: Vec<&str> = DEFAULT_TOML
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            // Files of secrets are there when a node starts, not here.
            Some(rest) if rest.contains("_file = ") => line,
            Some(rest) if rest.contains(" = ") || rest.starts_with("[[") => rest,
            _ => line,
        })
        .collect();
    let filled = config(&uncommented.join("\n")).unwrap();
    assert_eq!(filled.simulated_cuts, Some("cuts".into()));
    assert_eq!(filled.tls.as_ref().unwrap().ca.to_str(), Some("certs/ca.pem"));
    assert_eq!(filled.stated, Setting::ALL);
    assert_eq!(filled.store_memory_max, 4 << 30);
    let (stated, store_memory_max) = (Vec::new(), store_memory(1));
    assert_eq!(filled.io_threads, Some(2));
    let unset = Config { simulated_cuts: None, tls: None, io_threads: None, ..filled };
    let plain = Config { stated, store_memory_max, ..unset };
    assert_eq!(plain, config("node_id = 1").unwrap());
}

#[test]
fn members_are_sorted_and_locate_this_node() {
    let config = config(THREE).unwrap();
    assert_eq!(config.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(config.own().rack, "r2");
    assert_eq!(config.listen.peers.to_string(), "127.0.0.1:9002");
}

#[test]
fn seeds_are_for_nodes_that_are_not_listed() {
    let lines = r#"
seeds = ["db1:7001"]
advertised_host = "db4"
redis_address = "127.0.0.1:7"
peer_address = "127.0.0.1:9"
http_address = "127.0.0.1:8"
"#;
    let founder = config(&format!("{lines}{THREE}")).unwrap();
    assert_eq!((founder.seeds.len(), founder.own().redis.host()), (0, "127.0.0.1"));
    let text = format!("{lines}{}", THREE.replace("node_id = 2", "node_id = 4"));
    let joiner = config(&text).unwrap();
    assert_eq!((joiner.seeds.len(), joiner.members.len()), (1, 4));
    assert_eq!(
        [&joiner.own().redis, &joiner.own().peers].map(Address::to_string),
        ["db4:7", "db4:9"]
    );
    assert_eq!(config(&text.replace("db4", "::1")).unwrap().own().redis.to_string(), "[::1]:7");
    let error = config(&text.replace("db4", "db4:7")).unwrap_err().to_string();
    assert!(error.contains("advertised_host") && error.contains("without a port"), "{error}");
}

#[test]
fn later_layers_win() {
    let file = Settings::from_toml("node_id = 1\nreplication = 5\nrack = \"x\"").unwrap();
    let flags = Settings { replication: Some(2), ..Settings::default() };
    let config = flags.over(file).into_config().unwrap();
    assert_eq!(config.replication, 2);
    assert_eq!(config.own().rack, "x");
}

#[test]
fn clusters_are_distinguished_by_name() {
    let named = |name: &str| config(&format!("node_id = 1\ncluster_id = \"{name}\"")).unwrap();
    assert_eq!(named("a").cluster, named("a").cluster);
    assert_ne!(named("a").cluster, named("b").cluster);
}

#[test]
fn misspelt_keys_get_a_suggestion_and_a_line() {
    check_error("node_id = 1\n\nreplicatoin = 3", "line 3: unknown key `replicatoin`");
    check_error("replicatoin = 3", "did you mean `replication`?");
    check_error("node-id = 3", "did you mean `node_id`?");
    check_error("colour = 3", "`starling config default` prints all keys");
    let member = THREE.replace("rack = \"r2\"", "rakc = \"r2\"");
    check_error(&member, "did you mean `rack`?");
}

#[test]
fn invalid_values_are_rejected() {
    check_error("", "`node_id` is missing");
    check_error("node_id = \"one\"", "line 1: `node_id`: invalid type");
    check_error("node_id = ", "line 1: ");
    check_error("node_id = 1\nflush = \"often\"", "`flush` is `often`, but must be");
    check_error("node_id = 1\nlog_level = \"all\"", "`log_level` is `all`");
    check_error("node_id = 1\nshard_count = 48", "a power of two");
    check_error("node_id = 1\nshard_count = 32768", "a power of two");
    check_error("node_id = 1\nreplication = 0", "from 1 to 15");
    check_error("node_id = 1\ngossip_interval_ms = 0", "`gossip_interval_ms` is `0`");
    check_error("node_id = 1\ngossip_fanout = 0", "`gossip_fanout` is `0`");
    check_error("node_id = 1\nquorum = 'loose'", "`quorum` is `loose`");
    check_error("node_id = 1\nprimaries = 'off'", "`STARLING KEYSPACE db0 ORDER near`");
    check_error("node_id = 1\nread_repair = 'some'", "`read_repair` is `some`");
    check_error("node_id = 1\nread_repair_per_mille = 1001", "from 0 to 1000");
    check_error("node_id = 1\nhint_bytes_per_second = 0", "`hint_bytes_per_second` is `0`");
    check_error("node_id = 1\nexchange_interval_ms = 0", "`exchange_interval_ms` is `0`");
    check_error("node_id = 1\nrequest_timeout_ms = 1", "`request_timeout_ms` is `1`");
    check_error("node_id = 1\nrequest_size_max = 1", "at least 1024");
    check_error("node_id = 1\npeer_queue_size_max = 1", "at least 65536");
    check_error("node_id = 1\nstore_memory_max = 1", "at least 16777216");
    for odd in ["maxmemory", "maxmemory much", "nothing 1"] {
        let text = format!("node_id = 1\nredis_parameters = [\"{odd}\"]");
        check_error(&text, "Redis parameters");
    }
    check_error("node_id = 1\nredis_address = \"here\"", "an IP address and a port");
    check_error("node_id = 1\nhttp_address = \"on\"", "`http_address` is `on`");
}

#[test]
fn inconsistent_members_are_rejected() {
    check_error(&THREE.replace("node_id = 2", "node_id = 9"), "no member has that id");
    check_error(&THREE.replace("id = 3,", "id = 1,"), "two members have the id 1");
    check_error(&format!("rack = \"r9\"{THREE}"), "`rack` is `r9`, but the member list has `r2`");
}

#[test]
fn plaintext_is_loopback_only_by_default() {
    let exposed = "node_id = 1\npeer_address = \"0.0.0.0:9001\"\n";
    check_error(exposed, "not a loopback address");
    check_error(exposed, "insecure = true");
    let config = config(&format!("{exposed}insecure = true")).unwrap();
    assert_eq!(config.listen.peers.to_string(), "0.0.0.0:9001");
    check_error(
        "node_id = 1\nredis_address = \"192.168.1.1:1\"",
        "`redis_address` is 192.168.1.1:1",
    );
}

#[test]
fn tls_allows_non_loopback_addresses() {
    let files = "tls_ca = \"a\"\ntls_certificate = \"c\"\ntls_key = \"k\"\n";
    let exposed = format!("node_id = 1\nauth = \"off\"\nredis_address = \"0.0.0.0:7001\"\n{files}");
    assert_eq!(config(&exposed).unwrap().clients_tls(), ClientsTls::On);
    let plain = format!("{exposed}tls_clients = \"off\"");
    check_error(&plain, "`redis_address` is 0.0.0.0:7001");
    check_error(
        &format!("{exposed}tls_clients = \"maybe\""),
        "\"off\", \"on\", \"certificate\" or",
    );
    check_error("node_id = 1\ntls_ca = \"a\"", "`tls_ca` is set but `tls_certificate` is not");
    check_error(&format!("{files}{THREE}"), "needs a `cluster_secret`");
    let secret = format!("cluster_secret = \"s\"\n{files}{THREE}");
    assert!(explain(&config(&secret).unwrap()).contains("TLS between nodes"));
}

#[test]
fn non_loopback_clients_must_authenticate() {
    let exposed = "node_id = 1\nhttp_address = \"0.0.0.0:8001\"\ninsecure = true\n";
    check_error(exposed, "`http_address` is 0.0.0.0:8001");
    check_error(exposed, "set `password_file`");
    assert!(config(&format!("{exposed}auth = \"off\"")).unwrap().password.is_none());
    check_error("node_id = 1\nauth = \"maybe\"", "\"on\" or \"off\"");
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("password");
    std::fs::write(&path, "correct horse\n").unwrap();
    let config = config(&format!("{exposed}password_file = {path:?}")).unwrap();
    assert_eq!(config.password.as_ref().unwrap().bytes(), b"correct horse");
    assert!(!format!("{config:?}").contains("horse"), "it is redacted");
}

#[test]
fn a_node_that_could_serve_nobody_is_refused() {
    check_error("node_id = 1\nclients_count_max = 0", "`clients_count_max` is `0`");
    let shared = "node_id = 1\nsentinel_address = \"127.0.0.1:7001\"";
    check_error(shared, "`redis_address` and `sentinel_address` both use port 7001");
}

#[test]
fn the_secret_can_come_from_a_file() {
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("secret");
    let text = format!("node_id = 1\ncluster_secret_file = {path:?}\n");
    check_error(&text, "`cluster_secret_file` is");
    check_error(&text, "a file that can be read");
    std::fs::write(&path, "\n").unwrap();
    check_error(&text, "not empty");
    std::fs::write(&path, "known to nodes\n").unwrap();
    assert_eq!(config(&text).unwrap().secrets.used(), "known to nodes");
    std::fs::write(&path, "new\r\n\n old \n").unwrap();
    assert!(config(&text).unwrap().secrets.accepted().eq(["new", "old"]));
    check_error(&format!("{text}cluster_secret = \"x\""), "both set");
}

#[test]
fn the_http_address_comes_from_the_member_list_or_its_key() {
    assert_eq!(config("node_id = 1").unwrap().listen.http.unwrap().port(), 8001);
    assert_eq!(config("node_id = 1\nhttp_address = \"off\"").unwrap().listen.http, None);
    assert_eq!(config(THREE).unwrap().listen.http, None);
    let key = format!("http_address = \"127.0.0.1:9\"{THREE}");
    assert_eq!(config(&key).unwrap().listen.http.unwrap().port(), 9);
    check_error("node_id = 1\nhttp_address = \"0.0.0.0:1\"", "`http_address` is 0.0.0.0:1");
}

#[test]
fn member_host_names_require_a_listen_address() {
    let named = THREE.replace("127.0.0.1", "db2.example");
    check_error(
        &named,
        "address as db2.example:7002: set `redis_address` to the address to listen on",
    );
    let listening = "redis_address = \"127.0.0.1:1\"\npeer_address = \"127.0.0.1:2\"\n";
    let config = config(&format!("{listening}{named}")).unwrap();
    assert_eq!(config.listen.redis.port(), 1);
    assert_eq!(config.own().redis.to_string(), "db2.example:7002", "peers still use that address");
}

#[test]
fn the_merged_configuration_is_shown_without_secrets() {
    let said = Settings::from_toml(&format!("cluster_secret = \"hidden\"\n{THREE}")).unwrap();
    let text = said.over(Settings::defaults()).show();
    assert!(text.contains("node_id = 2\n") && text.contains("gossip_fanout = 3\n"), "{text}");
    assert!(text.contains("cluster_secret is set") && !text.contains("hidden"), "{text}");
    let read = Settings::from_toml(&text).unwrap();
    assert_eq!(read.members.as_ref().map(Vec::len), Some(3));
    assert_eq!(read.show(), text.replace("# cluster_secret is set, and not shown\n", ""));
}

#[test]
fn members_are_read_from_a_flag() {
    let member: Member = "4, dc2,r1,127.0.0.1:1,[::1]:2".parse().unwrap();
    assert_eq!((member.id, member.datacenter.as_str(), member.rack.as_str()), (4, "dc2", "r1"));
    assert_eq!(member.peers.to_string(), "[::1]:2");
    assert_eq!(member.http, None);
    let member: Member = "4,dc2,r1,127.0.0.1:1,[::1]:2,[::1]:3".parse().unwrap();
    assert_eq!(member.http.unwrap().to_string(), "[::1]:3");
    for wrong in ["", "1,a,b,127.0.0.1:1", "x,a,b,127.0.0.1:1,127.0.0.1:2", "1,a,b,c,d"] {
        assert!(wrong.parse::<Member>().is_err(), "{wrong}");
    }
}

#[test]
fn a_configuration_is_explained_with_its_warnings() {
    let text = explain(&config(THREE).unwrap());
    for part in [
        "node 2 is in datacenter a, rack r2",
        "datacenter a has 2 node(s): 2 copies",
        "LOCAL_QUORUM is 2 and survives the loss of 0",
        "warning: replication is 3, but b has only 1 node(s)",
        "`cluster_secret` is empty",
    ] {
        assert!(text.contains(part), "{part:?} is missing in\n{text}");
    }
    assert!(!explain(&config("node_id = 1\nreplication = 1").unwrap()).contains("warning"));
    let sloppy = config("node_id = 1\nreplication = 1\nquorum = \"sloppy\"").unwrap();
    assert!(explain(&sloppy).contains("no initial member can stand in"));
}

#[test]
fn lists_are_shown_as_they_are_read() {
    let lists = "http_origins = ['https://a.example']\nredis_parameters = ['maxmemory 1gb']";
    for text in [lists, "http_origins = []"] {
        let settings = Settings::from_toml(&format!("{text}\n{THREE}")).unwrap();
        assert_eq!(Settings::from_toml(&settings.show()).unwrap(), settings);
    }
}

#[test]
fn passwords_among_redis_parameters_are_not_shown() {
    let text = "redis_parameters = ['maxmemory 1gb', 'RequirePass hidden']";
    let shown = Settings::from_toml(text).unwrap().show();
    assert_eq!(shown, "# redis_parameters is set, and not shown\n");
}

#[test]
fn common_mistakes_are_explained() {
    check_error(&THREE.replace("9003", "9001"), "members 1 and 3 both have the peer address");
    check_error("maxmemory = 5", "`redis_parameters = [\"maxmemory VALUE\"]`");
    check_error("maxmemory_policy = 5", "\"maxmemory-policy VALUE\"");
}

#[test]
fn a_secret_of_the_wrong_type_is_not_echoed() {
    for line in ["cluster_secret = 123456", "redis_parameters = \"requirepass 123456\""] {
        let error = config(line).unwrap_err().to_string();
        assert!(error.contains("expected a") && !error.contains("123456"), "{error}");
    }
}
