//! The feed inside an archiver: the thread that writes it, and the port at which it is read.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use archive::{Archive, Bucket, Feed};
use causality::{Instant, Millis};
use clap::Args;
use host::HttpOptions;
use http::OriginPolicy;
use server::tls::ServerTls;
use tokio::sync::watch;
use tracing::{error, info};

use super::access::{Authority, Grants};
use super::requests::{FeedService, Source};
use crate::address::{Endpoint, NodeAddress};
use crate::backup::location::Location;
use crate::backup::scratch::ScratchPlace;
use crate::clock;

/// How often the writer looks whether there is a new object.
const POLL: Duration = Duration::from_millis(10);
/// The pauses while a base is awaited, and after a failure.
const BASE_PAUSE: Duration = Duration::from_millis(500);
const FAILURE_PAUSE: Duration = Duration::from_secs(30);
/// How exactly the lag of the feed is known.
const LAG_STEP_MS: u64 = 5_000;

#[derive(Debug, Args)]
#[command(next_help_heading = "Change feed")]
pub(crate) struct FeedOptions {
    /// Also write the change feed, and serve it at this address; needs scratch space for two copies
    /// of the data
    #[arg(long, value_name = "ADDRESS")]
    changes: Option<SocketAddr>,
    /// The URL to which nodes redirect readers of the feed [default: the address of --changes]
    #[arg(long, value_name = "URL", requires = "changes")]
    changes_url: Option<String>,
    /// A certificate for serving the feed over TLS
    #[arg(long, value_name = "FILE", requires_all = ["changes", "changes_key"])]
    changes_certificate: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "changes_certificate")]
    changes_key: Option<PathBuf>,
    #[command(flatten)]
    scratch: ScratchPlace,
}

/// A port that is open, and not served yet.
pub(crate) struct Listening {
    pub(crate) url: String,
    listener: TcpListener,
    tls: Option<ServerTls>,
    scratch: ScratchPlace,
    authority: Authority,
}

/// What the archiver shares with the feed's threads.
pub(crate) struct FeedServer {
    scratch: ScratchPlace,
    authority: Arc<Authority>,
    /// How many objects of the log are stored, and have their changes.
    stored_count: AtomicU64,
    written_count: watch::Sender<u64>,
    /// Some stored counts that the feed has not reached, each with the time when it was stored.
    unwritten: Mutex<VecDeque<(u64, Instant)>>,
    /// The date of the next expiry; 0 if there is none.
    next_expiry: AtomicU64,
}

impl FeedOptions {
    /// Opens the port, if there is to be a feed.
    pub(crate) fn listen(&self, node: &NodeAddress) -> anyhow::Result<Option<Listening>> {
        let Some(address) = self.changes else { return Ok(None) };
        let files = self.changes_certificate.as_deref().zip(self.changes_key.as_deref());
        let tls = files.map(|(certificate, key)| ServerTls::new(certificate, key)).transpose()?;
        ensure!(
            tls.is_some() || address.ip().is_loopback() || node.endpoint()?.access.tls.is_none(),
            "the cluster uses TLS, so its feed must too: pass --changes-certificate"
        );
        ensure!(
            self.changes_url.is_some() || !address.ip().is_unspecified(),
            "readers cannot be redirected to {address}: pass --changes-url"
        );
        let listener =
            TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
        let own =
            format!("http{}://{}", if tls.is_some() { "s" } else { "" }, listener.local_addr()?);
        let url = self.changes_url.as_deref().unwrap_or(&own).trim_end_matches('/').to_owned();
        let is_url = url.starts_with("http://") || url.starts_with("https://");
        ensure!(is_url, "--changes-url must begin with http:// or https://");
        drop(self.scratch.create()?);
        let (scratch, authority) = (self.scratch.clone(), Authority::new(node.has_certificate()));
        Ok(Some(Listening { url, listener, tls, scratch, authority }))
    }
}

