//! Checks the data after a scenario by reading every key from every node at level ONE.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail};
use kit::{Client, now, poll, seconds};
use resp::Reply;

use crate::promises::{AttemptResult, COUNTERS_COUNT, Number, Promises, counter_key};

/// How long nodes may take to agree before it is called divergence.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of reads per pipeline.
const BATCH: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) lost: Vec<String>,
    pub(crate) resurrected: Vec<String>,
    /// The keys on which nodes still disagree after the timeout.
    pub(crate) diverged: Vec<String>,
    /// How long it took until all nodes agreed.
    pub(crate) converged_after: Duration,
}

/// One node's reply for every key.
type Values = BTreeMap<String, Reply>;

/// Waits until all nodes agree, and checks their data against the writers' histories.
pub(crate) fn check(nodes: &[SocketAddr], promises: &[Promises]) -> anyhow::Result<Findings> {
    let commands = commands(promises);
    let start = now();
    let agreed = poll(CONVERGE_TIMEOUT, || {
        let all: Option<Vec<Values>> =
            nodes.iter().map(|node| ask(*node, &commands).ok()).collect();
        let all = all?;
        all.iter().all(|one| *one == all[0]).then_some(())
    });
    let mut findings = Findings { converged_after: start.elapsed(), ..Findings::default() };
    let all: Vec<Values> =
        nodes.iter().map(|node| ask(*node, &commands)).collect::<anyhow::Result<_>>()?;
    if agreed.is_none() {
        let differs = |key: &&String| all.iter().any(|one| one.get(*key) != all[0].get(*key));
        findings.diverged = all[0].keys().filter(differs).cloned().collect();
    }
    for values in &all {
        promises.iter().try_for_each(|one| check_writer(one, values, &mut findings))?;
        check_counters(promises, values, &mut findings)?;
    }
    for list in [&mut findings.lost, &mut findings.resurrected] {
        list.sort();
        list.dedup();
    }
    Ok(findings)
}

/// The read command for each key to check.
fn commands(promises: &[Promises]) -> Vec<[String; 2]> {
    let mut commands = Vec::new();
    let mut push = |name: &str, key: String| commands.push([name.to_owned(), key]);
    for one in promises {
        one.strings.keys().for_each(|key| push("GET", one.string_key(*key)));
        one.members.keys().for_each(|key| push("SMEMBERS", one.set_key(*key)));
        one.deleted.iter().for_each(|key| push("GET", one.brief_key(*key)));
    }
    (0..COUNTERS_COUNT).for_each(|key| push("GET", counter_key(key)));
    commands
}

fn ask(node: SocketAddr, commands: &[[String; 2]]) -> anyhow::Result<Values> {
    let mut client = Client::with_timeout(node, seconds(10))?;
    client.call(&["STARLING", "LEVEL", "READ", "one"])?;
    let mut values = Values::new();
    for batch in commands.chunks(BATCH) {
        for ([_, key], reply) in batch.iter().zip(client.pipeline(batch)?) {
            if let Reply::Error(text) = &reply {
                bail!("{key}: {}", String::from_utf8_lossy(text));
            }
            values.insert(key.clone(), sorted(reply));
        }
    }
    Ok(values)
}

/// Sorts set members, so that replies can be compared.
fn sorted(reply: Reply) -> Reply {
    match reply {
        Reply::Array(mut items) => {
            items.sort_by(|a, b| a.as_bytes().cmp(&b.as_bytes()));
            Reply::Array(items)
        }
        other => other,
    }
}

fn check_writer(one: &Promises, values: &Values, findings: &mut Findings) -> anyhow::Result<()> {
    for (key, number) in &one.strings {
        check_number(&one.string_key(*key), *number, values, findings)?;
    }
    for (key, members) in &one.members {
        let name = one.set_key(*key);
        let Some(Reply::Array(items)) = values.get(&name) else { bail!("{name} is not a set") };
        let held: Vec<u64> =
            items.iter().map(|item| parse(&name, item)).collect::<Result<_, _>>()?;
        for (member, result) in members {
            if *result == AttemptResult::Acknowledged && !held.contains(member) {
                findings.lost.push(format!("{name}: member {member}"));
            }
        }
        let unexpected = held.iter().find(|member| !members.contains_key(member));
        anyhow::ensure!(unexpected.is_none(), "{name} holds {unexpected:?}, never added");
    }
    for key in &one.deleted {
        let name = one.brief_key(*key);
        if values.get(&name) != Some(&Reply::Null) {
            findings.resurrected.push(name);
        }
    }
    Ok(())
}

