//! The list of problems is true. Once all faults are over it is empty. Then the members are stopped
//! one by one: each that is left names exactly those, says that keys are unavailable when reads
//! fail, and has the same list as the others of its datacenter.

use std::collections::{BTreeMap, BTreeSet};

use api::{Call, CallOrder, Consistency, Operation, Outcome};
use cells::Keyspace;
use storage::{Crash, FlushPolicy};

use crate::world::World;

/// The longest that a symptom outlasts its cause, except lost rows, which are listed for an hour.
const QUIET_MS: u64 = 65_000;
/// Enough to notice a death, and to elect another primary.
const NOTICED_MS: u64 = 12_000;
const KEYS_COUNT: usize = 8;

pub(crate) fn check(world: &mut World<'_>) -> Result<(), String> {
    world.run_for(QUIET_MS);
    let (mut members, mut stopped) = (world.members(), BTreeSet::new());
    fastrand::Rng::with_seed(world.event_count).shuffle(&mut members);
    loop {
        let mut lists = BTreeMap::new();
        for at in &members {
            let (id, list) = (world.machines[*at].id.0, check_at(world, *at, &stopped)?);
            let datacenter = world.machines[*at].datacenter;
            let (other, first) = lists.entry(datacenter).or_insert_with(|| (id, list.clone()));
            if *first != list {
                return Err(format!("n{other} lists {first:?}, and n{id} {list:?}"));
            }
        }
        let Some(at) = members.pop() else { return Ok(()) };
        stopped.insert(world.machines[at].id.0);
        world.keep_down(at, Crash::Process);
        world.run_for(NOTICED_MS);
    }
}

/// Returns the kinds and subjects of a node's problems.
fn check_at(
    world: &mut World<'_>,
    at: usize,
    stopped: &BTreeSet<u32>,
) -> Result<Vec<(String, String)>, String> {
    let id = world.machines[at].id.0;
    let process = world.machines[at].awake(world.now).ok_or_else(|| format!("n{id} is down"))?;
    let mut problems = process.host.diagnose().problems;
    // These tell of the past.
    let may_lose_writes = world.data_loss_count > 0
        || world.setup.has_changes()
        || world.setup.flush != FlushPolicy::Always;
    problems.retain(|it| !["rows-lost", "home-needed"].contains(&it.kind.as_str()));
    problems.retain(|it| !(it.kind == "writes-lost" && may_lose_writes));
    let texts: Vec<&str> = problems.iter().map(|problem| problem.what.as_str()).collect();
    let down = problems.iter().filter(|problem| problem.kind.ends_with("-down"));
    let down: BTreeSet<u32> = down.flat_map(|problem| problem.nodes.clone()).collect();
    if down != *stopped || stopped.is_empty() && !problems.is_empty() {
        return Err(format!("the nodes {stopped:?} are down, and n{id} lists {texts:?}"));
    }
    let mut unavailable = problems.iter().filter(|problem| problem.kind == "keys-unavailable");
    let own = unavailable.find(|problem| problem.nodes.contains(&id));
    for key in 0..KEYS_COUNT {
        let outcome = world.look(at, read(key));
        let is_served = !matches!(outcome, None | Some(Outcome::Failed(_)));
        if own.map_or(!is_served, |own| is_served && own.what.starts_with("No key")) {
            return Err(format!("a read at n{id} gets {outcome:?}, and it lists {texts:?}"));
        }
    }
    Ok(problems.into_iter().map(|problem| (problem.kind, problem.subject)).collect())
}

/// A read at the default level of writes: it needs the same owners, and changes nothing.
fn read(key: usize) -> Call {
    let Consistency { write, .. } = Consistency::default();
    Call {
        keyspace: Keyspace(1),
        key: format!("probe {key}").into_bytes(),
        read: write,
        write,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation: Operation::Get,
    }
}
