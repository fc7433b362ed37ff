//! Contexts: a write supersedes exactly the versions that its client read.

use std::assert_matches;

use api::{
    Call, CallError, Level, Lifetime, Operation, Outcome, SealedContext, SetCondition, Siblings,
    StringOperation,
};

use crate::net::{Net, call, id};

fn at_one(operation: Operation) -> Call {
    let mut call = call("k", operation);
    (call.read, call.write) = (Level::One, Level::One);
    call
}

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn resolve(value: Option<&str>, context: &SealedContext) -> Operation {
    Operation::String(StringOperation::Resolve {
        value: value.map(Into::into),
        lifetime: Lifetime::Forever,
        context: context.clone(),
    })
}

fn siblings(net: &mut Net, node: u32) -> Siblings {
    match net.look(id(node), at_one(Operation::Siblings)) {
        Outcome::Siblings(siblings) => siblings,
        other => panic!("{other:?}"),
    }
}

/// The live values at a node, in order.
fn values(net: &mut Net, node: u32) -> Vec<Vec<u8>> {
    let versions = siblings(net, node).versions;
    let mut values: Vec<_> = versions.into_iter().map(|version| version.value).collect();
    values.sort_unstable();
    values
}

/// Three isolated nodes with the values `v1` to `v3`.
fn partitioned(seed: u64) -> Net {
    let mut net = Net::start(&[3], seed);
    for node in 1..=3 {
        net.isolate(id(node));
    }
    for node in 1..=3 {
        let written = net.ask(id(node), at_one(set(&format!("v{node}"))));
        assert_eq!(written, Outcome::Done);
    }
    net
}

fn heal_and_converge(net: &mut Net) {
    net.heal();
    net.run(3_000);
    assert!(net.is_converged());
}

/// A client reads two of three siblings and overwrites them.
pub fn unread_siblings_survive(seed: u64) -> Result<(), String> {
    let mut net = partitioned(seed);
    net.rejoin(id(1), id(2));
    net.run(3_000);
    let shown = siblings(&mut net, 1);
    assert_eq!(shown.versions.len(), 2, "seed {seed}");
    heal_and_converge(&mut net);
    let done = net.ask(id(2), at_one(resolve(Some("merged"), &shown.context)));
    assert_matches!(done, Outcome::Value(_));
    heal_and_converge(&mut net);
    for node in 1..=3 {
        let values = values(&mut net, node);
        if values != [b"merged".to_vec(), b"v3".to_vec()] {
            return Err(format!("n{node} holds {values:?}"));
        }
    }
    Ok(())
}

#[test]
fn a_context_supersedes_versions_that_have_not_arrived_yet() {
    for seed in 0..20 {
        let mut net = partitioned(seed);
        let first = siblings(&mut net, 1);
        let done = net.ask(id(2), at_one(resolve(Some("over v1"), &first.context)));
        assert_matches!(done, Outcome::Value(_));
        heal_and_converge(&mut net);
        for node in 1..=3 {
            let expected = [b"over v1".to_vec(), b"v2".to_vec(), b"v3".to_vec()];
            assert_eq!(values(&mut net, node), expected, "seed {seed}, n{node}");
        }
    }
}

#[test]
fn a_delete_removes_only_the_versions_in_its_context() {
    for seed in 0..20 {
        let mut net = partitioned(seed);
        let first = siblings(&mut net, 1);
        heal_and_converge(&mut net);
        assert_eq!(net.ask(id(3), at_one(resolve(None, &first.context))), Outcome::Done);
        heal_and_converge(&mut net);
        for node in 1..=3 {
            assert_eq!(values(&mut net, node), [b"v2".to_vec(), b"v3".to_vec()], "seed {seed}");
        }
        let rest = siblings(&mut net, 1);
        assert_eq!(net.ask(id(1), at_one(resolve(None, &rest.context))), Outcome::Done);
        assert_eq!(net.ask(id(1), at_one(Operation::Exists)), Outcome::Integer(0));
    }
}

#[test]
fn an_empty_context_creates_a_sibling() {
    let mut net = Net::start(&[3], 1);
    let nothing = siblings(&mut net, 1);
    assert_eq!((nothing.value, nothing.versions.len()), (None, 0));
    net.ask(id(1), at_one(set("theirs")));
    net.ask(id(1), at_one(resolve(Some("mine"), &nothing.context)));
    assert_eq!(values(&mut net, 1), [b"mine".to_vec(), b"theirs".to_vec()]);
}

#[test]
fn a_resolution_supersedes_local_increments() {
    let mut net = Net::start(&[3], 1);
    net.ask(id(1), at_one(set("10")));
    net.ask(id(1), at_one(Operation::Increment { by: 5 }));
    let shown = siblings(&mut net, 1);
    assert_eq!(shown.value, Some(b"15".to_vec()));
    assert_eq!(shown.versions[0].value, b"10", "the base value");
    net.ask(id(1), at_one(resolve(Some("15"), &shown.context)));
    assert_eq!(
        siblings(&mut net, 1).value,
        Some(b"15".to_vec()),
        "the increment is not added again"
    );
}

#[test]
fn foreign_and_forged_contexts_are_rejected() {
    let mut net = Net::start(&[3], 1);
    net.ask(id(1), at_one(set("v")));
    let good = siblings(&mut net, 1).context;
    let mut elsewhere = at_one(resolve(Some("w"), &good));
    elsewhere.key = b"other".to_vec();
    let bad = Outcome::Failed(CallError::BadContext);
    assert_eq!(net.ask(id(1), elsewhere), bad);
    for at in 0..good.0.len() {
        let mut forged = good.clone();
        forged.0[at] ^= 1;
        for node in 1..=3 {
            assert_eq!(net.ask(id(node), at_one(resolve(Some("w"), &forged))), bad, "byte {at}");
        }
    }
    assert_eq!(values(&mut net, 1), [b"v".to_vec()]);
}

#[test]
fn a_resolution_sets_its_expiry_and_requires_a_string() {
    let mut net = Net::start(&[3], 1);
    net.ask(id(1), at_one(set("v")));
    let context = siblings(&mut net, 1).context;
    let until = Lifetime::Until(net.now.plus(60_000));
    let value = Some(b"w".to_vec());
    let operation = StringOperation::Resolve { value, lifetime: until, context };
    assert_matches!(net.ask(id(1), at_one(Operation::String(operation))), Outcome::Value(_));
    let held = siblings(&mut net, 1);
    assert_eq!(Lifetime::Until(held.expiry.expect("an expiry is set")), until);
    net.ask(id(1), at_one(Operation::Delete));
    net.ask(id(1), at_one(Operation::SetAdd { members: vec![b"m".to_vec()] }));
    let refused = net.ask(id(1), at_one(resolve(Some("w"), &held.context)));
    assert_eq!(refused, Outcome::Failed(CallError::WrongType));
}