fn check_counters(
    promises: &[Promises],
    values: &Values,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    for key in 0..COUNTERS_COUNT {
        let mut sum = Number::default();
        for held in promises.iter().filter_map(|one| one.counters.get(&key)) {
            sum.acknowledged += held.acknowledged;
            sum.attempted += held.attempted;
        }
        check_number(&counter_key(key), sum, values, findings)?;
    }
    Ok(())
}

/// Checks that an increasing number lies between its acknowledged and its attempted value.
fn check_number(
    key: &str,
    expected: Number,
    values: &Values,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let found = match values.get(key) {
        None | Some(Reply::Null) => 0,
        Some(reply) => parse(key, reply)?,
    };
    if found < expected.acknowledged {
        findings.lost.push(format!("{key}: {found} of {}", expected.acknowledged));
    }
    anyhow::ensure!(found <= expected.attempted, "{key} holds {found}, never written");
    Ok(())
}

fn parse(key: &str, reply: &Reply) -> anyhow::Result<u64> {
    let bytes = reply.as_bytes().with_context(|| format!("{key} is not a string"))?;
    Ok(String::from_utf8_lossy(bytes).parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::promises::Action;

    /// A writer with one acknowledged write of each kind.
    fn promised() -> Promises {
        let mut one = Promises::new(0);
        one.strings.insert(1, Number { acknowledged: 7, attempted: 9 });
        one.ended(&Action::Add { key: 2, member: 5 }, AttemptResult::Acknowledged);
        one.ended(&Action::Add { key: 2, member: 6 }, AttemptResult::InDoubt);
        one.ended(&Action::Count { key: 0 }, AttemptResult::Acknowledged);
        one.ended(&Action::Count { key: 0 }, AttemptResult::InDoubt);
        one.ended(&Action::Create { key: 3 }, AttemptResult::Acknowledged);
        one.ended(&Action::Delete { key: 3 }, AttemptResult::Acknowledged);
        one
    }

    fn bulk(text: &str) -> Reply {
        Reply::Bulk(text.into())
    }

    /// The replies of a correct node, with one replaced.
    fn values(key: &str, reply: Reply) -> Values {
        let mut values = Values::from([
            ("w0:string1".to_owned(), bulk("7")),
            ("w0:set2".to_owned(), Reply::Array(vec![bulk("5")])),
            ("w0:brief3".to_owned(), Reply::Null),
            ("counter0".to_owned(), bulk("1")),
        ]);
        values.insert(key.to_owned(), reply);
        values
    }

    fn check(key: &str, reply: Reply) -> anyhow::Result<Findings> {
        let (promises, values) = ([promised()], values(key, reply));
        let mut findings = Findings::default();
        check_writer(&promises[0], &values, &mut findings)?;
        check_counters(&promises, &values, &mut findings)?;
        Ok(findings)
    }

    #[test]
    fn a_correct_node_passes() {
        let kept = [("w0:string1", bulk("9")), ("counter0", bulk("2"))];
        for (key, reply) in kept {
            let findings = check(key, reply).unwrap();
            assert!(findings.lost.is_empty() && findings.resurrected.is_empty(), "{key}");
        }
    }

    #[test]
    fn lost_writes_are_detected() {
        let losses = [
            ("w0:string1", bulk("6")),
            ("w0:string1", Reply::Null),
            ("w0:set2", Reply::Array(vec![bulk("6")])),
            ("counter0", Reply::Null),
        ];
        for (key, reply) in losses {
            assert_eq!(check(key, reply.clone()).unwrap().lost.len(), 1, "{key} {reply:?}");
        }
    }

    #[test]
    fn resurrected_data_is_detected() {
        let findings = check("w0:brief3", bulk("brief")).unwrap();
        assert_eq!(findings.resurrected, ["w0:brief3"]);
    }

    #[test]
    fn values_never_written_are_detected() {
        let strange = [
            ("w0:string1", bulk("10")),
            ("w0:set2", Reply::Array(vec![bulk("5"), bulk("7")])),
            ("counter0", bulk("3")),
        ];
        for (key, reply) in strange {
            assert!(check(key, reply.clone()).is_err(), "{key} {reply:?}");
        }
    }
}
