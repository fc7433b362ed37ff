//! A timer wheel with one FIFO slot per millisecond.
//!
//! A heap of millions of events would cost more than the machines that cause them.

/// How far ahead an event may be, in milliseconds.
pub(crate) const SPAN: u64 = 1 << 13;

/// Events by the millisecond.
#[derive(Debug)]
pub(crate) struct Wheel<T> {
    slots: Vec<Vec<T>>,
    now: u64,
}

impl<T> Wheel<T> {
    pub(crate) fn new(now: u64) -> Self {
        Self { slots: (0..SPAN).map(|_| Vec::new()).collect(), now }
    }

    /// Schedules an event, clamping its time to the wheel's range.
    pub(crate) fn put(&mut self, at: u64, event: T) {
        let at = at.clamp(self.now, self.now + SPAN - 1);
        self.slots[slot(at)].push(event);
    }

    /// Whether a time is within the wheel's range.
    pub(crate) const fn reaches(&self, at: u64) -> bool {
        at < self.now + SPAN
    }

    /// Takes the events that are due now.
    pub(crate) fn take(&mut self) -> Vec<T> {
        std::mem::take(&mut self.slots[slot(self.now)])
    }

    /// Goes on to the next millisecond; the present one must be empty.
    pub(crate) fn turn(&mut self) {
        assert!(self.slots[slot(self.now)].is_empty(), "no event is skipped");
        self.now += 1;
    }
}

const fn slot(at: u64) -> usize {
    (at % SPAN) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_fire_on_time_and_in_order() {
        let mut wheel = Wheel::new(SPAN - 1);
        wheel.put(SPAN, 'b');
        wheel.put(0, 'a');
        wheel.put(SPAN, 'c');
        wheel.put(u64::MAX, 'z');
        let mut came = Vec::new();
        for _ in 0..SPAN {
            came.push(wheel.take());
            wheel.turn();
        }
        assert_eq!((&came[0][..], &came[1][..]), (&['a'][..], &['b', 'c'][..]));
        assert_eq!(came.last().unwrap(), &['z']);
        assert_eq!(came.iter().flatten().count(), 4);
    }
}
