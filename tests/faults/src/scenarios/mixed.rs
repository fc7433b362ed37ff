//! A random sequence of the other scenarios.

use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;

use crate::clock;
use crate::cluster::Shape;
use crate::scenario::{Scenario, Stage};
use crate::scenarios::{clients, crashes, cuts, disks};

/// The duration of each nested scenario.
const SPAN: Duration = Duration::from_secs(4);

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
        stage.cluster.cut(&[first], &[second, third])?;
        stage.wait(0.3);
        stage.cluster.kill(first)?;
        stage.wait(0.2);
        stage.cluster.heal()?;
        stage.cluster.cut(&[second], &[first, third])?;
        stage.cluster.start_one(first)?;
        stage.wait(0.3);
        stage.cluster.heal()?;
        stage.cluster.wait_for_links()
    },
};

const CRASH_BESIDE_A_PAUSE: Scenario = Scenario {
    name: "crash-beside-a-pause",
    what: "one node is killed while another one is paused",
    shape: Shape::THREE,
    during: |stage| {
        let (paused, [killed, _]) = stage.one_and_others();
        stage.cluster.signal(paused, Signal::STOP)?;
        stage.wait(0.2);
        stage.cluster.kill(killed)?;
        stage.wait(0.2);
        stage.cluster.signal(paused, Signal::CONT)?;
        stage.cluster.start_one(killed)?;
        stage.wait(0.3);
        stage.cluster.wait_for_links()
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
    let (start, episodes) = (clock::now(), episodes());
    while start.elapsed() < stage.span {
        let episode = episodes[stage.rng.usize(..episodes.len())];
        let done = (episode.during)(&mut stage.part(SPAN));
        let done = done.and_then(|()| stage.cluster.wait_until_caught_up());
        done.with_context(|| format!("{} after {:?}", episode.name, start.elapsed()))?;
    }
    Ok(())
}
