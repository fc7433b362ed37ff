//! Virtual time, network, disks and clocks around the production host; workloads and checkers.
//!
//! A run is a function of its seed. The seed draws a [`Setup`] (how many nodes, which faults, which
//! commands, how disks flush) and a [`Plan`] (what happens when); the plan is then executed on
//! production nodes over the durable store on simulated disks, and checkers verify the replies to
//! clients. A plan that fails can be shrunk, traced, and run again.
//!
//! To add a fault: a variant in `faults.rs`. To add a checker: a file in `check/`, and its call in
//! `check.rs`.

mod actions;
mod aimed;
mod applications;
mod backlog;
mod backups;
mod check;
mod churn;
mod clients;
mod clock;
mod connections;
#[cfg(test)]
mod demonstrations;
mod describe;
mod faults;
mod history;
mod lasting;
mod links;
mod load;
mod machine;
mod measures;
mod mutation;
mod network;
mod operator;
mod page;
mod plan;
mod plot;
mod process;
mod profile;
mod resources;
mod run;
mod sessions;
mod setup;
mod shrink;
mod survey;
#[cfg(test)]
mod tests;
mod trace;
#[cfg(test)]
mod waiting;
mod workload;
mod world;

pub use actions::Mix;
pub use load::Loaded;
pub use measures::{Measures, Moment, Path, Sent, percentile};
#[cfg(test)]
pub use mutation::Mutation;
pub use operator::Change;
pub use page::{Page, page};
pub use plan::{Outage, Plan};
pub use plot::{Line, Plot, Scale};
pub use profile::{Feature, Profile};
pub use resources::{MemoryLimit, Resources};
pub use run::{Report, Violation, measure, measure_with_progress, replay, run_plan};
pub use setup::{Delay, Noise, Setup};
pub use shrink::shrink;
pub use trace::{Progress, Stage};
pub use workload::Workload;
