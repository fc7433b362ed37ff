//! Requests for the feed: long polls, and streams of server-sent events. Connections, their limits
//! and the checks of `Origin` and `Host` are those of a node's port ([`HttpPort`]).
//!
//! Invariant: nothing is sent unless a node has just confirmed the rights with which the request
//! began. Bound: a reader holds one part of the feed at a time, which is charged to its connection,
//! and is dropped if it takes nothing for a while.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use archive::{Archive, Change, ChangeReader, Error, Position};
use causality::Millis;
use host::platform::Platform;
use host::{EventWriter, HttpAnswer, HttpClient, HttpOptions, HttpPort, HttpService, Throttle};
use http::documents::changes::{self as documents, Changes, FeedAccess};
use http::{ChangesQuery, ParseError, Problem, Query, Request, Response, Step};
use redis::{Account, MemoryBudget, MemoryLimits};
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::access::{Claim, Grant, Grants, LEASE, may_read, wrong_credentials};
use super::lane::Lane;
use super::{Filter, Start, document, text};
use crate::backup::scratch::ScratchPlace;
use crate::clock;

/// The most readers at a time.
const READERS_COUNT_MAX: usize = 256;
/// The most reads of the bucket at a time.
const READS_COUNT_MAX: usize = 16;
/// What all readers together may hold. One change has room: two values, in base 64.
const MEMORY_SIZE_MAX: usize = 1 << 30;
/// Events are sent in pieces of about this size, each within the timeout.
const PIECE_SIZE: usize = 64 << 10;
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often an idle stream says where it is, and for how long a poll skips changes after its wait.
const INTERVAL: Duration = Duration::from_secs(5);
/// The bucket is looked at so often in any case, since another archiver may be writing the feed.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// What answers at the feed's port.
pub(super) struct FeedService {
    port: HttpPort,
    throttle: Rc<Throttle>,
    grants: Grants,
    source: Arc<Source>,
    reads: Lane,
    readers: Arc<Semaphore>,
    /// Held while a reader gets all data, which takes a copy of it.
    data_reader: Arc<Semaphore>,
}

/// Where the feed is read.
pub(super) struct Source {
    pub(super) archive: Archive,
    pub(super) scratch: ScratchPlace,
    /// How many objects of the log have their changes.
    pub(super) written_count: watch::Receiver<u64>,
}

/// A stream that is about to begin.
pub(super) struct Subscription {
    session: Session,
    beginning: Beginning,
}

enum Beginning {
    At(Cursor),
    Data(OwnedSemaphorePermit),
}

/// A reader that has been let in.
struct Session {
    grant: Rc<Grant>,
    view: Arc<View>,
    account: Account,
    _place: OwnedSemaphorePermit,
}

/// What a reader wants, and what it may see.
struct View {
    filter: Filter,
    rights: Arc<FeedAccess>,
}

/// A place in the feed, which is lent to the threads that read.
#[derive(Clone)]
struct Cursor(Arc<Mutex<ChangeReader>>);

/// Turns changes, and the position after them, into pieces of text; into none if there are none.
type Render = fn(Vec<documents::Change>, Position) -> Vec<String>;

/// Why a stream ends.
enum Ending {
    /// The reader is told.
    Refused(Problem),
    /// The reader is gone or too slow, and comes again with its position.
    Lost(io::Error),
}

impl FeedService {
    pub(super) fn new(
        platform: Rc<dyn Platform>,
        options: HttpOptions,
        grants: Grants,
        source: Source,
    ) -> Self {
        let limits = MemoryLimits { client: MEMORY_SIZE_MAX, all: MEMORY_SIZE_MAX };
        Self {
            throttle: Throttle::new("password", &platform),
            port: HttpPort::new(platform, Rc::new(MemoryBudget::new(limits)), options),
            grants,
            source: Arc::new(source),
            reads: Lane::new(READS_COUNT_MAX),
            readers: Arc::new(Semaphore::new(READERS_COUNT_MAX)),
            data_reader: Arc::new(Semaphore::new(1)),
        }
    }

