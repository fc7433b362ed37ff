//! A random sequence of the other scenarios.

use std::time::Duration;

use anyhow::Context as _;
use kit::{Cluster, now};
use rustix::process::Signal;

use crate::scenario::{Scenario, Stage, caught};
use crate::scenarios::cuts::{cut, heal};
use crate::scenarios::{clients, crashes, cuts, disks};
use crate::shape::Shape;

/// The duration of each nested scenario.
const SPAN: Duration = Duration::from_secs(4);

/// The replication lag that still counts as caught up, in milliseconds.
const LAG_MS_MAX: u64 = 1_000;

pub(super) const MIXED: Scenario = Scenario {
    name: "mixed",
    what: "a random sequence of these faults",
    shape: Shape::THREE,
    during: mixed,
};

/// Two faults at once.
const CRASH_BEHIND_A_CUT: Scenario = Scenario {
    name: "crash-behind-a-cut",
    what: "a node that is cut off is killed, and comes back while another one is cut off",
    shape: Shape::THREE,
    during: |stage| {
        let (first, [second, third]) = stage.one_and_others();
        cut(stage.cluster, &[first], &[second, third])?;
        stage.wait(0.3);
        stage.cluster.kill(first);
        stage.wait(0.2);
        heal(stage.cluster)?;
        cut(stage.cluster, &[second], &[first, third])?;
        stage.cluster.start_until_answer(first, &[]);
        stage.wait(0.3);
        heal(stage.cluster)
    },
};

const CRASH_BESIDE_A_PAUSE: Scenario = Scenario {
    name: "crash-beside-a-pause",
    what: "one node is killed while another one is paused",
    shape: Shape::THREE,
    during: |stage| {
        let (paused, [killed, _]) = stage.one_and_others();
        stage.cluster.signal(paused, Signal::STOP);
        stage.wait(0.2);
        stage.cluster.kill(killed);
        stage.wait(0.2);
        stage.cluster.signal(paused, Signal::CONT);
        stage.cluster.start_until_answer(killed, &[]);
        stage.wait(0.3);
        Ok(())
    },
};

/// The crash, partition and disk scenarios that fit this topology, plus hostile clients and the
/// double faults.
fn episodes() -> Vec<&'static Scenario> {
    let single = [crashes::ALL, cuts::ALL, disks::ALL].into_iter().flatten();
    let single = single.filter(|one| one.shape == MIXED.shape && one.name != "calm");
    single.chain([&clients::HOSTILE, &CRASH_BEHIND_A_CUT, &CRASH_BESIDE_A_PAUSE]).collect()
}

/// Each fault begins once all nodes have recovered from the last, so no two together destroy every
/// copy.
fn mixed(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let (start, episodes) = (now(), episodes());
    while start.elapsed() < stage.span {
        let episode = episodes[stage.rng.usize(..episodes.len())];
        let done = stage.part(SPAN).play(episode);
        let done = done.and_then(|()| wait_until_caught_up(stage.cluster));
        done.with_context(|| format!("{} after {:?}", episode.name, start.elapsed()))?;
    }
    Ok(())
}

/// Waits until replication lag is at most `LAG_MS_MAX` everywhere, so that the next fault cannot
/// destroy the only copy of an older write.
fn wait_until_caught_up(cluster: &Cluster) -> anyhow::Result<()> {
    caught(|| {
        cluster.wait_for_peers("has delivered its writes", |peer| {
            peer["writes_behind"] == 0
                || peer["behind_ms"].as_u64().is_some_and(|ms| ms <= LAG_MS_MAX)
        });
        Ok(())
    })
}
