//! The load that tests whole transactions and causal order: one more client at each endpoint.
//!
//! Each client moves money between accounts whose sum is 0. It also raises a number of its own, and
//! copies that of the next client: the copy is an effect, and the number its cause.

use std::time::Instant;

use resp::Reply;

use super::history::{Op, Outcome, Record};
use super::workload::{Plan, REFUSED_PAUSE, TIMEOUT, micros_since, number};
use crate::client::Client;
use crate::clock::{now, sleep};

const ACCOUNTS_COUNT: usize = 4;

impl Plan {
    /// Where the order holds only within a shard, the keys share a hash tag.
    fn ordered_key(&self, name: &str, number: usize) -> String {
        match self.is_ordered_across_shards {
            true => format!("{}:{name}:{number}", self.prefix),
            false => format!("{{{}}}:{name}:{number}", self.prefix),
        }
    }

    fn accounts(&self) -> Vec<String> {
        (0..ACCOUNTS_COUNT).map(|number| self.ordered_key("account", number)).collect()
    }

    /// A client's copy, and the number that it copies.
    fn copy_and_cause(&self, client: usize) -> [String; 2] {
        let next = (client + 1) % self.endpoints.len();
        [self.ordered_key("copy", client), self.ordered_key("number", next)]
    }

    /// All keys of this load.
    pub(super) fn ordered_keys(&self) -> Vec<String> {
        let pairs = (0..self.endpoints.len()).flat_map(|client| self.copy_and_cause(client));
        pairs.chain(self.accounts()).collect()
    }
}

/// Runs the client of one endpoint. Only its successful reads are recorded.
pub(super) fn run(plan: &Plan, index: usize, begun: Instant) -> Vec<Record> {
    let (mut records, mut client) = (Vec::new(), None);
    for round in (0..).take_while(|_| now() < begun + plan.duration) {
        client = client.or_else(|| Client::connect(&plan.endpoints[index], TIMEOUT).ok());
        let done = client.as_mut().and_then(|client| {
            write(plan, client, index, round)?;
            let accounts = plan.accounts();
            let pair = plan.copy_and_cause(round % plan.endpoints.len());
            for (op, keys) in [(Op::Sum, &accounts[..]), (Op::Lead, &pair[..])] {
                let (start_us, values) = (micros_since(begun), read(client, keys)?);
                let value = if op == Op::Sum { values.iter().sum() } else { values[0] - values[1] };
                records.push(Record {
                    process: format!("auditor {index}"),
                    endpoint: plan.endpoints[index].to_string(),
                    op,
                    key: keys[0].clone(),
                    value: Some(value),
                    start_us,
                    end_us: micros_since(begun),
                    outcome: Outcome::Ok,
                });
            }
            Some(())
        });
        client = client.filter(|_| done.is_some());
        sleep(if done.is_some() { plan.pause } else { REFUSED_PAUSE });
    }
    records
}

fn write(plan: &Plan, client: &mut Client, index: usize, round: usize) -> Option<()> {
    let accounts = plan.accounts();
    let [from, to] = [round, round + 1 + index % (ACCOUNTS_COUNT - 1)];
    let [from, to] = [from, to].map(|at| accounts[at % ACCOUNTS_COUNT].as_bytes());
    let own = plan.ordered_key("number", index);
    let commands: [&[&[u8]]; 5] =
        [&[b"MULTI"], &[b"DECR", from], &[b"INCR", to], &[b"EXEC"], &[b"INCR", own.as_bytes()]];
    commands.into_iter().try_for_each(|command| client.call(command).ok().map(drop))?;
    let [copy, cause] = plan.copy_and_cause(index);
    // The last increment may not have been acknowledged yet, and may be lost with its primary.
    let seen = read(client, &[cause])?[0] - 1;
    client.call(&[b"SET", copy.as_bytes(), seen.to_string().as_bytes()]).ok().map(drop)
}

/// Reads numbers at one moment; a key that is not there counts as 0.
fn read(client: &mut Client, keys: &[String]) -> Option<Vec<i64>> {
    let args = [&b"MGET"[..]].into_iter().chain(keys.iter().map(String::as_bytes));
    let Reply::Array(values) = client.call(&args.collect::<Vec<_>>()).ok()? else { return None };
    let values = values.iter().map(|value| Some(number(value).ok()?.unwrap_or(0)));
    values.collect::<Option<Vec<_>>>().filter(|values| values.len() == keys.len())
}