    async fn answer(
        &self,
        request: &Request,
        client: &HttpClient<'_>,
    ) -> Result<HttpAnswer<Subscription>, Problem> {
        let route = self.port.find_route(request)?;
        let query = match http::begin(request, &route, "", Millis(0), &Default::default()) {
            Step::Query(Query::Changes(query)) => query,
            Step::Reply(refusal) if refusal.status == 400 => {
                return Ok(HttpAnswer::Response(refusal));
            }
            _ => return Err(Problem::not_found("an archiver serves only /v1/changes")),
        };
        let session = self.admit(request, client, &query).await?;
        let start = String::from_utf8_lossy(query.from.as_deref().unwrap_or(b"now")).parse();
        let start = start.map_err(|why| Problem::bad_parameter(&format!("from: {why}")))?;
        let beginning = match start {
            Start::Data if query.is_stream => {
                let turn = Arc::clone(&self.data_reader).try_acquire_owned();
                Beginning::Data(
                    turn.map_err(|_| Problem::busy("another reader is using from=data"))?,
                )
            }
            Start::Data => {
                return Err(Problem::bad_parameter("from=data needs Accept: text/event-stream"));
            }
            start if query.is_stream => Beginning::At(self.seek(&session, start).await?),
            start => {
                let wait = Duration::from_millis(query.wait_ms);
                return self.poll(&session, start, wait).await.map(HttpAnswer::Response);
            }
        };
        Ok(HttpAnswer::Events(Subscription { session, beginning }))
    }

    /// Logs a reader in, and gives it a place.
    async fn admit(
        &self,
        request: &Request,
        client: &HttpClient<'_>,
        query: &ChangesQuery,
    ) -> Result<Session, Problem> {
        let claim = Claim::of(request, query.keyspace)?;
        let login = self.grants.log_in(&claim);
        let is_wrong = |result: &Result<_, Problem>| {
            claim.has_password() && result.as_ref().is_err_and(|it| *it == wrong_credentials())
        };
        let grant = self.port.log_in_elsewhere(client, &self.throttle, login, is_wrong).await??;
        let rights = self.grants.rights(&grant).await?;
        if rights.needs_no_password {
            self.port.admit_without_password(request)?;
        }
        let place = Arc::clone(&self.readers).try_acquire_owned();
        let place = place.map_err(|_| Problem::busy("too many readers"))?;
        client.account.log_in(&claim.user);
        let filter = Filter { keyspace: Some(query.keyspace), pattern: query.pattern.clone() };
        let view = Arc::new(View { filter, rights });
        Ok(Session { grant, view, account: client.account.clone(), _place: place })
    }

    /// Answers with the first changes that there are, or with none after the wait.
    async fn poll(
        &self,
        session: &Session,
        start: Start,
        wait: Duration,
    ) -> Result<Response, Problem> {
        let end = clock::now() + wait;
        let cursor = self.seek(session, start).await?;
        while let Some(mut pieces) = self.next(session, &cursor, end, as_page).await? {
            if let Some(page) = pieces.pop() {
                return Ok(Response::new(200, "application/json", page.into_bytes()));
            }
            if clock::now() >= end + INTERVAL {
                break;
            }
        }
        let next = cursor.position().to_string();
        Ok(Response::json(200, &Changes { changes: Vec::new(), next }))
    }

    async fn send_all(
        &self,
        Subscription { session, beginning }: Subscription,
        events: &EventWriter<'_>,
    ) -> Result<!, Ending> {
        let cursor = match beginning {
            Beginning::At(cursor) => cursor,
            Beginning::Data(turn) => self.send_data(&session, turn, events).await?,
        };
        let mut told_at = None;
        loop {
            // Between two objects every transaction is whole.
            let position = cursor.position();
            let is_due = told_at.is_none_or(|at| clock::now() >= at + INTERVAL);
            if position.is_between_objects() && is_due {
                let data = json!({ "position": position.to_string() });
                let event = format!("id: {position}\nevent: position\ndata: {data}\n\n");
                self.send(&session, vec![event], events).await?;
                told_at = Some(clock::now());
            }
            let read = self.next(&session, &cursor, clock::now() + INTERVAL, as_events).await?;
            if let Some(pieces) = read.filter(|pieces| !pieces.is_empty()) {
                self.send(&session, pieces, events).await?;
                told_at = None;
            }
        }
    }

