//! JSON texts, paths and packs.

use api::{JsonAction, JsonOperation, JsonOperator, SetCondition};
use causality::Dots;
use cells::{Change, Draft, Family};
use json::{Rules, Tree};
use replica::Replica;
use storage::MemoryStore;

use crate::script::Script;
use crate::stored::{KEY, NOW, open};

/// Any command with any path and text leaves a document that is valid, and nothing to sweep.
pub(crate) fn json_commands(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    let mut replica = open(&mut store).expect("an empty store opens");
    let rules = Rules { pack_size_max: script.byte().into(), ..Rules::USUAL };
    while !script.is_empty() {
        run(&mut replica, &mut store, rules, &mut script);
        let mut cells = replica.reader(&mut store, KEY, NOW).expect("its own rows are sound");
        if let Some(text) = json::shown(&mut cells).expect("its own cells are sound") {
            assert_eq!(Tree::parse(&text, usize::MAX).expect("it is JSON").root().text(), text);
        }
        let dropped =
            json::sweep(&mut cells, rules, |_| false, &mut Draft::new(replica.next_dot()));
        assert_eq!(dropped, Ok(Vec::new()));
    }
}

/// Commands and the sweep take any bytes in the cells of a document.
pub(crate) fn json_cells(input: &[u8]) {
    let mut script = Script::new(input);
    let mut store = MemoryStore::new();
    let mut replica = open(&mut store).expect("an empty store opens");
    for _ in 0..script.byte() % 32 {
        let column = [&[Family::JsonRoot as u8 + script.byte() % 4], script.part()].concat();
        let insert = Some((script.part().to_vec(), None));
        let _ = replica.mint(&mut store, NOW, KEY, Change { column, removed: Dots::new(), insert });
    }
    while !script.is_empty() {
        run(&mut replica, &mut store, Rules::USUAL, &mut script);
    }
    let mut cells = replica.reader(&mut store, KEY, NOW).expect("its own rows are sound");
    let _ = json::sweep(&mut cells, Rules::USUAL, |_| true, &mut Draft::new(replica.next_dot()));
}

fn run(replica: &mut Replica, store: &mut MemoryStore, rules: Rules, script: &mut Script<'_>) {
    let [choice, start, stop] = script.array().map(|byte| i64::from(byte.cast_signed()));
    let path = String::from_utf8_lossy(script.part()).into_owned();
    let value = script.part().to_vec();
    let action = match choice.rem_euclid(14) {
        0 => JsonAction::Set { value, condition: SetCondition::Always },
        1 => JsonAction::Merge { patch: value, keeps_nulls: start > 0 },
        2 => JsonAction::Delete,
        3 => JsonAction::Clear,
        4 => JsonAction::Toggle,
        5 => JsonAction::Calculate { operator: JsonOperator::Add, operand: value },
        6 => JsonAction::Append { string: value },
        7 => JsonAction::Insert { index: Some(start), values: vec![value; 5] },
        8 => JsonAction::Pop { index: start },
        9 => JsonAction::Trim { start, stop },
        10 => JsonAction::Find { value, start, stop },
        11 => JsonAction::Outline { limit: 5 },
        12 => JsonAction::ObjectLength,
        _ => JsonAction::Get,
    };
    let mut draft = Draft::new(replica.next_dot()).with_gathered_min(6);
    let mut cells = replica.reader(store, KEY, NOW).expect("its own rows are sound");
    cells.set_budget(25_000);
    if json::run(&mut cells, &JsonOperation { path, action }, rules, &mut draft).is_ok() {
        let open = replica.open_key(KEY);
        let _ = replica.mint_draft(store, NOW, KEY, open, draft);
    }
}
