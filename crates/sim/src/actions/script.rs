//! Runs actions as Lua scripts, which must give the same results under all faults.

use api::{Call, CallError, ListEnd, ListOperation, Operation, Outcome, PushRule};
use resp::Reply;

/// Calls a command once per key; returns its reply, or a list of replies for several keys.
const SCRIPT: &str = "
local replies = {}
for number, key in ipairs(KEYS) do
  replies[number] = redis.call(ARGV[1], key, unpack(ARGV, 2))
end
if #KEYS == 1 then return replies[1] end
return replies";

/// The script equivalent to a call, if one gives the same reply.
pub(crate) fn scripted(call: &Call, only_shard: bool, shard_count: u16) -> Option<Call> {
    let (keys, arguments) = match &call.operation {
        Operation::Batch(batch) => {
            let mut parts = batch.parts.iter();
            let first = parts.next().filter(|_| batch.parts.len() == 2)?;
            let second = parts.next().filter(|part| part.operation == first.operation)?;
            (vec![first.key.clone(), second.key.clone()], arguments(&first.operation)?)
        }
        operation => (vec![call.key.clone()], arguments(operation)?),
    };
    let head = [b"EVAL".to_vec(), SCRIPT.into(), keys.len().to_string().into()];
    let command: Vec<_> = head.into_iter().chain(keys).chain(arguments).collect();
    let database = call.keyspace.0.checked_sub(1)?;
    let levels = [call.read, call.write];
    let shard = only_shard.then_some(shard_count);
    let operation = redis::script_operation(&command, database, levels, (&call.key, shard));
    Some(Call { operation, ..call.clone() })
}

/// The Redis command for an operation, without its key; `None` if there is no equivalent here.
fn arguments(operation: &Operation) -> Option<Vec<Vec<u8>>> {
    let with = |name: &str, rest: Vec<Vec<u8>>| {
        Some([name.as_bytes().to_vec()].into_iter().chain(rest).collect())
    };
    match operation {
        Operation::Get => with("GET", Vec::new()),
        Operation::Increment { by } => with("INCRBY", vec![by.to_string().into()]),
        Operation::Set { value, lifetime: api::Lifetime::Forever, .. } => {
            with("SET", vec![value.clone()])
        }
        Operation::Delete => with("DEL", Vec::new()),
        Operation::SetAdd { members } => with("SADD", members.clone()),
        Operation::SetRemove { members } => with("SREM", members.clone()),
        Operation::SetMembers => with("SMEMBERS", Vec::new()),
        Operation::MapIncrement { field, by } => {
            with("HINCRBY", vec![field.clone(), by.to_string().into()])
        }
        Operation::List(ListOperation::Push { end, values, rule: PushRule::Always }) => {
            with(if *end == ListEnd::Front { "LPUSH" } else { "RPUSH" }, values.clone())
        }
        Operation::List(ListOperation::Range { start: 0, stop: -1 }) => {
            with("LRANGE", vec![b"0".to_vec(), b"-1".to_vec()])
        }
        _ => None,
    }
}

/// Converts a script's reply to the outcome of the equivalent call.
pub(crate) fn outcome_of(outcome: Outcome) -> Outcome {
    let Outcome::Value(reply) = &outcome else { return outcome };
    outcome_of_reply(crate::applications::parse(reply))
}

fn outcome_of_reply(reply: Reply) -> Outcome {
    match reply {
        Reply::Integer(value) => Outcome::Integer(value),
        Reply::Bulk(value) => Outcome::Value(value),
        Reply::Null | Reply::NullArray => Outcome::Nothing,
        Reply::Error(text) => {
            Outcome::Failed(CallError::Elsewhere(String::from_utf8_lossy(&text).into_owned()))
        }
        Reply::Array(elements) => {
            let value = |element: &Reply| match element {
                Reply::Bulk(value) => Some(value.clone()),
                _ => None,
            };
            match elements.iter().map(value).collect() {
                Some(values) => Outcome::Values(values),
                None => Outcome::Batch(elements.into_iter().map(outcome_of_reply).collect()),
            }
        }
        _ => Outcome::Done,
    }
}
