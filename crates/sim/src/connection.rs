//! A client's connection to a simulated process. Requests and replies are bytes, as on a socket.

use host::simulated::SimStream;
use resp::{ParsedReply, Protocol, Reply, ReplyLimits, ReplyParser, Writer};

use crate::world::World;

/// The client's end. Dropping it hangs up.
pub(crate) struct Connection {
    /// The machine at the other end.
    pub(crate) at: usize,
    stream: SimStream,
    input: Vec<u8>,
    parser: ReplyParser,
}

impl World<'_> {
    /// Connects to the Redis port of a machine; `None` if it is down.
    pub(crate) fn connect_client(&mut self, at: usize) -> Option<Connection> {
        let (stream, accepted) = SimStream::connect(self.setup.window_size);
        self.machines[at].awake(self.now)?.host.accept_redis(accepted);
        let parser = ReplyParser::new(ReplyLimits::default());
        Some(Connection { at, stream, input: Vec::new(), parser })
    }
}

impl Connection {
    /// Sends a command, whose words are separated by spaces. [`World::reschedule_wake`] follows.
    pub(crate) fn send(&self, line: &str) {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes, Protocol::Resp2);
        writer.array(line.split(' ').count());
        line.split(' ').for_each(|word| writer.bulk(word.as_bytes()));
        self.stream.send(&bytes);
    }

    /// The next reply, if all of it has arrived.
    pub(crate) fn reply(&mut self) -> Option<Reply> {
        self.stream.receive(&mut self.input);
        if self.input.is_empty() {
            return None;
        }
        let (reply, consumed) = match self.parser.parse(&self.input) {
            Ok(ParsedReply::Complete { reply, consumed }) => (Some(reply), consumed),
            Ok(ParsedReply::Incomplete { consumed, .. }) => (None, consumed),
            Err(error) => panic!("{error}: {}", self.input.escape_ascii()),
        };
        self.input.drain(..consumed);
        reply
    }

    /// Whether the node has closed the connection, or its process is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.stream.is_closed()
    }
}
