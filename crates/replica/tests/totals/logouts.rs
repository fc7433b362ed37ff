//! Where deletes win, a logout beats the saves of its session on whichever side still has its log.

use causality::Millis;
use cells::types::{key, logins, string};
use replica::{Mutation, Replica, Settings, SnapshotState, Suspected, SyncProgress};
use storage::Store;

use crate::backlog::{apply_backlog, read_backlog};
use crate::{BUSY_KEY, Side};

const NOW: Millis = Millis(1_000);

impl Side {
    fn save(&mut self) {
        self.run(BUSY_KEY, NOW, |cells, draft| string::set(cells, b"ann", None, draft));
    }

    fn log_out(&mut self) {
        self.run(BUSY_KEY, NOW, |cells, draft| {
            key::delete(cells, draft).and_then(|_| logins::log_out(cells, draft))
        });
    }

    fn evict(&mut self) {
        self.run(BUSY_KEY, NOW, |cells, draft| key::delete(cells, draft).map(drop));
    }

    fn follow_log(&mut self, source: &mut Self) {
        for dot in source.replica.clock().difference(self.replica.clock()).dots() {
            let op = source.replica.logged(&mut source.store, dot).unwrap().unwrap();
            self.replica.apply(&mut self.store, NOW, &op.borrow()).unwrap();
        }
        self.replica.settle_races(&mut self.store, NOW);
    }

    /// Fetches by cell: the last version first, and those that it supersedes as dead.
    fn follow_as_in_0_2(&mut self, source: &mut Self) {
        let mut ops = read_backlog(&self.replica, &source.replica, &mut source.store);
        ops.reverse();
        ops[1..].iter_mut().for_each(|op| op.body = cells::OwnedBody::Dead { expiry: None });
        apply_backlog(&mut self.replica, &mut self.store, NOW, source.replica.horizon(), &ops);
        self.replica.settle_races(&mut self.store, NOW);
    }

    fn sync_from(&mut self, source: &mut Self) {
        self.replica.expect_snapshot().unwrap();
        let pin = source.replica.pin_snapshot(&mut source.store).unwrap();
        let mut snapshot =
            source.replica.open_snapshot(&source.store, pin, 1 << 20).unwrap().unwrap();
        let state = SnapshotState::decode(snapshot.state()).unwrap();
        self.replica.begin_copying(&mut self.store, NOW, state).unwrap();
        let page = snapshot.page(&mut source.store, 0).unwrap().unwrap();
        self.replica.copy_page(&mut self.store, &page).unwrap();
        let is_installed = (0..100).any(|_| {
            self.replica.save_state(&mut self.store).unwrap();
            let progress = self.replica.advance_snapshot_sync(&mut self.store, NOW).unwrap();
            progress == SyncProgress::Installed
        });
        assert!(is_installed);
    }

    fn is_logged_in(&mut self) -> bool {
        self.replica.exists(&mut self.store, BUSY_KEY, NOW).unwrap()
    }
}

/// Both sides have a session, and the first then saves it twice.
fn sides(mutation: Option<Mutation>) -> [Side; 2] {
    let [mut saver, mut other] = [1, 2].map(|node| Side { deletes_win: true, ..Side::new(node) });
    saver.replica.mutate(mutation);
    other.replica.mutate(mutation);
    saver.save();
    other.follow(&mut saver);
    saver.prune_by(&other);
    other.prune_by(&saver);
    saver.save();
    saver.save();
    [saver, other]
}

#[test]
fn the_side_that_has_saved_needs_no_log() {
    let is_logged_in = |mutation| {
        let [mut saver, mut other] = sides(mutation);
        other.log_out();
        saver.truncate();
        saver.follow(&mut other);
        saver.is_logged_in()
    };
    assert_eq!([None, Some(Mutation::LogoutUnchecked)].map(is_logged_in), [false, true]);
}

#[test]
fn the_side_that_has_logged_out_finds_that_in_its_log() {
    let is_logged_in = |mutation| {
        let [mut saver, mut other] = sides(mutation);
        other.log_out();
        other.follow(&mut saver);
        other.is_logged_in()
    };
    assert_eq!([None, Some(Mutation::OverwriteUnchecked)].map(is_logged_in), [false, true]);
}

