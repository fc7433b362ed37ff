//! The matrix of each node's liveness as seen by every other node.
//!
//! Invariant: `suspects` and `downs` are the column sums of the table over the observers that run.

use gossip::Liveness;

#[derive(Debug)]
pub(crate) struct Opinions {
    count: usize,
    /// By observer, then by subject.
    table: Vec<Opinion>,
    suspects: Vec<u32>,
    downs: Vec<u32>,
    /// When a node was first suspected, and which node.
    suspected: Vec<(u64, usize)>,
    /// When a node was first declared down.
    declared_down: Vec<(u64, usize)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Opinion {
    Alive,
    Suspect,
    Down,
}

impl Opinions {
    /// All nodes start as alive.
    pub(crate) fn new(count: usize) -> Self {
        Self {
            count,
            table: vec![Opinion::Alive; count * count],
            suspects: vec![0; count],
            downs: vec![0; count],
            suspected: Vec::new(),
            declared_down: Vec::new(),
        }
    }

    pub(crate) fn change(&mut self, now: u64, observer: usize, subject: usize, seen: Liveness) {
        let opinion = match seen {
            Liveness::Unknown | Liveness::Alive => Opinion::Alive,
            Liveness::Suspect => Opinion::Suspect,
            Liveness::Down => Opinion::Down,
        };
        let held = &mut self.table[observer * self.count + subject];
        let before = std::mem::replace(held, opinion);
        self.uncount(before, subject);
        match opinion {
            Opinion::Alive => {}
            Opinion::Suspect => {
                if self.suspects[subject] == 0 && self.downs[subject] == 0 {
                    self.suspected.push((now, subject));
                }
                self.suspects[subject] += 1;
            }
            Opinion::Down => {
                if self.downs[subject] == 0 {
                    self.declared_down.push((now, subject));
                }
                self.downs[subject] += 1;
            }
        }
    }

    fn uncount(&mut self, opinion: Opinion, subject: usize) {
        match opinion {
            Opinion::Alive => {}
            Opinion::Suspect => self.suspects[subject] -= 1,
            Opinion::Down => self.downs[subject] -= 1,
        }
    }

    /// Drops the opinions of a stopped node.
    pub(crate) fn forget_observer(&mut self, observer: usize) {
        for subject in 0..self.count {
            let held = &mut self.table[observer * self.count + subject];
            let before = std::mem::replace(held, Opinion::Alive);
            self.uncount(before, subject);
        }
    }

    /// Whether all running nodes consider the subject down.
    pub(crate) fn is_down_for_all(&self, subject: usize, up_count: usize) -> bool {
        self.downs[subject] as usize >= up_count
    }

    #[cfg(test)]
    pub(crate) fn is_down_for_any(&self, subject: usize) -> bool {
        self.downs[subject] > 0
    }

    /// Every suspicion: when it began, and its subject.
    pub(crate) fn suspected(&self) -> &[(u64, usize)] {
        &self.suspected
    }

    /// Every node declared down: when first, and which.
    pub(crate) fn declared_down(&self) -> &[(u64, usize)] {
        &self.declared_down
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
        assert!(opinions.is_down_for_any(2) && !opinions.is_down_for_all(2, 2));
        opinions.change(4, 1, 2, Liveness::Down);
        assert!(opinions.is_down_for_all(2, 2));
        opinions.forget_observer(0);
        assert!(opinions.is_down_for_any(2) && opinions.is_down_for_all(2, 1));
        opinions.change(5, 1, 2, Liveness::Alive);
        opinions.change(6, 1, 2, Liveness::Suspect);
        assert!(!opinions.is_down_for_any(2));
        assert_eq!(opinions.suspected(), [(1, 2), (6, 2)]);
        assert_eq!(opinions.declared_down(), [(3, 2)]);
    }
}
