//! One connection in a test: a session, a clock that the test moves, and a view of three nodes.

use std::assert_matches;

use api::{Call, Outcome};
use causality::{Millis, NodeId};
use redis::{
    ClientId, ClusterNode, ClusterView, Liveness, Now, PlainCommand, Prepared, Query, Session,
    SlotRange, Step,
};
use resp::{Limits, Parsed, Parser, Writer};

use crate::lone::{Lone, hub_with_atomicity_per_shard};

pub(crate) const NOW: Millis = Millis(1_700_000_000_000);

pub(crate) struct Client {
    pub(crate) session: Session,
    pub(crate) view: ClusterView,
    pub(crate) now: Millis,
}

/// A command's immediate result.
#[derive(Debug)]
pub(crate) enum Begun {
    Replied(Vec<u8>),
    Closed(Vec<u8>),
    Called(Vec<Call>, redis::Pending),
    Asked(Query),
}

impl Client {
    pub(crate) fn new() -> Self {
        let (peer, local) = ("10.0.0.9:5000".to_owned(), "10.0.0.1:7001".to_owned());
        let mut session = Session::new(ClientId(7), peer, local, Now::at(NOW.minus(9_500)).instant);
        session.enter(hub_with_atomicity_per_shard());
        Self { session, view: view(), now: NOW }
    }

    pub(crate) fn of_cluster() -> Self {
        let client = Self::new();
        Self { session: client.session.at_port(api::PortRole::Cluster), ..client }
    }

    pub(crate) fn begin(&mut self, line: &str) -> Begun {
        self.begin_args(line, &words(line))
    }

    /// Starts a command; `line` names it in failures.
    fn begin_args(&mut self, line: &str, args: &[Vec<u8>]) -> Begun {
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        let mut out = Vec::new();
        let protocol = self.session.protocol();
        let mut writer = Writer::new(&mut out, protocol);
        let in_place = self.prepare(&args);
        let step =
            redis::begin(&mut self.session, &args, Now::at(self.now), &self.view, &mut writer);
        if let Some((_, Prepared::Borrowed(call, _))) = in_place {
            let Step::Calls { calls, .. } = &step else { panic!("{line} makes no call") };
            assert_eq!(*calls, [call.into_owned()], "{line}");
        }
        match step {
            Step::Reply => Begun::Replied(out),
            Step::Close => Begun::Closed(out),
            Step::Query(Query::SetParameters(pairs)) => {
                for (name, value) in pairs {
                    self.session.hub().set(&name, &value).expect("the command has checked it");
                }
                Begun::Replied(b"+OK\r\n".to_vec())
            }
            Step::Query(Query::Clients(order)) => {
                let found = order.run(self.session.hub(), Now::at(self.now).instant);
                order.write_reply(&found, &mut Writer::new(&mut out, protocol));
                Begun::Replied(out)
            }
            Step::Query(question) => Begun::Asked(question),
            Step::Wait(blocked) => {
                // There is no other client that could supply data.
                let mut writer = Writer::new(&mut out, protocol);
                blocked.write_timeout(&mut writer);
                Begun::Replied(out)
            }
            Step::Calls { calls, pending } => {
                assert!(out.is_empty(), "the reply of {line} begins before its outcomes");
                Begun::Called(calls, pending)
            }
        }
    }

    /// Answers a command that needs no call.
    pub(crate) fn local(&mut self, line: &str) -> String {
        match self.begin(line) {
            Begun::Replied(out) => escape(&out),
            other => panic!("{line} is answered at once, not {other:?}"),
        }
    }

