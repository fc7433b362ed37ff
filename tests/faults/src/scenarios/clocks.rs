//! Wall-clock skew and jumps.

use std::time::Duration;

use anyhow::ensure;

use crate::client::Client;
use crate::clock::{self, seconds, until};
use crate::cluster::Shape;
use crate::scenario::{Scenario, Stage};
use crate::world::World;

/// The clock skew, in seconds.
const SKEW_SECONDS: i64 = 600;

const SHAPE: Shape = Shape { world: World::Clocks, ..Shape::THREE };

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "clock-ahead",
        what: "one node's clock jumps ten minutes ahead, and back",
        shape: SHAPE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.cluster.clocks().shift(node, SKEW_SECONDS)?;
            stage.wait(0.3);
            stage.cluster.clocks().shift(node, 0)?;
            stage.wait(0.5);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "clock-behind",
        what: "one node restarts with its clock ten minutes behind",
        shape: SHAPE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.cluster.kill(node)?;
            stage.cluster.clocks().shift(node, -SKEW_SECONDS)?;
            stage.cluster.start_one(node)?;
            stage.wait(0.4);
            stage.cluster.clocks().shift(node, 0)?;
            stage.wait(0.4);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "clock-ends",
        what: "locks and expiring hashes, with one clock five seconds and then an hour ahead",
        shape: SHAPE,
        during: |stage| {
            let node = stage.any_node();
            let ended = check_expiries(stage, node);
            stage.cluster.clocks().shift(node, 0)?;
            ended?;
            stage.cluster.wait_for_links()
        },
    },
];

/// How long a clock shift takes to apply; libfaketime rereads the offset once a second.
const SHIFT_DELAY: Duration = Duration::from_millis(1_500);

fn check_expiries(stage: &Stage<'_>, node: usize) -> anyhow::Result<()> {
    let addresses = stage.cluster.addresses();
    let client = |node: usize| Client::connect(addresses[node % addresses.len()], seconds(3));
    let (mut wrong, mut right) = (client(node)?, client(node + 1)?);
    right.call(&["HSET", "session", "user", "ann"])?;
    right.call(&["EXPIRE", "session", "600"])?;

    stage.cluster.clocks().shift(node, 5)?;
    clock::sleep(SHIFT_DELAY);
    let is_taken = |client: &mut Client| {
        client
            .call(&["SET", "lock", "held", "NX", "PX", "4000"])
            .is_ok_and(|one| one.as_bytes() == Some(b"OK"))
    };
    let taken = clock::now();
    ensure!(is_taken(&mut right), "the lock cannot be acquired");
    until("the lock expires", seconds(8), || is_taken(&mut wrong).then_some(()))?;
    let held_ms = taken.elapsed().as_millis();
    ensure!(
        (3_400..4_900).contains(&held_ms),
        "a lock of 4 s had another holder after {held_ms} ms"
    );

    stage.cluster.clocks().shift(node, 3_600)?;
    clock::sleep(2 * SHIFT_DELAY);
    for node in 0..addresses.len() {
        let held = client(node)?.call(&["HGET", "session", "user"])?;
        ensure!(held.as_bytes() == Some(b"ann"), "node {node} has lost a session: {held:?}");
    }
    Ok(())
}
