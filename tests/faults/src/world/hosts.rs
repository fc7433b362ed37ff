//! A network namespace for each node, on one bridge, with packet loss and rate limits between them.
//! Clients connect from outside, and their packets are not dropped.

use std::net::Ipv4Addr;

use kit::Addresses;

use super::run;

/// The nftables family, table and input chain.
const TABLE: [&str; 3] = ["inet", "weather", "heard"];

pub(crate) struct Hosts {
    bridge: String,
    names: Vec<String>,
    net: u8,
}

impl Hosts {
    /// Creates `count` namespaces that can reach each other and the root namespace.
    pub(crate) fn make(count: usize) -> anyhow::Result<Self> {
        let id = std::process::id();
        // Derive the subnet from the process id, so that concurrent runs rarely collide.
        let net = u8::try_from(20 + id % 200).expect("it is below 220");
        let mut hosts = Self { bridge: format!("sl{id}"), names: Vec::new(), net };
        let (bridge, here) = (hosts.bridge.clone(), format!("{}/24", hosts.ip(254)));
        run("ip", &["link", "add", &bridge, "type", "bridge"])?;
        run("ip", &["address", "add", &here, "dev", &bridge])?;
        run("ip", &["link", "set", &bridge, "up"])?;
        (0..count).try_for_each(|_| hosts.add())?;
        Ok(hosts)
    }

    fn add(&mut self) -> anyhow::Result<()> {
        let node = self.names.len() + 1;
        let name = format!("{}-{node}", self.bridge);
        let address = format!("{}/24", self.ip(node));
        run("ip", &["netns", "add", &name])?;
        self.names.push(name.clone());
        let link = ["type", "veth", "peer", "name", "eth0", "netns", &name];
        run("ip", &[&["link", "add", &name], &link[..]].concat())?;
        run("ip", &["link", "set", &name, "master", &self.bridge, "up"])?;
        run("ip", &["-n", &name, "address", "add", &address, "dev", "eth0"])?;
        run("ip", &["-n", &name, "link", "set", "eth0", "up"])?;
        run("ip", &["-n", &name, "link", "set", "lo", "up"])?;
        self.rule(node, &["add", "table", TABLE[0], TABLE[1]])?;
        let hook = "{ type filter hook input priority 0; }";
        self.rule(node, &["add", "chain", TABLE[0], TABLE[1], TABLE[2], hook])
    }

    fn ip(&self, node: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, self.net, 0, u8::try_from(node).expect("few hosts"))
    }

    pub(crate) fn addresses(&self, node: usize) -> Addresses {
        Addresses::at(self.ip(node).into(), 7001)
    }

    /// The command that runs a program in a node's namespace.
    pub(crate) fn wrapper(&self, node: usize) -> Vec<String> {
        ["ip", "netns", "exec", &self.names[node - 1]].map(String::from).into()
    }

    /// Drops all packets that `node` receives from these hosts.
    pub(crate) fn drop_incoming(&self, node: usize, from: &[usize]) -> anyhow::Result<()> {
        self.drop_from(node, from, &[])
    }

    /// Drops a percentage of the packets that `node` receives from these hosts.
    pub(crate) fn lose(&self, node: usize, from: &[usize], percent: u8) -> anyhow::Result<()> {
        let percent = percent.to_string();
        self.drop_from(node, from, &["numgen", "random", "mod", "100", "<", &percent])
    }

    fn drop_from(&self, node: usize, from: &[usize], which: &[&str]) -> anyhow::Result<()> {
        let from: Vec<String> = from.iter().map(|from| self.ip(*from).to_string()).collect();
        let from = format!("{{ {} }}", from.join(", "));
        let source = ["ip", "saddr", &from];
        self.rule(node, &[&["add", "rule"], &TABLE[..], &source, which, &["drop"]].concat())
    }

    /// Limits a host's outgoing traffic to 1 Mbit/s.
    pub(crate) fn slow_down(&self, node: usize) -> anyhow::Result<()> {
        let rate = ["tbf", "rate", "1mbit", "burst", "16kb", "latency", "400ms"];
        let device = ["-n", &self.names[node - 1], "qdisc", "replace", "dev", "eth0", "root"];
        run("tc", &[&device[..], &rate[..]].concat())
    }

    /// Removes all network faults.
    pub(crate) fn heal(&self) -> anyhow::Result<()> {
        (1..=self.names.len()).try_for_each(|node| {
            // Fails harmlessly if the host was not slowed down.
            let _ =
                run("tc", &["-n", &self.names[node - 1], "qdisc", "del", "dev", "eth0", "root"]);
            self.rule(node, &[&["flush", "chain"], &TABLE[..]].concat())
        })
    }

    fn rule(&self, node: usize, args: &[&str]) -> anyhow::Result<()> {
        run("ip", &[&["netns", "exec", &self.names[node - 1], "nft"], args].concat())
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // Best effort: leftovers disappear at the next reboot.
        for name in &self.names {
            // Delete the link first: deleting the namespace frees it asynchronously, and the next
            // cluster reuses its name.
            let _ = run("ip", &["link", "delete", name]);
            let _ = run("ip", &["netns", "delete", name]);
        }
        let _ = run("ip", &["link", "delete", &self.bridge]);
    }
}
