//! A session that is renewed while another replica deletes it: the renewal must go too.

use causality::Millis;
use cells::types::{Draft, register};
use cells::{Change, Family, KeyAddress, Keyspace, OwnedOp};
use wire::shard::Sealing;

use crate::Side;

const KEY: KeyAddress<'_> = KeyAddress { keyspace: Keyspace(1), key: b"session" };
const NOW: Millis = Millis(1_000);

impl Side {
    fn mint(&mut self, change: Change) -> OwnedOp {
        self.replica.mint(&mut self.store, NOW, KEY, change).unwrap()
    }

    fn renew(&mut self, for_ms: u64) -> OwnedOp {
        let mut draft = Draft::new(self.replica.next_dot());
        let column = Family::Register.column(&[]);
        let mut cells = self.replica.reader(&mut self.store, KEY, NOW).unwrap();
        register::touch(&mut cells, &column, Some(NOW.plus(for_ms)), &mut draft).unwrap();
        drop(cells);
        self.mint(draft.changes()[0].clone())
    }

    fn receive(&mut self, op: &OwnedOp) {
        self.replica.apply_log_entry(&mut self.store, NOW, op).unwrap();
    }

    fn removes_as_orphan(&mut self, op: &OwnedOp) -> bool {
        let removals = self.replica.take_orphans(&mut self.store);
        removals.iter().any(|(_, _, change)| change.removed.contains(&op.dot))
    }
}

/// A login and its logout at one replica. Two others, which have not seen the logout, renew the
/// session one after the other.
fn operations() -> [OwnedOp; 4] {
    let [mut one, mut two, mut three] = [1, 2, 3].map(Side::new);
    let column = Family::Register.column(&[]).to_vec();
    let insert = Some((register::write_payload(b"user"), None));
    let login = one.mint(Change { column: column.clone(), removed: Default::default(), insert });
    let logout = one.mint(Change { column, removed: [login.dot][..].into(), insert: None });
    two.receive(&login);
    let first = two.renew(60_000);
    three.receive(&login);
    three.receive(&first);
    [login, logout, first, three.renew(90_000)]
}

#[test]
fn an_orphan_that_is_renewed_in_the_same_batch_is_removed() {
    let [login, logout, first, second] = operations();
    let mut side = Side::new(4);
    for op in [&login, &first, &logout, &second] {
        side.receive(op);
    }
    assert!(side.removes_as_orphan(&second));
}

#[test]
fn a_renewal_that_overtakes_a_frozen_one_does_not_undo_a_logout() {
    let [login, logout, first, second] = operations();
    let mut side = Side::new(4);
    let freeze = Sealing::Freeze { actor: first.dot.actor, ballot: 1 };
    side.replica.handle_sealing(&mut side.store, &freeze).unwrap();
    for op in [&login, &logout, &second] {
        side.receive(op);
    }
    assert!(!side.removes_as_orphan(&second), "it may be `first`, minted again");
    side.receive(&first);
    assert!(side.removes_as_orphan(&second));
}
