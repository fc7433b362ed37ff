//! Seeds that are expected to fail: each demands a guarantee that is not given yet.
//!
//! Once a guarantee is given, its row fails here. Then its [`Goal`] goes, and the checkers demand
//! it of every seed.

use sim::{Goal, Plan, Profile, Setup, run_plan};

/// How many seeds are tried if the known one no longer fails, because the draws have changed.
const SEEDS_MAX: u64 = 50;

/// A failure of the configuration that ships.
struct Expected {
    goal: Goal,
    datacenters: &'static [u32],
    faults: &'static [&'static str],
    /// Parts of the violation's text.
    says: &'static [&'static str],
    seed: u64,
}

impl Expected {
    fn plan(&self, seed: u64, goal: Option<Goal>) -> Plan {
        let drawn = Profile::named("failover").expect("the profile exists").variant(seed).shipped();
        let (datacenters, faults) = (self.datacenters.into(), self.faults.into());
        Plan::draw(seed, Setup { datacenters, faults, goal, ..drawn })
    }

    /// Checks that a seed fails for the stated reason, and only because of the goal.
    fn check(&self) {
        let failure = |seed| {
            let text = run_plan(&self.plan(seed, Some(self.goal))).err()?.to_string();
            self.says.iter().all(|part| text.contains(part)).then_some((seed, text))
        };
        let found = std::iter::once(self.seed).chain(0..SEEDS_MAX).find_map(failure);
        let (seed, text) = found.unwrap_or_else(|| panic!("{:?} is met now", self.goal));
        println!("{:?}: seed {seed} fails: {text}", self.goal);
        assert_eq!(run_plan(&self.plan(seed, None)).err(), None, "seed {seed} fails anyway");
    }
}

#[test]
fn another_datacenter_sees_half_a_transfer() {
    let (goal, says) = (Goal::WholeInEveryDatacenter, &["the accounts hold"]);
    Expected { goal, datacenters: &[3, 3], faults: &[], says, seed: 0 }.check();
}
