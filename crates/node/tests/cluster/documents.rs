//! Documents and long strings: dropped edits are removed, and what only seems dropped is not.

use api::{Call, JsonAction, JsonOperator, Operation, Outcome, SetCondition, StringOperation};
use cells::Family;

use crate::net::{Net, call, id};

const PERIOD_MS: u64 = 10_000;

fn start(datacenters: &[u32]) -> Net {
    let mut net =
        Net::start_with(datacenters, 1, |config| config.verification.period_ms = PERIOD_MS);
    net.run(2_000);
    net
}

fn set(key: &str, path: &str, value: &str) -> Call {
    call(key, JsonAction::Set { value: value.into(), condition: SetCondition::Always }.at(path))
}

fn increment(key: &str, path: &str) -> Call {
    call(key, JsonAction::Calculate { operator: JsonOperator::Add, operand: "1".into() }.at(path))
}

fn get(net: &mut Net, key: &str) -> String {
    match net.ask(id(1), call(key, JsonAction::Get.at("$"))) {
        Outcome::Optionals(mut all) => String::from_utf8(all.remove(0).unwrap()).unwrap(),
        other => format!("{other:?}"),
    }
}

fn versions_count(net: &Net) -> u64 {
    net.nodes[&id(1)].status().element_count
}

#[test]
fn dropped_edits_wait_for_every_owner_and_then_leave_nothing() {
    let mut net = start(&[1, 1, 1]);
    let document = r#"{"n":1,"o":{"a":2}}"#;
    net.ask(id(1), set("replaced", "$", document));
    let of_one_document = versions_count(&net);
    net.ask(id(1), set("deleted", "$", document));
    net.ask(id(1), set("expiring", "$", document));
    net.ask(id(1), call("expiring", Operation::ExpireAt { at: causality::Millis(1 << 42) }));
    net.run(1_000);
    net.isolate(id(2));
    net.isolate(id(3));
    for key in ["replaced", "deleted", "expiring"] {
        net.ask(id(2), set(key, "o.a", "[[1,2],3]"));
        net.ask(id(2), increment(key, "n"));
        net.ask(
            id(1),
            if key == "replaced" { set(key, "$", document) } else { call(key, Operation::Delete) },
        );
    }
    net.rejoin(id(1), id(2));
    net.run(6 * PERIOD_MS);
    assert_eq!([get(&mut net, "replaced"), get(&mut net, "deleted")], [document, "Nothing"]);
    let waiting =
        |net: &Net| net.nodes.values().map(|it| it.status().leftovers.dropped_edits).sum::<u64>();
    assert!(versions_count(&net) > of_one_document && waiting(&net) > 0);
    net.heal();
    net.run(8 * PERIOD_MS);
    assert_eq!((versions_count(&net), waiting(&net)), (of_one_document, 0));
    assert_eq!(get(&mut net, "replaced"), document);
}

fn lose_while_cut_off(net: &mut Net, family: Family) {
    net.run(1_000);
    net.isolate(id(2));
    let shard = net.shard_of("k");
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let mut all = node.live_versions(shard).into_iter();
    let root = all.find(|it| it.cell.borrow().family() == Some(family)).unwrap();
    node.lose_unnoticed(shard, root.cell.borrow(), root.dot);
    net.run(6 * PERIOD_MS);
    net.heal();
    net.run(6 * PERIOD_MS);
}

#[test]
fn the_contents_of_a_lost_root_are_not_swept() {
    marks::check!(sweep_awaits_verification);
    let mut net = start(&[1, 1]);
    net.ask(id(1), set("k", "$", "[1,2]"));
    lose_while_cut_off(&mut net, Family::JsonRoot);
    assert_eq!(get(&mut net, "k"), "[1,2]");
}

#[test]
fn failovers_add_no_sum_to_a_number() {
    let mut net = crate::commits::start(&[3]);
    net.ask(id(1), set("k", "$", "0"));
    net.ask(id(1), increment("k", "$"));
    let before = versions_count(&net);
    for _ in 0..3 {
        crate::lineages::replace_primary(&mut net);
        net.ask(id(1), increment("k", "$"));
    }
    net.run(100);
    assert_eq!((get(&mut net, "k"), versions_count(&net)), ("4".to_owned(), before));
}

fn edit_string(offset: u64) -> Call {
    call("k", Operation::String(StringOperation::Overwrite { offset, bytes: "x".into() }))
}

#[test]
fn the_patches_of_a_deleted_string_leave_nothing() {
    let mut net = start(&[1, 1]);
    net.ask(id(1), edit_string(20_000));
    net.run(1_000);
    net.isolate(id(2));
    net.ask(id(1), call("k", Operation::Delete));
    net.ask(id(2), edit_string(5));
    net.heal();
    net.run(PERIOD_MS / 2);
    assert_eq!(net.ask(id(2), call("k", Operation::Get)), Outcome::Nothing);
    assert!(versions_count(&net) > 0);
    net.run(8 * PERIOD_MS);
    assert_eq!(versions_count(&net), 0);
}

#[test]
fn the_patches_of_a_lost_string_are_not_swept() {
    marks::check!(sweep_awaits_verification);
    let mut net = start(&[1, 1]);
    net.ask(id(1), edit_string(19_999));
    net.ask(id(1), edit_string(20_000));
    lose_while_cut_off(&mut net, Family::Register);
    assert_eq!(
        net.ask(id(1), call("k", Operation::String(StringOperation::Length))),
        Outcome::Integer(20_001)
    );
}
