//! The matrix of each node's liveness as seen by every other node.
//!
//! Invariant: `suspects` and `downs` count, per subject, the running observers with that opinion.

use gossip::Liveness;

#[derive(Debug)]
pub(crate) struct Opinions {
    /// One more than the highest node id.
    count: usize,
    /// By observer, then by subject.
    table: Vec<Liveness>,
    suspects: Vec<u32>,
    downs: Vec<u32>,
    /// (time, node) for each time that a node went from alive everywhere to suspected.
    pub(crate) suspected: Vec<(u64, u32)>,
    /// (time, node) for each time that a first observer declared a node down.
    pub(crate) declared_down: Vec<(u64, u32)>,
}

impl Opinions {
    /// Nodes 1 to `last` start as alive.
    pub(crate) fn new(last: usize) -> Self {
        let count = last + 1;
        Self {
            count,
            table: vec![Liveness::Alive; count * count],
            suspects: vec![0; count],
            downs: vec![0; count],
            suspected: Vec::new(),
            declared_down: Vec::new(),
        }
    }

    pub(crate) fn change(&mut self, now: u64, observer: u32, subject: u32, opinion: Liveness) {
        let at = subject as usize;
        match std::mem::replace(&mut self.table[observer as usize * self.count + at], opinion) {
            Liveness::Unknown | Liveness::Alive => {}
            Liveness::Suspect => self.suspects[at] -= 1,
            Liveness::Down => self.downs[at] -= 1,
        }
        match opinion {
            Liveness::Unknown | Liveness::Alive => {}
            Liveness::Suspect => {
                if self.suspects[at] == 0 && self.downs[at] == 0 {
                    self.suspected.push((now, subject));
                }
                self.suspects[at] += 1;
            }
            Liveness::Down => {
                if self.downs[at] == 0 {
                    self.declared_down.push((now, subject));
                }
                self.downs[at] += 1;
            }
        }
    }

    /// Drops the opinions of a stopped node.
    pub(crate) fn forget_observer(&mut self, observer: u32) {
        for subject in (0..).take(self.count) {
            self.change(0, observer, subject, Liveness::Alive);
        }
    }

    /// Whether at least `count` running nodes consider the subject down.
    pub(crate) fn is_down_for(&self, subject: u32, count: usize) -> bool {
        self.downs[subject as usize] as usize >= count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_count_once_and_end_with_their_observers() {
        let mut opinions = Opinions::new(3);
        opinions.change(1, 0, 2, Liveness::Suspect);
        opinions.change(2, 1, 2, Liveness::Suspect);
        opinions.change(3, 0, 2, Liveness::Down);
        assert!(opinions.is_down_for(2, 1) && !opinions.is_down_for(2, 2));
        opinions.change(4, 1, 2, Liveness::Down);
        assert!(opinions.is_down_for(2, 2));
        opinions.forget_observer(0);
        assert!(opinions.is_down_for(2, 1));
        opinions.change(5, 1, 2, Liveness::Alive);
        opinions.change(6, 1, 2, Liveness::Suspect);
        assert!(!opinions.is_down_for(2, 1));
        assert_eq!(opinions.suspected, [(1, 2), (6, 2)]);
        assert_eq!(opinions.declared_down, [(3, 2)]);
    }
}
