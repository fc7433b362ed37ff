//! The clusters that scenarios run on: their topology, their settings and their surroundings.
//!
//! A setting that is not named here or by a scenario has the default that is shipped.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kit::{Cluster, Member};

use crate::world::{Disk, Hosts, Surroundings, World, clocks};

/// How long a node may take to start, stop or link up.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The topology and settings of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) nodes: usize,
    pub(crate) datacenters: usize,
    /// Nodes of one machine share a rack, so that no machine holds two replicas of a shard.
    pub(crate) nodes_per_machine: usize,
    pub(crate) world: World,
    /// Extra lines for every node's configuration.
    pub(crate) settings: &'static str,
}

impl Shape {
    pub(crate) const THREE: Self =
        Self { nodes: 3, datacenters: 1, nodes_per_machine: 1, world: World::Plain, settings: "" };
    pub(crate) const TWO_BY_TWO: Self = Self { nodes: 4, datacenters: 2, ..Self::THREE };

    /// Sets up a cluster, but starts no node. The surroundings are to be dropped first: a mounted
    /// directory cannot be deleted.
    pub(crate) fn prepare(self, binary: &Path) -> anyhow::Result<(Cluster, Surroundings)> {
        let mut cluster = Cluster::new(binary, TIMEOUT);
        let hosts = (self.world == World::Hosts).then(|| Hosts::make(self.nodes)).transpose()?;
        let mut surroundings = Surroundings { hosts, disks: Vec::new() };
        for node in 1..=self.nodes {
            let mut member = Member::in_rack(node.div_ceil(self.nodes_per_machine));
            member.datacenter = (node - 1) * self.datacenters / self.nodes + 1;
            match self.world {
                World::Plain | World::OldRelease => {}
                World::Hosts => {
                    member.addresses = surroundings.hosts().addresses(node);
                    member.wrapper = surroundings.hosts().wrapper(node);
                }
                World::SmallDisks => surroundings.disks.push(Disk::mount(&cluster.data(node))?),
                World::Clocks => member.wrapper = clocks::wrapper(&cluster, node)?,
            }
            cluster.add(member);
        }
        (1..=self.nodes).try_for_each(|node| self.configure(&cluster, node))?;
        Ok((cluster, surroundings))
    }

    /// Writes a node's configuration, listing all nodes added so far as members.
    pub(crate) fn configure(self, cluster: &Cluster, node: usize) -> anyhow::Result<()> {
        let cuts = cluster.file(node, "cuts");
        fs::write(&cuts, "")?;
        let mut lines = format!(
            "cluster_secret = \"s\"\nflush = \"always\"\nsimulated_cuts = {cuts:?}\n{}",
            self.settings,
        );
        if self.world == World::Hosts {
            lines += "insecure = true\nauth = \"off\"\n";
        }
        cluster.configure(node, &lines, 1..=cluster.nodes_count());
        // No scenario speaks HTTP, and a member without that address does not serve it.
        cluster.edit(node, "\nhttp = ", "\n# http = ");
        Ok(())
    }
}
