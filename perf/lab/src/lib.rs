//! Experiments with the production code at scale, in virtual time.
//!
//! Each experiment fills a [`Section`] with tables, plots and whether each target was met. `cargo
//! run --release --bin lab -- all` runs them all and writes the results into `docs/scale.md`,
//! between markers that name the experiment. The rest of that page is written by hand.
//!
//! Each experiment has a fixed seed. Only CPU times and memory vary between runs.

mod cluster;
mod convergence;
mod exchange;
mod gossip;
mod machine;
mod metadata;
mod page;
mod placement;
mod section;

pub use page::replace;
pub use section::{Section, Target};

/// The scale at which an experiment runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// As published: seconds to minutes each.
    Full,
    /// Scaled down for tests.
    Small,
}

/// One experiment.
#[derive(Clone, Copy, Debug)]
pub struct Experiment {
    /// Its name on the command line and in the markers of `docs/scale.md`.
    pub name: &'static str,
    /// The question that it answers.
    pub question: &'static str,
    run: fn(Size, &mut Section),
}

/// Every experiment, in the order of `docs/scale.md`.
pub const EXPERIMENTS: &[Experiment] = &[
    Experiment {
        name: "gossip-spread",
        question: "How many rounds and bytes until a change reaches all nodes?",
        run: gossip::spread::run,
    },
    Experiment {
        name: "gossip-deaths",
        question: "How long until all nodes detect a failure?",
        run: gossip::deaths::run,
    },
    Experiment {
        name: "gossip-suspicions",
        question: "How often are live nodes suspected?",
        run: gossip::suspicions::run,
    },
    Experiment {
        name: "placement",
        question: "How even is the load, and how much data does a membership change move?",
        run: placement::run,
    },
    Experiment {
        name: "exchange",
        question: "What does it cost to repair a replica?",
        run: exchange::run,
    },
    Experiment {
        name: "metadata",
        question: "What does it cost to start a node of a large cluster?",
        run: metadata::run,
    },
    Experiment {
        name: "convergence",
        question: "How long do writes take to converge?",
        run: convergence::run,
    },
    Experiment {
        name: "levels",
        question: "How available, fast and fresh is each level during an outage?",
        run: convergence::levels::run,
    },
];

impl Experiment {
    /// Looks up an experiment by name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        EXPERIMENTS.iter().find(|one| one.name == name)
    }

    /// Runs the experiment and returns its results.
    #[must_use]
    pub fn run(&self, size: Size) -> Section {
        let mut section = Section::default();
        (self.run)(size, &mut section);
        section
    }
}
