//! The startup time and the memory of one node in a large cluster.

use causality::{ContextKey, Millis, NodeId};
use node::{Clocks, Config, GossipConfig, MemberConfig, Node};
use storage::MemoryStore;

use crate::Size;
use crate::machine::{MEMORY, cpu_time};
use crate::section::{Row, Section, bytes, number, whole};

const START: Millis = Millis(1_700_000_000_000);
const DATACENTERS: u32 = 3;
const RACKS: u32 = 4;

pub(crate) fn run(size: Size, section: &mut Section) {
    let cases: &[(u32, u16)] = match size {
        Size::Full => &[(9, 1_024), (99, 4_096), (300, 16_384), (999, 16_384)],
        Size::Small => &[(9, 64), (30, 256)],
    };
    let rows: Vec<Row> = cases.iter().map(|&(nodes, shards)| row(nodes, shards)).collect();
    section.paragraph(&format!(
        "One node starts on an empty store, then restarts: {DATACENTERS} datacenters, three \
         copies in each. Times are CPU time on the machine that generated this page."
    ));
    section.table(&rows);
}

fn row(nodes: u32, shards: u16) -> Row {
    let config = config(nodes, shards);
    let for_node = config.clone();
    let before = MEMORY.current_usage();
    let (mut node, start_ms) = timed(|| open(for_node, MemoryStore::new(), START));
    let memory = MEMORY.current_usage().saturating_sub(before);
    let owned = node.shard_summaries().len();

    node.save_states().expect("the store is in memory");
    let store = std::mem::take(node.store_mut());
    drop(node);
    let (_node, restart_ms) = timed(|| open(config, store, START.plus(1_000)));
    let ms = |value: f64| format!("{} ms", number(value));
    vec![
        ("nodes", whole(u64::from(nodes))),
        ("shards", whole(u64::from(shards))),
        ("owned", whole(owned as u64)),
        ("first start", ms(start_ms)),
        ("restart", ms(restart_ms)),
        ("memory", bytes(memory as f64)),
    ]
}

fn open(config: Config, store: MemoryStore, now: Millis) -> Node<MemoryStore> {
    Node::open(config, store, Clocks::at(now)).expect("the settings are valid")
}

fn timed<T>(run: impl FnOnce() -> T) -> (T, f64) {
    let before = cpu_time();
    let result = run();
    (result, (cpu_time() - before).as_secs_f64() * 1_000.0)
}

/// The configuration of the first member; its addresses are never used.
fn config(nodes: u32, shards: u16) -> Config {
    let member = |id: u32| MemberConfig {
        id: NodeId(id),
        datacenter: format!("dc{}", id % DATACENTERS),
        rack: format!("r{}", id / DATACENTERS % RACKS),
    };
    let contact = |id: u32| (NodeId(id), format!("10.0.0.1:{id}"), format!("10.0.0.2:{id}"));
    Config {
        members: (1..=nodes).map(member).collect(),
        shard_count: shards,
        gossip: GossipConfig {
            contacts: (1..=nodes).map(contact).collect(),
            ..GossipConfig::default()
        },
        ..Config::new(&member(1), ContextKey::new([1; 16]))
    }
}
