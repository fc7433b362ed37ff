//! A client's connection to a simulated process. Requests and replies are bytes, as on a socket.

use fastrand::Rng;
use host::Host;
use host::Pipe;
use host::platform::Stream;
use resp::{ParsedReply, Protocol, Reply, ReplyLimits, ReplyParser, Writer};

use crate::world::World;

/// The client's end. Dropping it hangs up.
pub(crate) struct Connection {
    /// The machine at the other end.
    pub(crate) at: usize,
    stream: Pipe,
    input: Vec<u8>,
    parser: ReplyParser,
}

impl World<'_> {
    /// Connects to a port of a machine; `None` if it is down.
    pub(crate) fn connect_to(
        &mut self,
        at: usize,
        port: fn(&Host, Box<dyn Stream>),
    ) -> Option<Connection> {
        if self.machines[at].is_stopping() {
            return None;
        }
        let (stream, accepted) = Pipe::connect(self.setup.window_size);
        port(&self.machines[at].awake(self.now)?.host, accepted);
        let parser = ReplyParser::new(ReplyLimits::default());
        Some(Connection { at, stream, input: Vec::new(), parser })
    }

    /// A machine of a datacenter, which may be down.
    pub(super) fn any_of(&self, datacenter: usize, rng: &mut Rng) -> usize {
        rng.usize(self.setup.nodes_of(datacenter % self.setup.datacenters.len()))
    }

    /// Sends commands together. Their words are separated by spaces.
    pub(crate) fn send(&mut self, connection: &Connection, lines: &[impl AsRef<str>]) {
        self.log(connection.at, || {
            format!("<- {:?}", Vec::from_iter(lines.iter().map(AsRef::as_ref)))
        });
        connection.send(lines);
        self.reschedule_wake(connection.at);
    }

    pub(crate) fn send_bytes(&mut self, connection: &Connection, bytes: &[u8]) {
        connection.stream.send(bytes);
        self.reschedule_wake(connection.at);
    }

    /// Closes a connection, and lets its process notice.
    pub(super) fn hang_up(&mut self, connection: Connection) {
        let at = connection.at;
        drop(connection);
        self.reschedule_wake(at);
    }
}

impl Connection {
    /// Like [`World::send`]; [`World::reschedule_wake`] must follow.
    pub(crate) fn send(&self, lines: &[impl AsRef<str>]) {
        self.stream.send(&encode(lines));
    }

    /// The next reply, if all of it has arrived.
    pub(crate) fn reply(&mut self) -> Option<Reply> {
        self.stream.receive(&mut self.input);
        if self.input.is_empty() {
            return None;
        }
        let (reply, consumed) = match self.parser.parse(&self.input) {
            Ok(ParsedReply::Complete { reply, consumed }) => (Some(reply), consumed),
            Ok(ParsedReply::Incomplete { consumed }) => (None, consumed),
            Err(error) => panic!("{error}: {}", self.input.escape_ascii()),
        };
        self.input.drain(..consumed);
        reply
    }

    /// All that the node has sent, once it has closed the connection.
    pub(super) fn response(&mut self) -> Option<String> {
        self.stream.receive(&mut self.input);
        self.is_closed().then(|| String::from_utf8_lossy(&self.input).into_owned())
    }

    /// Whether the node has closed the connection, or its process is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.stream.is_closed()
    }
}

pub(super) fn encode(lines: &[impl AsRef<str>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = Writer::new(&mut bytes, Protocol::Resp2);
    for line in lines {
        writer.array(line.as_ref().split(' ').count());
        line.as_ref().split(' ').for_each(|word| writer.bulk(word.as_bytes()));
    }
    bytes
}

/// A reply as one line, in which a null is `nil` and an error begins with `-`.
pub(crate) fn show(reply: &Reply) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match reply {
        Reply::Array(all) | Reply::Push(all) => {
            format!("[{}]", all.iter().map(show).collect::<Vec<_>>().join(" "))
        }
        Reply::Error(error) => format!("-{}", text(error)),
        Reply::Integer(number) => number.to_string(),
        other => other.as_bytes().map_or_else(|| "nil".into(), text),
    }
}
