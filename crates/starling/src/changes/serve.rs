//! The feed inside an archiver: the thread that writes it, and the port at which it is read.

use std::collections::BTreeMap;
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use archive::{Archive, Bucket, Feed};
use causality::Millis;
use clap::Args;
use http::OriginPolicy;
use server::tls::ServerTls;

use super::access::Authority;
use super::requests;
use crate::address::{Endpoint, NodeAddress};
use crate::backup::location::Location;
use crate::backup::log;
use crate::backup::scratch::ScratchPlace;
use crate::clock;

/// The most readers at a time; each has a thread.
const READERS_COUNT_MAX: usize = 256;
/// The most connections whose user is not known yet; the oldest makes room.
const SILENT_COUNT_MAX: usize = 64;
/// How often threads look whether there is a new object.
pub(super) const POLL: Duration = Duration::from_millis(10);
/// The pauses while a base is awaited, and after a failure.
const BASE_PAUSE: Duration = Duration::from_millis(500);
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(next_help_heading = "Feed of changes")]
pub(crate) struct FeedOptions {
    /// Write the feed of changes too, and serve it at this address; it needs scratch space for two
    /// copies of the data
    #[arg(long, value_name = "ADDRESS")]
    changes: Option<SocketAddr>,
    /// Where nodes send its readers [default: that address]
    #[arg(long, value_name = "URL", requires = "changes")]
    changes_url: Option<String>,
    /// A certificate with which it is served encrypted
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

/// What the feed's threads share.
pub(crate) struct FeedServer {
    pub(super) archive: Archive,
    pub(super) tls: Option<ServerTls>,
    pub(super) origins: OriginPolicy,
    pub(super) scratch: ScratchPlace,
    pub(super) authority: Authority,
    /// Held while a reader gets all data, which takes a copy of it.
    pub(super) reading_data: Mutex<()>,
    /// How many objects of the log are stored, and have their changes.
    stored_count: AtomicU64,
    pub(super) written_count: AtomicU64,
    /// The date of the next expiry; 0 if there is none.
    next_expiry: AtomicU64,
    readers: Arc<()>,
}

impl FeedOptions {
    /// Opens the port, if there is to be a feed.
    pub(crate) fn listen(&self, node: &NodeAddress) -> anyhow::Result<Option<Listening>> {
        let Some(address) = self.changes else { return Ok(None) };
        let files = self.changes_certificate.as_deref().zip(self.changes_key.as_deref());
        let tls = files.map(|(certificate, key)| ServerTls::new(certificate, key)).transpose()?;
        ensure!(
            tls.is_some() || address.ip().is_loopback() || node.endpoint()?.access.tls.is_none(),
            "the cluster is encrypted, and so must its feed be: pass --changes-certificate"
        );
        ensure!(
            self.changes_url.is_some() || !address.ip().is_unspecified(),
            "readers cannot be sent to {address}: pass --changes-url"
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
        log(&format!("serving the feed at {url}/v1/changes"));
        let server = Arc::new(FeedServer {
            archive: location.open()?,
            tls,
            origins: OriginPolicy { origins: vec![url], ..OriginPolicy::default() },
            scratch,
            authority,
            reading_data: Mutex::new(()),
            stored_count: AtomicU64::new(0),
            written_count: AtomicU64::new(0),
            next_expiry: AtomicU64::new(0),
            readers: Arc::default(),
        });
        let (writing, accepting, archive) =
            (Arc::clone(&server), Arc::clone(&server), location.open_in(patient)?);
        clock::spawn(move || {
            loop {
                let Err(error) = writing.write(&archive);
                log(&format!("the feed has failed, and will begin again: {error:#}"));
                clock::sleep(FAILURE_PAUSE);
            }
        });
        clock::spawn(move || accepting.accept(&listener));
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
        let is_current = self.written_count.load(Ordering::Acquire) == stored_count;
        Some(Millis(self.next_expiry.load(Ordering::Relaxed)))
            .filter(|date| is_current && date.0 > 0)
    }

    /// Writes the feed until that fails.
    fn write(&self, archive: &Archive) -> anyhow::Result<std::convert::Infallible> {
        let scratch = self.scratch.create()?;
        let mut feed = loop {
            match Feed::open(archive, || scratch.empty_store())? {
                Some(feed) => break feed,
                None => clock::sleep(BASE_PAUSE / 5),
            }
        };
        loop {
            self.next_expiry.store(feed.next_expiry()?.map_or(0, |date| date.0), Ordering::Relaxed);
            self.written_count.store(feed.next(), Ordering::Release);
            while feed.next() >= self.stored_count.load(Ordering::Relaxed) {
                clock::sleep(POLL);
            }
            if !feed.advance()? {
                clock::sleep(BASE_PAUSE);
            }
        }
    }

    fn accept(self: &Arc<Self>, listener: &TcpListener) {
        let silent = Arc::new(Mutex::new(BTreeMap::new()));
        for (number, socket) in (0_u64..).zip(listener.incoming()) {
            let Ok((socket, handle)) = socket.and_then(|it| Ok((it.try_clone()?, it))) else {
                clock::sleep(BASE_PAUSE);
                continue;
            };
            let mut all = silent.lock().unwrap_or_else(PoisonError::into_inner);
            all.insert(number, handle);
            if all.len() > SILENT_COUNT_MAX {
                all.pop_first().inspect(|(_, oldest)| _ = oldest.shutdown(Shutdown::Both));
            }
            let (server, silent) = (Arc::clone(self), Arc::clone(&silent));
            clock::spawn(move || {
                let heard =
                    || drop(silent.lock().unwrap_or_else(PoisonError::into_inner).remove(&number));
                // A reader that is gone or too slow comes again with its position.
                let _ = requests::serve(&server, socket, &heard);
                heard();
            });
        }
    }

    /// Returns a place among the readers, which is free again when it is dropped.
    pub(super) fn admit(&self) -> Option<Arc<()>> {
        Some(Arc::clone(&self.readers)).filter(|it| Arc::strong_count(it) <= READERS_COUNT_MAX + 1)
    }
}
