//! The laboratory: experiments with the production code at scale, in virtual time.
//!
//! Each experiment is a file that measures and fills a [`Section`] with what it found: tables and
//! plots, and whether each target was met. `cargo run --release -p lab -- all` runs them all and
//! writes the figures into `docs/scale.md`, between marks that name the experiment; the prose
//! around them is written by hand.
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

/// How large an experiment is run.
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
    /// What it is called on the command line, on the page, and in the names of its plots.
    pub name: &'static str,
    /// What it asks.
    pub question: &'static str,
    run: fn(Size, &mut Section),
}

/// Every experiment, in the order of the page.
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
        question: "What does an idle node of a large cluster cost?",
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
    /// The experiment of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        EXPERIMENTS.iter().find(|one| one.name == name)
    }

    /// Runs it.
    #[must_use]
    pub fn run(&self, size: Size) -> Section {
        let mut section = Section::default();
        (self.run)(size, &mut section);
        section
    }
}
