//! The faults that a node simulates, as the file `simulated_cuts` lists them.
//!
//! ```text
//! 3                   no link to node 3
//! link 4 80 125000    messages to node 4 take 80 ms, at 125,000 bytes a second (0: any number)
//! pause exchange      this layer of repair sends nothing
//! ```
//!
//! All of these act on the messages that leave the node, so the protocol code knows of none. A
//! second file, with the extension `lose`, names keys whose rows are to be dropped. It is removed
//! when they are.

use std::fmt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use api::hexadecimal;
use cells::{KeyAddress, Keyspace};
use host::Host;
use sorted::{VecMap, VecSet};
use tokio::time::sleep;
use wire::{Message, Repair, RequestId, StreamKind};

pub use crate::peers::send_queue::LinkSpeed;

/// How often the files are read.
pub const READ_INTERVAL: Duration = Duration::from_millis(200);

/// What one node simulates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// The peers to which it has no link.
    pub cut: VecSet<u32>,
    /// The peers to which its link is slow.
    pub slow: VecMap<u32, LinkSpeed>,
    /// The layers that send nothing.
    pub paused: VecSet<Layer>,
}

/// A way in which writes reach a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// Live writes and the backlog, between datacenters.
    Stream,
    /// Hinted handoff.
    Hints,
    /// A read repairs the other replicas that it asks. Its own still fetches what it needs.
    ReadRepair,
    /// Anti-entropy by clocks.
    Exchange,
    /// Anti-entropy by hash trees.
    Merkle,
}

impl Layer {
    /// From the first that delivers a write to the last.
    pub const ALL: [Self; 5] =
        [Self::Stream, Self::Hints, Self::ReadRepair, Self::Exchange, Self::Merkle];

    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Hints => "hints",
            Self::ReadRepair => "read-repair",
            Self::Exchange => "exchange",
            Self::Merkle => "merkle",
        }
    }

    /// The layer with a name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|layer| layer.name() == name)
    }

    /// Takes this layer's part out of a message; returns whether anything is left to send.
    pub(crate) fn withhold(self, message: &mut Message) -> bool {
        match (self, message) {
            (Self::Stream, Message::Frame(frame)) => frame.stream.kind != StreamKind::Standing,
            // Only the exchange asks without a call that waits for the answer.
            (Self::Exchange, Message::OpsRequest { request, .. }) => *request != RequestId(0),
            (Self::Hints, Message::Hints { .. }) | (Self::Merkle, Message::Summary { .. }) => false,
            (Self::ReadRepair, Message::KeyOpsRequest { repair, .. }) => {
                *repair = Repair::No;
                true
            }
            _ => true,
        }
    }
}

impl Faults {
    /// Ignores what it does not understand.
    fn parse(text: &str) -> Self {
        let mut faults = Self::default();
        for line in text.lines() {
            match Vec::from_iter(line.split_whitespace())[..] {
                ["pause", layer] => faults.paused.extend(Layer::named(layer)),
                ["link", peer, latency, rate] => {
                    if let (Ok(peer), Ok(latency_ms), Ok(bytes_per_second)) =
                        (peer.parse(), latency.parse::<u32>().map(u64::from), rate.parse())
                    {
                        faults.slow.insert(peer, LinkSpeed { latency_ms, bytes_per_second });
                    }
                }
                ref peers => faults.cut.extend(peers.iter().filter_map(|it| it.parse().ok())),
            }
        }
        faults
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for peer in &self.cut {
            writeln!(f, "{peer}")?;
        }
        for (peer, LinkSpeed { latency_ms, bytes_per_second }) in &self.slow {
            writeln!(f, "link {peer} {latency_ms} {bytes_per_second}")?;
        }
        self.paused.iter().try_for_each(|layer| writeln!(f, "pause {}", layer.name()))
    }
}

/// The file that names the keys to lose, beside that of the other faults.
#[must_use]
pub fn losses_path(faults_path: &Path) -> PathBuf {
    faults_path.with_extension("lose")
}

/// The line of a key in that file.
#[must_use]
pub fn loss_line(Keyspace(keyspace): Keyspace, key: &[u8]) -> String {
    format!("{keyspace} {}\n", hexadecimal::encode(key))
}

/// Follows the files for ever, and has the links `simulate` what they say. A file that cannot be
/// read simulates nothing.
pub(crate) async fn watch(path: PathBuf, host: Rc<Host>, simulate: impl Fn(Faults)) {
    let losses_path = losses_path(&path);
    loop {
        simulate(Faults::parse(&std::fs::read_to_string(&path).unwrap_or_default()));
        if let Ok(text) = std::fs::read_to_string(&losses_path) {
            for (keyspace, key) in text.lines().filter_map(parse_loss) {
                while !host.node_mut().lose_key(KeyAddress { keyspace, key: &key }) {
                    sleep(Duration::from_millis(1)).await;
                }
            }
            // If it stays, the rows are only lost again.
            let _ = std::fs::remove_file(&losses_path);
        }
        sleep(READ_INTERVAL).await;
    }
}

fn parse_loss(line: &str) -> Option<(Keyspace, Vec<u8>)> {
    let (keyspace, key) = line.split_once(' ')?;
    Some((Keyspace(keyspace.parse().ok()?), hexadecimal::parse(key)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_separated_by_blanks_or_lines() {
        assert_eq!(Faults::parse("1\n3 2\n\n").cut, VecSet::from([1, 2, 3]));
        assert_eq!(Faults::parse("x 4 -1").cut, VecSet::from([4]));
        assert_eq!(Faults::parse(""), Faults::default());
    }

    #[test]
    fn faults_are_read_as_they_were_written() {
        let speed = LinkSpeed { latency_ms: 80, bytes_per_second: 125_000 };
        let faults = Faults {
            cut: VecSet::from([2]),
            slow: VecMap::from_iter([(4, speed)]),
            paused: VecSet::from(Layer::ALL),
        };
        assert_eq!(Faults::parse(&faults.to_string()), faults);
    }
}
