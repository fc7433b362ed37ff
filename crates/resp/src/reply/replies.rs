//! A reply parser with its own input buffer.

use std::io;

use super::{ParsedReply, Reply, ReplyError, ReplyParser};
use crate::limits::ReplyLimits;

/// Bytes of one connection that were received and not yet taken as replies.
///
/// ```
/// use resp::{Replies, Reply, ReplyLimits};
///
/// let mut replies = Replies::new(ReplyLimits::default());
/// replies.receive(b"+PONG\r\n:");
/// assert_eq!(replies.take(), Ok(Some(Reply::Simple(b"PONG".to_vec()))));
/// assert_eq!(replies.take(), Ok(None));
/// replies.receive(b"7\r\n");
/// assert_eq!(replies.take(), Ok(Some(Reply::Integer(7))));
/// ```
#[derive(Debug)]
pub struct Replies {
    parser: ReplyParser,
    input: Vec<u8>,
    /// The consumed prefix of `input`, dropped when more bytes arrive.
    done: usize,
}

impl Replies {
    /// Starts at the first byte of a connection.
    #[must_use]
    pub const fn new(limits: ReplyLimits) -> Self {
        Self { parser: ReplyParser::new(limits), input: Vec::new(), done: 0 }
    }

    /// Appends received bytes.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.drain(..self.done);
        self.done = 0;
        self.input.extend_from_slice(bytes);
    }

    /// Receives what one read of a blocking stream gives. Returns its size, which is 0 at the end.
    ///
    /// A socket with a timeout fails a read at any signal, even one that is ignored, and when the
    /// process is stopped and continued. Such a read is repeated.
    ///
    /// # Errors
    /// The stream failed or timed out.
    pub fn receive_from(&mut self, stream: &mut dyn io::Read) -> io::Result<usize> {
        let mut buffer = [0; 64 * 1024];
        loop {
            match stream.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read.inspect(|size| self.receive(&buffer[..*size])),
            }
        }
    }

    /// Takes the next reply; `None` when more bytes are needed.
    ///
    /// # Errors
    /// The reply is malformed or exceeds a limit. Every later call returns the same error.
    pub fn take(&mut self) -> Result<Option<Reply>, ReplyError> {
        match self.parser.parse(&self.input[self.done..])? {
            ParsedReply::Complete { reply, consumed } => {
                self.done += consumed;
                Ok(Some(reply))
            }
            ParsedReply::Incomplete { consumed } => {
                self.done += consumed;
                Ok(None)
            }
        }
    }

    /// Returns the bytes that the parser has not consumed.
    #[must_use]
    pub fn pending(&self) -> &[u8] {
        &self.input[self.done..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Reads(Vec<io::Result<&'static [u8]>>);

    impl io::Read for Reads {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.remove(0)?.read(buffer)
        }
    }

    #[test]
    fn an_interrupted_read_is_repeated_and_one_that_timed_out_is_not() {
        let [interrupted, timed_out] = [io::ErrorKind::Interrupted, io::ErrorKind::WouldBlock];
        let stream =
            &mut Reads(vec![Err(interrupted.into()), Ok(b":7\r\n"), Err(timed_out.into())]);
        let mut replies = Replies::new(ReplyLimits::default());
        assert_eq!(replies.receive_from(stream).unwrap(), 4);
        assert_eq!(replies.take(), Ok(Some(Reply::Integer(7))));
        assert_eq!(replies.receive_from(stream).unwrap_err().kind(), timed_out);
    }
}
