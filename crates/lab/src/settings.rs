//! The default node configuration for experiments.

use causality::{ContextKey, Incarnation, NodeId};
use node::{Config, CoordinationConfig, GossipConfig, MemberConfig, Origin, VerificationConfig};

const COPIES: u8 = 3;

/// The configuration of one member; its addresses are never used.
pub(crate) fn settings(me: NodeId, members: &[MemberConfig], shards: u16) -> Config {
    let own = members.iter().find(|member| member.id == me).expect("it is one of them");
    let contact = |member: &MemberConfig| {
        let number = member.id.0;
        (member.id, format!("10.0.0.1:{number}"), format!("10.0.0.2:{number}"))
    };
    Config {
        me,
        incarnation: Incarnation(1),
        datacenter: own.datacenter.clone(),
        members: members.to_vec(),
        cluster: 7,
        secret: ContextKey::new([1; 16]),
        shard_count: shards,
        replication: COPIES,
        request_timeout_ms: 1_000,
        exchange_interval_ms: 1_000,
        gossip: GossipConfig {
            contacts: members.iter().map(contact).collect(),
            origin: Origin::Founder,
            ..GossipConfig::default()
        },
        coordination: CoordinationConfig::default(),
        verification: VerificationConfig::default(),
    }
}
