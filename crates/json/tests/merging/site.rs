//! A real replica of one document.

use api::{JsonAction, JsonOperation, SetCondition};
use causality::{Actor, Dots, Incarnation, Millis, NodeId};
use cells::types::{History, key};
use cells::{Change, Draft, Family, KeyAddress, Keyspace, OwnedOp, ReadCells, ReadControl};
use json::Rules;
use replica::{Reader, Replica, Scrubbed, Settings};
use storage::MemoryStore;

use crate::reference::{Seen, text};

const KEY: KeyAddress<'static> = KeyAddress { keyspace: Keyspace(1), key: b"k" };

/// The error says what is wrong.
pub type Checked<T = ()> = Result<T, String>;

pub struct Site {
    pub replica: Replica,
    store: MemoryStore,
    rules: Rules,
    pub now: Millis,
    pub seen: Seen,
    /// Its next operations get other dots than they were drafted with, as late ones do.
    pub is_late: bool,
}

pub fn set(value: &str) -> JsonAction {
    JsonAction::Set { value: value.into(), condition: SetCondition::Always }
}

impl Site {
    pub fn new(node: u32, rules: Rules) -> Self {
        let mut store = MemoryStore::new();
        let actor = Actor::new(NodeId(node), Incarnation(1));
        let settings = Settings { bulk_clear_min: 6, ..Settings::default() };
        let replica = Replica::open(0, actor, settings, &mut store).unwrap();
        Self { replica, store, rules, now: Millis(1_000), seen: Seen::new(), is_late: false }
    }

    pub fn run(&mut self, path: &str, action: JsonAction) -> Checked<Vec<OwnedOp>> {
        let operation = JsonOperation { path: path.to_owned(), action };
        self.mint(|cells, rules, draft| json::run(cells, &operation, rules, draft).map(drop))
    }

    pub fn sweep(&mut self) -> Checked<Vec<OwnedOp>> {
        self.mint(|cells, rules, draft| {
            cells.stored(|it| json::sweep(it, rules, |_| true, draft)).map(drop)
        })
    }

    fn mint(
        &mut self,
        command: impl FnOnce(&mut Reader<'_>, Rules, &mut Draft) -> Result<(), api::CallError>,
    ) -> Checked<Vec<OwnedOp>> {
        let Self { replica, store, now, .. } = self;
        let mut draft =
            Draft::new(replica.next_dot()).with_history(History::Remote).with_gathered_min(5);
        let mut cells = replica.reader(store, KEY, *now).unwrap();
        key::delete_expired(&mut cells, &mut draft).unwrap();
        command(&mut cells, self.rules, &mut draft).map_err(|error| error.to_string())?;
        key::finish(&mut cells, &mut draft).unwrap();
        let mut ops = Vec::new();
        while self.is_late && replica.next_dot() < draft.next_dot() {
            let nothing =
                Change { column: Family::Register.column(&[]), removed: Dots::new(), insert: None };
            ops.push(replica.mint(store, *now, KEY, nothing).unwrap());
        }
        let next = draft.next_dot();
        let open = replica.open_key(KEY);
        ops.extend(replica.mint_draft(store, *now, KEY, open, draft).unwrap());
        assert!(self.is_late || replica.next_dot() == next, "a draft predicts its dots");
        Ok(ops)
    }

    pub fn apply<'o>(&mut self, ops: impl IntoIterator<Item = &'o OwnedOp>) {
        for op in ops {
            self.replica.apply(&mut self.store, self.now, &op.borrow()).unwrap();
        }
    }

    pub fn cells(&mut self) -> Reader<'_> {
        self.replica.reader(&mut self.store, KEY, self.now).unwrap()
    }

    /// The document; nothing if there is none.
    pub fn show(&mut self) -> Checked<String> {
        let get = JsonOperation { path: "$".into(), action: JsonAction::Get };
        let mut draft = Draft::new(self.replica.next_dot());
        let rules = self.rules;
        let shown = match json::run(&mut self.cells(), &get, rules, &mut draft) {
            Ok(api::Outcome::Optionals(all)) => text(all[0].as_ref().unwrap()),
            other => other.map(|_| String::new()).map_err(|error| error.to_string())?,
        };
        assert_eq!(self.replica.key_count(), u64::from(!shown.is_empty()));
        Ok(shown)
    }

    /// The payloads of all that is stored.
    pub fn payloads(&mut self) -> String {
        assert_eq!(self.replica.scrub(&mut self.store).unwrap(), Scrubbed::Sound);
        let mut all = String::new();
        let mut stored = self.replica.stored_reader(&mut self.store, KEY).unwrap();
        let scanned = stored.scan_prefix(&[], |_, cell| {
            all.extend(cell.live.iter().map(|version| String::from_utf8_lossy(version.payload)));
            Ok(ReadControl::Continue)
        });
        scanned.map(|()| all).unwrap()
    }
}
