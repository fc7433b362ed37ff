//! A configuration in sentences, for `starling config check`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use placement::{ClusterSettings, PrimaryMode, QuorumMode};

use super::{Config, Flush};
use crate::tls::ClientsTls;

/// Describes what a node with this configuration will do.
#[must_use]
pub fn explain(config: &Config) -> String {
    let mut text = String::new();
    let own = config.own();
    let mut say = |line: String| {
        writeln!(text, "{line}").expect("writing to memory cannot fail");
    };
    say(format!("node {} is in datacenter {}, rack {}", own.id, own.datacenter, own.rack));
    say(format!("clients connect to {}, peers to {}", own.redis, own.peers));
    say(encryption(config).into());
    say(match config.password {
        Some(_) => "clients must authenticate: the user `default` has a password".into(),
        None => "clients need not authenticate, unless ACL SETUSER default sets a password".into(),
    });
    say(format!("data is kept in {}, {}", config.data.display(), durability(config.flush)));
    if !config.seeds.is_empty() {
        let seeds: Vec<String> = config.seeds.iter().map(ToString::to_string).collect();
        say(format!("it never creates a cluster, and joins through {}", seeds.join(" or ")));
        return text;
    }
    let mut datacenters: BTreeMap<&str, usize> = BTreeMap::new();
    for member in &config.members {
        *datacenters.entry(&member.datacenter).or_default() += 1;
    }
    let founding = config.founding();
    say(format!("a cluster created with this configuration is {}", sharding(founding)));
    for (name, &count) in &datacenters {
        let copies = count.min(usize::from(founding.copies()));
        let quorum = copies / 2 + 1;
        say(format!(
            "datacenter {name} has {count} node(s): {copies} copies of every key there; \
             LOCAL_QUORUM is {quorum} and survives the loss of {}",
            copies - quorum
        ));
        if count < usize::from(config.replication) {
            let wanted = config.replication;
            say(format!("warning: replication is {wanted}, but {name} has only {count} node(s)"));
        }
    }
    idle_sloppy_quorums(config).into_iter().for_each(|text| say(format!("warning: {text}")));
    if config.secrets.is_empty() && config.members.len() > 1 {
        say("warning: `cluster_secret` is empty: any local process can connect as a peer".into());
    }
    text
}

/// A warning if sloppy quorums are asked for, and each founder owns every shard.
pub fn idle_sloppy_quorums(config: &Config) -> Option<&'static str> {
    let founding = config.founding();
    let beside = |name: &str| config.members.iter().filter(|it| it.datacenter == name).count();
    let has_spare =
        config.members.iter().any(|it| beside(&it.datacenter) > founding.copies().into());
    (founding.quorum == QuorumMode::Sloppy && config.seeds.is_empty() && !has_spare).then_some(
        "`quorum` is \"sloppy\", but no initial member can stand in for another: each owns every \
         shard. To write with fewer nodes, lower the consistency level: `starling keyspace db0 \
         --write one`",
    )
}

/// Says whether a cluster is sharded, and what that means for applications.
pub const fn sharding(settings: ClusterSettings) -> &'static str {
    match settings.primaries {
        PrimaryMode::One => {
            "not sharded: every node has every key, and any keys can be used together"
        }
        PrimaryMode::Spread => {
            "sharded: transactions, scripts and atomic commands on keys of several shards \
             get CROSSSLOT"
        }
    }
}

fn encryption(config: &Config) -> &'static str {
    match (&config.tls, config.clients_tls()) {
        (None, _) => "nothing is encrypted",
        (Some(_), ClientsTls::Off) => "TLS between nodes; clients use plaintext",
        (Some(_), ClientsTls::On) => "TLS between nodes and for clients",
        (Some(_), ClientsTls::Certificate | ClientsTls::User) => {
            "TLS between nodes and for clients, which must present a certificate"
        }
    }
}

fn durability(flush: Flush) -> &'static str {
    match flush {
        Flush::Always => "durable before a write is acknowledged",
        Flush::Periodic => "durable within a second; a power cut may lose that second",
        Flush::Never => "flushed by the operating system; a power cut may lose many writes",
    }
}
