//! One request for the feed: a long poll, or a stream of server-sent events.
//!
//! Bound: a reader holds one part of the feed at a time, and is dropped if it takes nothing for a
//! while. Its rights are asked for again every few seconds.

use std::io::{self, BufWriter, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::bail;
use archive::{Change, ChangeReader, Error, Position};
use causality::Millis;
use http::documents::changes::Changes;
use http::{
    ChangesQuery, Limits, Parsed, Parser, Persistence, Problem, Query, Request, Response, Shape,
    Step,
};
use serde_json::json;
use server::tls::Stream;

use super::access::Rights;
use super::serve::{FeedServer, POLL};
use super::{Filter, Start, document, text};
use crate::clock;

const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
const HEAD_SIZE_MAX: usize = 64 << 10;
/// How long rights are relied on, and how often an idle stream says where it is.
const INTERVAL: Duration = Duration::from_secs(5);
/// The bucket is looked at so often in any case, since another archiver may be writing the feed.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A reader, and what it may see.
struct Session<'a> {
    server: &'a FeedServer,
    query: ChangesQuery,
    filter: Filter,
    authorization: Option<&'a str>,
    rights: (Instant, Rights),
}

/// A response that ends a request.
#[derive(Debug, thiserror::Error)]
#[error("refused")]
struct Refusal(Response);

/// Answers one request. `heard` is called when its user is known.
pub(super) fn serve(
    server: &FeedServer,
    socket: TcpStream,
    heard: &dyn Fn(),
) -> anyhow::Result<()> {
    socket.set_read_timeout(Some(HEAD_TIMEOUT))?;
    socket.set_write_timeout(Some(WRITE_TIMEOUT))?;
    socket.set_nodelay(true)?;
    let mut stream = server::tls::accept(socket, server.tls.as_ref())?;
    let answered = read_request(&mut stream).and_then(|request| {
        let mut session = Session::open(server, &request)?;
        let _place = server.admit().ok_or_else(|| refuse(Problem::busy("too many readers")))?;
        heard();
        let start =
            String::from_utf8_lossy(session.query.from.as_deref().unwrap_or(b"now")).parse();
        match start.map_err(|why| refuse(Problem::bad_parameter(&format!("from: {why}"))))? {
            start if session.query.is_stream => session.stream(start, &mut stream).map(|()| None),
            Start::Data => {
                bail!(refuse(Problem::bad_parameter("from=data needs Accept: text/event-stream")))
            }
            start => session.poll(start).map(Some),
        }
    });
    let mut out = Vec::new();
    let response = answered.or_else(|error| response_to(error).map(Some))?;
    response.inspect(|response| response.encode(Shape::Whole, Persistence::Close, &mut out));
    Ok(stream.write_all(&out).and_then(|()| stream.flush())?)
}

impl<'a> Session<'a> {
    fn open(server: &'a FeedServer, request: &'a Request) -> anyhow::Result<Self> {
        let route = http::find_route(request, &server.origins).map_err(refuse)?;
        let query = match http::begin(request, &route, "", Millis(0), &Default::default()) {
            Step::Query(Query::Changes(query)) => query,
            Step::Reply(response) if response.status == 400 => bail!(Refusal(response)),
            _ => bail!(refuse(Problem::not_found("an archiver serves only /v1/changes"))),
        };
        let authorization = request.header("authorization");
        if authorization.is_none() {
            server.origins.admit_without_password(request).map_err(refuse)?;
        }
        let rights = (clock::now(), server.authority.ask(&query, authorization).map_err(Refusal)?);
        let filter = Filter { keyspace: Some(query.keyspace), pattern: query.pattern.clone() };
        Ok(Self { server, query, filter, authorization, rights })
    }

    /// Answers with the first changes that there are, or with none after the wait.
    fn poll(&mut self, start: Start) -> anyhow::Result<Response> {
        let end = clock::now() + Duration::from_millis(self.query.wait_ms);
        let (mut reader, mut changes) = (self.reader(start, &mut |_, _| Ok(()))?, Vec::new());
        while changes.is_empty() {
            let read = self.next(&mut reader, end)?;
            let is_over = read.is_none() || clock::now() >= end + INTERVAL;
            changes
                .extend(read.into_iter().flatten().map(|(at, change)| document(Some(at), change)));
            if is_over {
                break;
            }
        }
        Ok(Response::json(200, &Changes { changes, next: reader.position().to_string() }))
    }

    fn stream(&mut self, start: Start, stream: &mut Box<dyn Stream>) -> anyhow::Result<()> {
        let (mut out, server) = (BufWriter::new(stream), self.server);
        let busy = || refuse(Problem::busy("another reader is getting all data"));
        let turn = (start == Start::Data).then(|| server.reading_data.try_lock()).transpose();
        let turn = turn.map_err(|_| busy())?;
        let early = turn.is_none().then(|| self.reader(start, &mut |_, _| Ok(()))).transpose()?;
        let mut head = Vec::new();
        Response::new(200, "text/event-stream", Vec::new()).encode(
            Shape::Endless,
            Persistence::Close,
            &mut head,
        );
        out.write_all(&head)?;
        let reader = early.map_or_else(|| self.send_data(&mut out), Ok);
        drop(turn);
        let Err(error) = reader.and_then(|reader| self.send_changes(reader, &mut out));
        let problem = response_to(error)?.body;
        write!(out, "event: error\ndata: {}\n\n", String::from_utf8_lossy(&problem))?;
        Ok(out.flush()?)
    }

