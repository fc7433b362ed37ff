//! The startup time, memory and idle cost of one node in a large cluster.

use causality::{Instant, Millis, NodeId};
use node::{Clocks, Config, Event, MemberConfig, Node, Outbox};
use storage::MemoryStore;

use crate::Size;
use crate::machine::{Stopwatch, cpu_time, memory_in_use};
use crate::section::{Section, bytes, number, whole};
use crate::settings::settings;

const START: Millis = Millis(1_700_000_000_000);
const DATACENTERS: u32 = 3;
const RACKS: u32 = 4;

/// One node's resource use.
struct Taken {
    shards_here: usize,
    start_ms: f64,
    again_ms: f64,
    memory: u64,
    /// Nine seconds with a link to every peer and nothing to do: processor time per second.
    idle_ms: f64,
    idle_messages: u64,
}

pub(crate) fn run(size: Size) -> Section {
    let cases: &[(u32, u16)] = match size {
        Size::Full => &[(9, 1_024), (99, 4_096), (300, 16_384), (999, 16_384)],
        Size::Small => &[(9, 64), (30, 256)],
    };
    let mut section = Section::new();
    let rows: Vec<Vec<String>> = cases.iter().map(|&(nodes, shards)| row(nodes, shards)).collect();
    section.paragraph(format!(
        "One node starts on an empty store, then restarts: {DATACENTERS} datacenters, three \
         copies in each. Idle is one second with a link to every peer and no requests; peers are \
         silent, so the node also declares them all down. Times are CPU time on the machine that \
         generated this page."
    ));
    let titles = [
        "nodes",
        "shards",
        "owned",
        "first start",
        "restart",
        "memory",
        "idle, per second",
        "messages",
    ];
    section.table(&titles, &rows);
    section
}

fn row(nodes: u32, shards: u16) -> Vec<String> {
    let taken = take(nodes, shards);
    let ms = |value: f64| format!("{} ms", number(value));
    vec![
        whole(u64::from(nodes)),
        whole(u64::from(shards)),
        whole(taken.shards_here as u64),
        ms(taken.start_ms),
        ms(taken.again_ms),
        bytes(taken.memory as f64),
        ms(taken.idle_ms),
        whole(taken.idle_messages),
    ]
}

fn take(nodes: u32, shards: u16) -> Taken {
    let config = config(nodes, shards);
    let for_node = config.clone();
    let before = memory_in_use();
    let (mut node, start_ms) = timed(|| open(for_node, MemoryStore::new(), START));
    let memory = memory_in_use() - before;
    let shards_here = node.shard_summaries().len();

    let mut out = Outbox::default();
    let mut now = Instant(START.0);
    for peer in 2..=nodes {
        node.handle(now, Event::LinkUp(NodeId(peer)), &mut out);
    }
    out.sends.clear();
    const SECONDS: u64 = 9;
    let end = now.plus(SECONDS * 1_000);
    let (messages, idle_ms) = timed(|| {
        let mut messages = 0_u64;
        while now < end {
            now = node.next_deadline().map_or(end, |at| at.max(now.plus(1)).min(end));
            node.handle(now, Event::Woken, &mut out);
            messages += out.sends.len() as u64;
            out.sends.clear();
        }
        messages
    });
    node.save_states().expect("the store is in memory");
    let store = std::mem::take(node.store_mut());
    drop(node);
    let (_node, again_ms) = timed(|| open(config, store, Millis(end.0)));
    Taken {
        shards_here,
        start_ms,
        again_ms,
        memory,
        idle_ms: idle_ms / SECONDS as f64,
        idle_messages: messages / SECONDS,
    }
}

fn open(config: Config, store: MemoryStore, now: Millis) -> Node<MemoryStore> {
    Node::open(config, store, Clocks::at(now)).expect("the settings are valid")
}

fn timed<T>(run: impl FnOnce() -> T) -> (T, f64) {
    let watch = Stopwatch::start();
    let before = cpu_time(watch);
    let result = run();
    (result, (cpu_time(watch) - before).as_secs_f64() * 1_000.0)
}

fn config(nodes: u32, shards: u16) -> Config {
    let member = |id: u32| MemberConfig {
        id: NodeId(id),
        datacenter: format!("dc{}", id % DATACENTERS),
        rack: format!("r{}", id / DATACENTERS % RACKS),
    };
    settings(NodeId(1), &(1..=nodes).map(member).collect::<Vec<_>>(), shards)
}
