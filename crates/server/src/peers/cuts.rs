//! Simulated network partitions, controlled by a file of node ids.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use sorted::VecSet;
use tokio::time::sleep;

use super::Peers;

/// How often the file is read.
const INTERVAL: Duration = Duration::from_millis(200);

/// Cuts the links to the nodes that the file names and restores the others, for ever. A file that
/// cannot be read cuts nothing.
pub(super) async fn watch(path: PathBuf, peers: Rc<Peers>) {
    loop {
        let cut = parse(&std::fs::read_to_string(&path).unwrap_or_default());
        for link in peers.links() {
            link.set_cut(cut.contains(&link.peer.0));
        }
        sleep(INTERVAL).await;
    }
}

/// Parses node ids, and ignores anything else.
fn parse(text: &str) -> VecSet<u32> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_separated_by_blanks_or_lines() {
        assert_eq!(parse("1\n3 2\n\n"), VecSet::from([1, 2, 3]));
        assert_eq!(parse("x 4 -1"), VecSet::from([4]));
        assert_eq!(parse(""), VecSet::new());
    }
}