    fn send_data(&mut self, out: &mut impl io::Write) -> anyhow::Result<ChangeReader> {
        out.write_all(b"event: reset\ndata: {}\n\n").and_then(|()| out.flush())?;
        self.reader(Start::Data, &mut |session, change| {
            if session.rights()?.admits(&change) {
                write!(out, "event: change\ndata: {}\n\n", text(&document(None, change)))?;
            }
            Ok(())
        })
    }

    fn send_changes(
        &mut self,
        mut reader: ChangeReader,
        out: &mut impl io::Write,
    ) -> anyhow::Result<std::convert::Infallible> {
        let (mut told_at, mut is_untold) = (clock::now(), true);
        loop {
            // Between two objects every transaction is whole.
            let position = reader.position();
            if position.is_between_objects() && (is_untold || clock::now() >= told_at + INTERVAL) {
                let data = json!({ "position": position.to_string() });
                write!(out, "id: {position}\nevent: position\ndata: {data}\n\n")?;
                (told_at, is_untold) = (clock::now(), false);
            }
            out.flush()?;
            for (at, change) in
                self.next(&mut reader, clock::now() + INTERVAL)?.into_iter().flatten()
            {
                write!(
                    out,
                    "id: {at}\nevent: change\ndata: {}\n\n",
                    text(&document(Some(at), change))
                )?;
                is_untold = true;
            }
        }
    }

    fn reader(
        &mut self,
        start: Start,
        emit: &mut dyn FnMut(&mut Self, Change) -> anyhow::Result<()>,
    ) -> anyhow::Result<ChangeReader> {
        let FeedServer { archive, scratch, written_count, .. } = self.server;
        let filter = Filter { pattern: self.filter.pattern.clone(), ..self.filter };
        let position =
            start.position(archive, (&filter, scratch), &mut |change| emit(self, change))?;
        let reader = ChangeReader::new(archive.clone(), position)?;
        if position.object() != written_count.load(Ordering::Relaxed) {
            reader.check()?;
        }
        Ok(reader)
    }

    /// Reads the next part of the feed; `None` if there is none by `end`.
    fn next(
        &mut self,
        reader: &mut ChangeReader,
        end: Instant,
    ) -> anyhow::Result<Option<Vec<(Position, Change)>>> {
        loop {
            let written_count = self.server.written_count.load(Ordering::Relaxed);
            if let Some(mut changes) = reader.read()? {
                changes.retain(|(_, change)| self.filter.admits(change));
                let rights = self.rights()?;
                changes.retain(|(_, change)| rights.admits(change));
                return Ok(Some(changes));
            }
            if reader.position().object() < written_count {
                reader.check()?;
            }
            if clock::now() >= end {
                return Ok(None);
            }
            let look_at = end.min(clock::now() + LOOK_INTERVAL);
            while clock::now() < look_at
                && self.server.written_count.load(Ordering::Relaxed) == written_count
            {
                clock::sleep(POLL);
            }
        }
    }

    fn rights(&mut self) -> anyhow::Result<&Rights> {
        if clock::now() >= self.rights.0 + INTERVAL {
            let asked = self.server.authority.ask(&self.query, self.authorization);
            self.rights = (clock::now(), asked.map_err(Refusal)?);
        }
        Ok(&self.rights.1)
    }
}

fn read_request(stream: &mut Box<dyn Stream>) -> anyhow::Result<Box<Request>> {
    let mut parser = Parser::new(Limits { head_size_max: HEAD_SIZE_MAX, body_size_max: 0 });
    let (mut bytes, mut buffer, end) = (Vec::new(), [0; 4096], clock::now() + HEAD_TIMEOUT);
    while clock::now() < end {
        match stream.read(&mut buffer)? {
            0 => break,
            count => bytes.extend_from_slice(&buffer[..count]),
        }
        match parser.parse(&bytes).map_err(|error| refuse(error.into()))? {
            Parsed::Complete { request, .. } => return Ok(request),
            Parsed::Incomplete { consumed, .. } => drop(bytes.drain(..consumed)),
        }
    }
    bail!(refuse(Problem::too_slow()))
}

fn refuse(problem: Problem) -> Refusal {
    Refusal(problem.response())
}

/// What a reader is told of an error; one of its own connection stays an error.
fn response_to(error: anyhow::Error) -> anyhow::Result<Response> {
    match error.downcast::<Refusal>() {
        Ok(Refusal(response)) => Ok(response),
        Err(error) => match error.downcast_ref::<Error>() {
            Some(Error::Gone(why)) => Ok(Problem::position_gone(why).response()),
            None if error.is::<io::Error>() => Err(error),
            _ => Ok(Problem::not_ready(&format!("{error:#}")).response()),
        },
    }
}
