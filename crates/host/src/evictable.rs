//! Unauthenticated or idle connections, which are evicted first.
//!
//! When a port is full, the oldest one from the address that has the most is closed. So merely
//! holding connections cannot lock clients out.

use core::net::{IpAddr, Ipv6Addr};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::signal::Signal;

/// The evictable connections of one port.
#[derive(Debug, Default)]
pub struct EvictableConnections {
    present: RefCell<BTreeMap<u64, (IpAddr, Rc<Signal>)>>,
    last: Cell<u64>,
}

/// A connection that may be evicted until this is dropped.
#[derive(Debug)]
pub struct Evictable<'a> {
    evictable: &'a EvictableConnections,
    number: u64,
    leaves: Rc<Signal>,
}

impl EvictableConnections {
    /// Registers a connection.
    pub fn enter(&self, address: IpAddr) -> Evictable<'_> {
        let (number, leaves) = (self.last.get() + 1, Rc::new(Signal::default()));
        self.last.set(number);
        let place = (network_of(address), Rc::clone(&leaves));
        self.present.borrow_mut().insert(number, place);
        Evictable { evictable: self, number, leaves }
    }

    /// Evicts a connection to make room for another; false when there is none.
    pub fn evict_one(&self) -> bool {
        let mut present = self.present.borrow_mut();
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        present.values().for_each(|(address, _)| *counts.entry(*address).or_default() += 1);
        let most = counts.values().max().copied().unwrap_or_default();
        let oldest = present.iter().find(|(_, (address, _))| counts[address] == most);
        let Some(number) = oldest.map(|(number, _)| *number) else { return false };
        if let Some((_, leaves)) = present.remove(&number) {
            leaves.notify();
        }
        true
    }

    /// Counts the registered connections.
    pub fn count(&self) -> usize {
        self.present.borrow().len()
    }
}

impl Evictable<'_> {
    /// Returns when the connection is evicted.
    pub async fn evicted(&self) {
        self.leaves.notified().await;
    }
}

impl Drop for Evictable<'_> {
    fn drop(&mut self) {
        self.evictable.present.borrow_mut().remove(&self.number);
    }
}

/// A host with one IPv6 address usually controls the whole /64.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_connection_of_the_busiest_address_is_evicted() {
        let evictable = EvictableConnections::default();
        let address = |last| IpAddr::from([10, 0, 0, last]);
        let _lone = evictable.enter(address(1));
        let greedy: Vec<_> = (0..3).map(|_| evictable.enter(address(2))).collect();
        assert!(evictable.evict_one() && evictable.evict_one());
        let has_left = |registration: &Evictable<'_>| {
            !evictable.present.borrow().contains_key(&registration.number)
        };
        assert_eq!(greedy.iter().map(has_left).collect::<Vec<_>>(), [true, true, false]);
        drop(greedy);
        assert_eq!(evictable.count(), 1);
        assert!(evictable.evict_one() && !evictable.evict_one());
    }

    #[test]
    fn an_ipv6_prefix_counts_as_one_address() {
        let network = |text: &str| network_of(text.parse().unwrap());
        assert_eq!(network("2001:db8:1:2::7"), network("2001:db8:1:2:ffff::"));
        assert_ne!(network("2001:db8:1:2::7"), network("2001:db8:1:3::7"));
        assert_eq!(network("::ffff:10.0.0.1"), network("10.0.0.1"));
    }
}