    /// Prepares a command as for running in place, if its call borrows.
    fn prepare<'a>(&mut self, args: &[&'a [u8]]) -> Option<(PlainCommand<'a>, Prepared<'a>)> {
        let rules = self.session.plain_rules()?;
        let command = rules.find(args).filter(|it| it.borrows() && !it.is_on_each())?;
        let now = Now::at(self.now);
        Some((command, rules.prepare(&mut self.session, &command, args, now, &self.view)?))
    }

    /// Runs a command on a node, in as many rounds as it takes.
    pub(crate) fn execute(&mut self, line: &str, node: &mut Lone) -> String {
        escape(&self.reply_to(line, node))
    }

    /// Does the same, and returns the bytes as they are.
    pub(crate) fn reply_to(&mut self, line: &str, node: &mut Lone) -> Vec<u8> {
        let args = words(line);
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        let in_place = self.prepare(&args);
        let protocol = self.session.protocol();
        let mut from_row = Vec::new();
        if let Some((_, Prepared::Borrowed(call, reply))) = &in_place
            && let Some(item) = reply.item_of(call)
        {
            let writer = &mut Writer::new(&mut from_row, protocol);
            node.read_point((call, item), |found| reply.write_item(found, writer));
        }
        let begun = self.begin(line);
        let reply = self.complete(line, begun, in_place, node);
        assert!(from_row.is_empty() || from_row == reply, "{line}: {}", escape(&reply));
        reply
    }

    /// Runs a command that has no fast path, with arguments that do not fit on a line.
    pub(crate) fn reply_to_args(&mut self, args: &[impl AsRef<[u8]>], node: &mut Lone) -> Vec<u8> {
        let words: Vec<Vec<u8>> = args.iter().map(|arg| arg.as_ref().into()).collect();
        let name = escape(&words[0]);
        let begun = self.begin_args(&name, &words);
        self.complete(&name, begun, None, node)
    }

    fn complete(
        &self,
        line: &str,
        begun: Begun,
        in_place: Option<(PlainCommand<'_>, Prepared<'_>)>,
        node: &mut Lone,
    ) -> Vec<u8> {
        let (mut calls, mut pending) = match begun {
            Begun::Replied(out) | Begun::Closed(out) => return out,
            Begun::Called(calls, pending) => (calls, pending),
            Begun::Asked(question) => panic!("{line} asks the driver {question:?}"),
        };
        loop {
            let outcomes: Vec<_> = calls.into_iter().map(|call| node.execute(call)).collect();
            let mut out = Vec::new();
            let mut writer = Writer::new(&mut out, resp::Protocol::Resp2);
            match redis::finish(pending, &outcomes, &mut writer) {
                Step::Calls { calls: more, pending: next } => (calls, pending) = (more, next),
                Step::Reply => {
                    if let Some((command, prepared)) = in_place {
                        let mut told = Vec::new();
                        let writer = &mut Writer::new(&mut told, self.session.protocol());
                        let client = (&self.session, &self.view);
                        Prepared::finish(
                            &mut Some(prepared),
                            client,
                            command.row,
                            &outcomes[0],
                            writer,
                        );
                        assert_eq!(escape(&told), escape(&out), "{line}");
                    }
                    return out;
                }
                Step::Wait(blocked) => {
                    let mut writer = Writer::new(&mut out, resp::Protocol::Resp2);
                    blocked.write_timeout(&mut writer);
                    return out;
                }
                other => panic!("{line} ended with {other:?}"),
            }
        }
    }
}

pub(crate) fn finish(pending: redis::Pending, outcomes: &[Outcome]) -> String {
    let mut out = Vec::new();
    // The pending command remembers the protocol that it arrived in.
    let mut writer = Writer::new(&mut out, resp::Protocol::Resp2);
    let step = redis::finish(pending, outcomes, &mut writer);
    assert_matches!(step, Step::Reply);
    escape(&out)
}

/// Splits a line as the server would: quotes and escapes are those of inline commands.
pub(crate) fn words(line: &str) -> Vec<Vec<u8>> {
    // Plain words may be longer than an inline command.
    if !line.contains(['"', '\'']) {
        return line.split_ascii_whitespace().map(Vec::from).collect();
    }
    let mut parser = Parser::new(Limits::default());
    let buffer = format!("{line}\r\n").into_bytes();
    let parsed = parser.parse(&buffer).expect("a line of a test is a valid command");
    let Parsed::Command { command, consumed } = parsed else {
        panic!("{line:?} is a whole command");
    };
    assert_eq!(consumed, buffer.len());
    command.iter().map(<[u8]>::to_vec).collect()
}

/// Shows bytes as the transcripts write them.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let show = |byte: &u8| match byte {
        b'\r' => "\\r".to_owned(),
        b'\n' => "\\n".to_owned(),
        b'\\' => "\\\\".to_owned(),
        b' '..=b'~' => char::from(*byte).to_string(),
        other => format!("\\x{other:02x}"),
    };
    bytes.iter().map(show).collect()
}

pub(crate) fn view() -> ClusterView {
    let node = |id: u32, liveness| ClusterNode {
        is_near: true,
        id: NodeId(id),
        host: format!("10.0.0.{id}"),
        port: 7001,
        ports: api::RolePorts { sentinel: None, cluster: Some(7001) },
        peer_port: 9001,
        liveness,
    };
    let range = |first, last, owners: &[u32]| SlotRange {
        first,
        last,
        owners: owners.iter().copied().map(NodeId).collect(),
    };
    ClusterView {
        has_one_primary: false,
        has_one_datacenter: true,
        command_elements_max: usize::MAX,
        me: NodeId(1),
        process: 4711,
        incarnation: causality::Incarnation(2),
        started: Now::at(NOW.minus(90_061_000)).instant,
        nodes: vec![node(1, Liveness::Up), node(2, Liveness::Up), node(3, Liveness::Down)],
        shard_count: 16,
        ranges: vec![
            range(0, 8191, &[1, 2]),
            range(8192, 8192, &[3, 1]),
            range(8193, 16383, &[1, 2]),
        ],
    }
}