#[test]
fn an_eviction_is_no_logout_unless_the_log_is_lost() {
    let is_logged_in = |is_truncated| {
        let [mut saver, mut other] = sides(None);
        other.evict();
        if is_truncated {
            other.truncate();
        }
        other.follow_log(&mut saver);
        assert_eq!(other.suspected_count(&Suspected::PresumedLogout), u64::from(is_truncated));
        other.is_logged_in()
    };
    assert_eq!([false, true].map(is_logged_in), [true, false]);
}

#[test]
fn a_logout_is_found_beside_an_entry_that_the_log_has_lost() {
    let is_logged_in = |mutation| {
        let [mut saver, mut other] = sides(mutation);
        let lost = other.replica.next_dot();
        other.save();
        other.log_out();
        let (first, last) = (lost.counter, lost.counter);
        other.store.void(0, storage::EntryRange { actor: lost.actor.bits(), first, last });
        other.follow_log(&mut saver);
        assert_eq!(other.suspected_count(&Suspected::PresumedLogout), 0);
        other.is_logged_in()
    };
    assert_eq!([None, Some(Mutation::GapEndsSearch)].map(is_logged_in), [false, true]);
}

#[test]
fn a_logout_that_no_log_has_is_counted() {
    let counted = |is_logged_out| {
        let [mut saver, mut other] = sides(None);
        if is_logged_out {
            other.log_out();
        } else {
            other.save();
        }
        saver.truncate();
        other.truncate();
        other.sync_from(&mut saver);
        other.suspected_count(&Suspected::UncheckedDelete)
    };
    assert_eq!([false, true].map(counted), [0, 1]);
}

#[test]
fn a_new_login_survives_the_logout_of_the_old_one() {
    let [mut saver, mut other] = sides(None);
    other.log_out();
    saver.log_out();
    saver.save();
    saver.save();
    other.follow(&mut saver);
    saver.follow(&mut other);
    assert!(saver.is_logged_in() && other.is_logged_in());
}

/// As after a restart, the side that has evicted knows no report of the saver.
#[test]
fn an_eviction_that_is_in_the_log_is_no_logout() {
    let is_logged_in = |mutation| {
        let [mut saver, mut first] = sides(None);
        let mut other = Side::new(3);
        other.replica.mutate(mutation);
        other.sync_from(&mut first);
        other.save();
        other.evict();
        other.follow_log(&mut saver);
        other.is_logged_in()
    };
    assert_eq!([None, Some(Mutation::EvictionTakenForLogout)].map(is_logged_in), [true, false]);
}

/// A replay goes actor by actor. The saver's dead versions take the snapshot's value, and what has
/// superseded them comes last.
#[test]
fn replaying_dead_versions_into_a_snapshot_is_no_logout() {
    let is_logged_in = |mutation| {
        let [mut saver, mut source] = sides(None);
        let [mut second, mut receiver] = [3, 4].map(Side::new);
        receiver.replica.mutate(mutation);
        second.sync_from(&mut source);
        receiver.sync_from(&mut source);
        second.follow(&mut saver);
        second.save();
        receiver.follow_as_in_0_2(&mut second);
        receiver.sync_from(&mut source);
        receiver.replica.settle_races(&mut receiver.store, NOW);
        receiver.is_logged_in()
    };
    assert_eq!([None, Some(Mutation::DeadTakenForLogout)].map(is_logged_in), [true, false]);
}

#[test]
fn a_delete_with_a_context_is_a_logout() {
    let [mut saver, mut other] = sides(None);
    other.run(BUSY_KEY, NOW, |cells, draft| {
        let seen = string::seen(cells)?;
        string::remove_observed(cells, &seen, draft)
    });
    saver.follow(&mut other);
    assert!(!saver.is_logged_in());
}

#[test]
fn a_log_that_was_truncated_after_the_last_checkpoint_is_searched() {
    let knows_truncation = |mutation| {
        let [mut saver, mut other] =
            [1, 2].map(|node| Side { deletes_win: true, ..Side::new(node) });
        saver.save();
        other.follow(&mut saver);
        other.replica.save_state(&mut other.store).unwrap();
        other.truncate();
        let me = other.replica.actor();
        other.replica = Replica::open(0, me, Settings::default(), &mut other.store).unwrap();
        other.replica.mutate(mutation);
        other.replica.end_replay(&mut other.store);
        saver.save();
        other.evict();
        other.follow_log(&mut saver);
        assert!(other.is_logged_in());
        other.replica.floor(saver.replica.actor()) > 0
    };
    assert_eq!([None, Some(Mutation::FloorsStaleAfterStart)].map(knows_truncation), [true, false]);
}
