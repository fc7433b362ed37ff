//! Redis commands over HTTP, for the dashboard's console.
//!
//! A request is one connection to the Redis port, through a pipe, as the request's user. So the
//! commands meet the same permissions and limits as any client's.
//!
//! Invariant: a successful response has a reply for each command.

use std::time::Duration;

use api::{CallError, PortRole};
use http::{Problem, Response};
use resp::{Limits, Parsed, Parser, Replies, ReplyLimits};

use super::Http;
use super::port::HttpClient;
use crate::pipe::Pipe;
use crate::platform::unless;

/// How long the commands of one request may take, and the most bytes of their replies.
const TIMEOUT: Duration = Duration::from_secs(30);
const REPLIES_SIZE_MAX: usize = 16 << 20;

const WINDOW_SIZE: usize = 256 << 10;

/// Ends the connection after the last command. Closing its input would end a blocked command too.
const QUIT: &[u8] = b"QUIT\r\n";
const QUIT_REPLY: &[u8] = b"+OK\r\n";

impl Http {
    pub(super) async fn run_commands(
        &self,
        mut commands: Vec<u8>,
        user: &str,
        client: &HttpClient<'_>,
    ) -> Result<Response, Problem> {
        // The last line of inline commands needs no line end.
        if !commands.starts_with(b"*") {
            commands.push(b'\n');
        }
        let commands_count = count_commands(&commands)?;
        let (pipe, host_end) = Pipe::connect_as(WINDOW_SIZE, client.address, Some(user.into()));
        pipe.send(&commands);
        pipe.send(QUIT);
        self.clients.admit(host_end, PortRole::Standalone);
        let platform = &*self.shared.platform;
        let replies = unless(read_all(&pipe, client), client.socket.abandoned(platform));
        let replies = platform.timeout(TIMEOUT, replies).await.flatten();
        let mut replies = replies.ok_or_else(|| Problem::unfinished("the limit is 30 s"))??;
        if count_replies(&replies) <= commands_count || !replies.ends_with(QUIT_REPLY) {
            return Err(Problem::unfinished("the connection was closed before the last reply"));
        }
        replies.truncate(replies.len() - QUIT_REPLY.len());
        Ok(Response::new(200, "application/octet-stream", replies))
    }
}

async fn read_all(pipe: &Pipe, client: &HttpClient<'_>) -> Result<Vec<u8>, Problem> {
    let mut replies = Vec::new();
    let mut charge = client.account.charge();
    loop {
        pipe.readable().await;
        if !pipe.receive(&mut replies) {
            return Ok(replies);
        }
        if replies.len() > REPLIES_SIZE_MAX || charge.resize(replies.len()).is_err() {
            return Err(CallError::AnswerNotKept.into());
        }
    }
}

fn count_commands(mut bytes: &[u8]) -> Result<usize, Problem> {
    let mut parser = Parser::new(Limits::default());
    let mut count = 0;
    loop {
        match parser.parse(bytes).map_err(|error| Problem::bad_body(&error.to_string()))? {
            Parsed::Command { consumed, .. } => bytes = &bytes[consumed..],
            Parsed::Incomplete { consumed } if consumed == bytes.len() => return Ok(count),
            Parsed::Incomplete { .. } => return Err(Problem::bad_body("a command is cut off")),
        }
        count += 1;
    }
}

fn count_replies(bytes: &[u8]) -> usize {
    let mut replies = Replies::new(ReplyLimits::default());
    replies.receive(bytes);
    std::iter::from_fn(|| replies.take().ok()?).count()
}
