//! Wall-clock skew and jumps.

use std::time::Duration;

use anyhow::ensure;
use histories::{History, OpenCalls, Slots};
use kit::{Client, TIMEOUT, now, record, seconds, sleep, until};

use crate::scenario::{Scenario, Stage, others};
use crate::shape::Shape;
use crate::world::World;
use crate::world::clocks::shift;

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
            shift(stage.cluster, node, SKEW_SECONDS)?;
            stage.wait(0.3);
            shift(stage.cluster, node, 0)?;
            stage.wait(0.5);
            Ok(())
        },
    },
    Scenario {
        name: "clock-behind",
        what: "one node restarts with its clock ten minutes behind",
        shape: SHAPE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.cluster.kill(node);
            shift(stage.cluster, node, -SKEW_SECONDS)?;
            stage.cluster.start_until_answer(node, &[]);
            stage.wait(0.4);
            shift(stage.cluster, node, 0)?;
            stage.wait(0.4);
            Ok(())
        },
    },
    Scenario {
        name: "clock-ends",
        what: "locks and expiring hashes, with one clock five seconds and then an hour ahead",
        shape: SHAPE,
        during: |stage| {
            let node = stage.any_node();
            check_expiries(stage, node)?;
            shift(stage.cluster, node, 0)
        },
    },
    Scenario {
        name: "clock-linearizable",
        what: "a linearizable keyspace on three datacenters, each in turn an hour off and killed",
        shape: Shape { datacenters: 3, ..SHAPE },
        during: check_order,
    },
];

fn check_order(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let chosen = ["STARLING", "KEYSPACE", "db1", "LINEARIZABLE", "all"];
    let is_chosen = || stage.cluster.client(1).call(&chosen).is_ok_and(|reply| !reply.is_error());
    until("db1 is linearizable", TIMEOUT, || is_chosen().then_some(()));
    let mut shifted = Ok(());
    let (calls, _) = record(&stage.cluster.addresses(), (1, Slots::One), || {
        shifted =
            [(1, 3_600), (2, -3_600), (3, 3_600)].into_iter().try_for_each(|(node, offset)| {
                shift(stage.cluster, node, offset)?;
                sleep(SHIFT_DELAY);
                stage.cluster.kill(node);
                stage.cluster.start_until_answer(node, &[]);
                sleep(SHIFT_DELAY);
                shift(stage.cluster, node, 0).map(|()| sleep(SHIFT_DELAY))
            });
    });
    let history = History { calls, clock_error: Duration::from_millis(50), ..History::default() };
    let verdict = history.judge(OpenCalls::RunWhole);
    ensure!(verdict.failure().is_none() && verdict.excused_count == 0, "{verdict:?}");
    ensure!(verdict.ordered_count > 1_500, "too few calls were answered: {verdict:?}");
    shifted
}

/// How long a clock shift takes to apply; libfaketime rereads the offset once a second.
const SHIFT_DELAY: Duration = Duration::from_millis(1_500);

fn check_expiries(stage: &Stage<'_>, node: usize) -> anyhow::Result<()> {
    let client = |node: usize| Client::with_timeout(stage.cluster.redis(node), seconds(3));
    let (mut wrong, mut right) = (client(node)?, client(others(node)[0])?);
    right.call(&["HSET", "session", "user", "ann"])?;
    right.call(&["EXPIRE", "session", "600"])?;

    shift(stage.cluster, node, 5)?;
    sleep(SHIFT_DELAY);
    let is_taken = |client: &mut Client| {
        client
            .call(&["SET", "lock", "held", "NX", "PX", "4000"])
            .is_ok_and(|one| one.as_bytes() == Some(b"OK"))
    };
    let taken = now();
    ensure!(is_taken(&mut right), "the lock cannot be acquired");
    until("the lock expires", seconds(8), || is_taken(&mut wrong).then_some(()));
    let held_ms = taken.elapsed().as_millis();
    ensure!(
        (3_400..4_900).contains(&held_ms),
        "a lock of 4 s had another holder after {held_ms} ms"
    );

    shift(stage.cluster, node, 3_600)?;
    sleep(2 * SHIFT_DELAY);
    for node in 1..=3 {
        let held = client(node)?.call(&["HGET", "session", "user"])?;
        ensure!(held.as_bytes() == Some(b"ann"), "node {node} has lost a session: {held:?}");
    }
    Ok(())
}