    /// Sends all keys, and returns the place after them.
    async fn send_data(
        &self,
        session: &Session,
        turn: OwnedSemaphorePermit,
        events: &EventWriter<'_>,
    ) -> Result<Cursor, Ending> {
        self.send(session, vec!["event: reset\ndata: {}\n\n".into()], events).await?;
        let (sender, mut pieces) = mpsc::channel(1);
        let source = Arc::clone(&self.source);
        let view = Arc::clone(&session.view);
        let copied = spawn_blocking(move || {
            let _turn = turn;
            source.copy(&view, &sender)
        });
        while let Some(piece) = self.while_allowed(session, pieces.recv()).await? {
            self.send(session, vec![piece], events).await?;
        }
        let copied = copied.await.unwrap_or_else(|error| Err(error.into()));
        Ok(copied.map_err(|error| problem_of(&error))?)
    }

    /// Sends pieces, each of which ends with an event.
    async fn send(
        &self,
        session: &Session,
        pieces: Vec<String>,
        events: &EventWriter<'_>,
    ) -> Result<(), Ending> {
        let mut charge = session.account.charge();
        let size = pieces.iter().map(String::capacity).sum();
        charge.resize(size).map_err(|_| Problem::busy("readers hold too much memory"))?;
        for piece in pieces {
            self.confirm(session).await?;
            for slice in piece.as_bytes().chunks(2 * PIECE_SIZE) {
                events.send(slice, PIECE_TIMEOUT).await.map_err(Ending::Lost)?;
            }
            charge.shrink(piece.capacity());
        }
        Ok(())
    }

    async fn seek(&self, session: &Session, start: Start) -> Result<Cursor, Problem> {
        self.read(session, move |source, view| source.seek(start, view, &mut |_| Ok(()))).await
    }

    /// Reads the next part of the feed; `None` if there is none by `end`.
    async fn next(
        &self,
        session: &Session,
        cursor: &Cursor,
        end: Instant,
        render: Render,
    ) -> Result<Option<Vec<String>>, Problem> {
        let mut written = self.source.written_count.clone();
        loop {
            let written_count = *written.borrow_and_update();
            let cursor = cursor.clone();
            let read =
                self.read(session, move |_, view| cursor.read(view, written_count, render)).await?;
            let left = end.saturating_duration_since(clock::now());
            if read.is_some() || left.is_zero() {
                return Ok(read);
            }
            // Either way it is time to look.
            let _ = timeout(left.min(LOOK_INTERVAL), written.changed()).await;
        }
    }

    /// Runs a job that reads the bucket.
    async fn read<T: Send + 'static>(
        &self,
        session: &Session,
        job: impl FnOnce(&Source, &View) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        let source = Arc::clone(&self.source);
        let view = Arc::clone(&session.view);
        let read = self.reads.run(move || job(&source, &view).map_err(|error| problem_of(&error)));
        self.while_allowed(session, read).await?
    }

    /// Waits for `work`, unless the reader loses its rights first.
    async fn while_allowed<T>(
        &self,
        session: &Session,
        work: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        let mut work = pin!(work);
        loop {
            let done = timeout(LEASE, &mut work).await;
            self.confirm(session).await?;
            if let Ok(done) = done {
                return Ok(done);
            }
        }
    }

    /// Any change of rights ends a request: a copy that silently gains or loses keys is wrong.
    async fn confirm(&self, session: &Session) -> Result<(), Problem> {
        if self.grants.rights(&session.grant).await? != session.view.rights {
            return Err(Problem::forbidden("the user's permissions have changed"));
        }
        Ok(())
    }
}

impl HttpService for FeedService {
    type Subscription = Subscription;

    fn port(&self) -> &HttpPort {
        &self.port
    }

    async fn admit_body(&self, _: &Request, _: &HttpClient<'_>) -> Result<(), Problem> {
        Err(ParseError::BodyTooLarge.into())
    }