impl Listening {
    /// Starts the threads. The feed is written through `patient`, a bucket that never fails.
    pub(crate) fn serve(
        self,
        location: &Location,
        patient: Arc<dyn Bucket>,
    ) -> anyhow::Result<Arc<FeedServer>> {
        let Self { url, listener, tls, scratch, authority } = self;
        info!(event = "feed_serving", "serving the feed at {url}/v1/changes");
        let authority = Arc::new(authority);
        let server = Arc::new(FeedServer {
            scratch: scratch.clone(),
            authority: Arc::clone(&authority),
            stored_count: AtomicU64::new(0),
            written_count: watch::Sender::new(0),
            unwritten: Mutex::default(),
            next_expiry: AtomicU64::new(0),
        });
        let written_count = server.written_count.subscribe();
        let source = Source { archive: location.open()?, scratch, written_count };
        let is_on_loopback = listener.local_addr()?.ip().is_loopback();
        let origins = OriginPolicy { is_on_loopback, origins: vec![url], names: Vec::new() };
        let is_encrypted = tls.is_some();
        server::start_http_thread(listener, tls, move |platform, connections_count_max| {
            let options =
                HttpOptions { origins, is_encrypted, connections_count_max, body_size_max: 0 };
            FeedService::new(platform, options, Grants::new(authority), source)
        })?;
        let writing = Arc::clone(&server);
        let archive = location.open_in(patient)?;
        clock::spawn(move || {
            loop {
                let Err(error) = writing.write(&archive);
                error!(event = "feed_failed", "the feed has failed, and will restart: {error:#}");
                clock::sleep(FAILURE_PAUSE);
            }
        });
        Ok(server)
    }
}

impl FeedServer {
    /// Notes how far the log is and who the members are. Returns the date of the next expiry.
    pub(crate) fn update(
        &self,
        stored_count: u64,
        members: impl Iterator<Item = Endpoint>,
    ) -> Option<Millis> {
        if self.stored_count.swap(stored_count, Ordering::Relaxed) != stored_count {
            *self.authority.members.lock().unwrap_or_else(PoisonError::into_inner) =
                members.collect();
        }
        // An expiry that the feed knows may have been told by an object that it has not played.
        let is_current = *self.written_count.borrow() == stored_count;
        Some(Millis(self.next_expiry.load(Ordering::Relaxed)))
            .filter(|date| is_current && date.0 > 0)
    }

    /// For how long the oldest object of the log has waited for its changes. A feed that fails
    /// again and again falls behind like a slow one.
    pub(crate) fn lag_ms(&self, now: Instant) -> u64 {
        let stored_count = self.stored_count.load(Ordering::Relaxed);
        let written_count = *self.written_count.borrow();
        let mut unwritten = self.unwritten.lock().unwrap_or_else(PoisonError::into_inner);
        if unwritten.back().is_none_or(|(_, at)| now.since(*at) >= LAG_STEP_MS) {
            unwritten.push_back((stored_count, now));
        }
        while unwritten.pop_front_if(|(count, _)| *count <= written_count).is_some() {}
        unwritten.front().map_or(0, |(_, at)| now.since(*at))
    }

    /// Writes the feed until that fails.
    fn write(&self, archive: &Archive) -> anyhow::Result<!> {
        let scratch = self.scratch.create()?;
        let mut feed = loop {
            match Feed::open(archive, || scratch.empty_store())? {
                Some(feed) => break feed,
                None => clock::sleep(BASE_PAUSE / 5),
            }
        };
        loop {
            self.next_expiry.store(feed.next_expiry()?.map_or(0, |date| date.0), Ordering::Relaxed);
            self.written_count.send_replace(feed.next());
            while feed.next() >= self.stored_count.load(Ordering::Relaxed) {
                clock::sleep(POLL);
            }
            if !feed.advance()? {
                clock::sleep(BASE_PAUSE);
            }
        }
    }
}