    async fn respond(
        &self,
        request: &Request,
        client: &HttpClient<'_>,
    ) -> HttpAnswer<Subscription> {
        let answer = self.answer(request, client).await;
        answer.unwrap_or_else(|problem| HttpAnswer::Response(problem.fitted_to(request).response()))
    }

    async fn stream(&self, subscription: Subscription, events: &EventWriter<'_>) -> io::Result<()> {
        let Err(ending) = self.send_all(subscription, events).await;
        let problem = match ending {
            Ending::Refused(problem) => problem.response().body,
            Ending::Lost(error) => return Err(error),
        };
        let event = format!("event: error\ndata: {}\n\n", String::from_utf8_lossy(&problem));
        events.send(event.as_bytes(), PIECE_TIMEOUT).await
    }
}

impl Source {
    /// Finds the place at which a reader begins. This blocks.
    fn seek(
        &self,
        start: Start,
        view: &View,
        emit: &mut dyn FnMut(Change) -> anyhow::Result<()>,
    ) -> anyhow::Result<Cursor> {
        let position = start.position(&self.archive, (&view.filter, &self.scratch), emit)?;
        let reader = ChangeReader::new(self.archive.clone(), position)?;
        let written_count = *self.written_count.borrow();
        if position.object() != written_count {
            reader.check()?;
        }
        Ok(Cursor(Arc::new(Mutex::new(reader))))
    }

    /// Hands out all keys as events, and returns the place after them. This blocks.
    fn copy(&self, view: &View, pieces: &mpsc::Sender<String>) -> anyhow::Result<Cursor> {
        let mut piece = String::new();
        let cursor = self.seek(Start::Data, view, &mut |change| {
            ensure!(!pieces.is_closed(), "the reader is gone");
            if may_read(&view.rights, &change) {
                piece += &event(&document(None, change));
            }
            if piece.len() >= PIECE_SIZE {
                pieces.blocking_send(std::mem::take(&mut piece))?;
            }
            Ok(())
        })?;
        pieces.blocking_send(piece)?;
        Ok(cursor)
    }
}

impl Cursor {
    /// Reads the next part of the feed, if it is there. This blocks.
    fn read(
        &self,
        view: &View,
        written_count: u64,
        render: Render,
    ) -> anyhow::Result<Option<Vec<String>>> {
        let mut reader = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(mut changes) = reader.read()? else {
            if reader.position().object() < written_count {
                reader.check()?;
            }
            return Ok(None);
        };
        changes.retain(|(_, change)| view.filter.admits(change) && may_read(&view.rights, change));
        let changes = changes.into_iter().map(|(at, change)| document(Some(at), change));
        Ok(Some(render(changes.collect(), reader.position())))
    }

    fn position(&self) -> Position {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).position()
    }
}

impl From<Problem> for Ending {
    fn from(problem: Problem) -> Self {
        Self::Refused(problem)
    }
}

fn as_page(changes: Vec<documents::Change>, next: Position) -> Vec<String> {
    if changes.is_empty() {
        return Vec::new();
    }
    let page = serde_json::to_string(&Changes { changes, next: next.to_string() });
    vec![page.expect("the keys of documents are text")]
}

fn as_events(changes: Vec<documents::Change>, _: Position) -> Vec<String> {
    let mut pieces: Vec<String> = Vec::new();
    for change in changes {
        match pieces.last_mut() {
            Some(piece) if piece.len() < PIECE_SIZE => *piece += &event(&change),
            _ => pieces.push(event(&change)),
        }
    }
    pieces
}

fn event(change: &documents::Change) -> String {
    let id = change.position.as_ref().map(|at| format!("id: {at}\n")).unwrap_or_default();
    format!("{id}event: change\ndata: {}\n\n", text(change))
}

fn problem_of(error: &anyhow::Error) -> Problem {
    match error.downcast_ref() {
        Some(Error::Gone(why)) => Problem::position_gone(why),
        _ => Problem::not_ready(&format!("{error:#}")),
    }
}
