//! The data directory: its lock, the node that owns it, and the node's incarnation.
//!
//! ```text
//! DIR/lock            held by the process that serves the directory
//! DIR/restoring       is there while a restore writes the store
//! DIR/identity.toml   format, cluster, node, incarnation, and a checksum of all
//! ```
//!
//! A release that writes anything which older ones cannot read first raises `format` in the
//! identity, so that those refuse the directory before they touch it. Without it the format is 1.
//!
//! Invariant: every start takes a new incarnation, durably, before anything is minted. The store
//! may be a restored old copy, or have lost its log tail, and no two operations may have the same
//! dot. Incarnations start from a timestamp, so they do not repeat even if the directory is lost.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use causality::{Incarnation, Millis};
use node::{incarnation_after, incarnation_at};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use serde::Deserialize;
use storage::RealDisk;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use config::Config;

/// The file by which an unfinished restore is known.
pub(crate) const RESTORING: &str = "restoring";

/// The format of a data directory that this release writes, and the oldest that it reads. The
/// first start marks an older directory with the new format, so that its release refuses it.
const FORMAT: u32 = 6;
const OLDEST_FORMAT: u32 = 5;

/// Why a data directory cannot be used. Nothing in it was changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// An IO error.
    #[error("cannot use the data directory {path}: {cause}")]
    Unusable {
        /// The path of the file or directory.
        path: PathBuf,
        /// The cause, which the message includes.
        cause: io::Error,
    },
    /// Another process serves it.
    #[error("the data directory {0} is in use by another process: stop it first")]
    InUse(PathBuf),
    /// It belongs to another node or cluster.
    #[error("the data directory {path} belongs to {owner}: choose another `data_directory`")]
    Foreign {
        /// The directory's path.
        path: PathBuf,
        /// The node that owns it.
        owner: String,
    },
    /// It is not empty, but has no identity file.
    #[error("{0} is not empty and not a Starling data directory: choose another `data_directory`")]
    Unknown(PathBuf),
    /// A restore would replace what it has.
    #[error("{0} is not empty: a restore needs a new `data_directory`")]
    NotEmpty(PathBuf),
    /// A restore has not ended.
    #[error("a restore into {0} was interrupted, or is still running: repeat it")]
    Unfinished(PathBuf),
    /// It is empty, and the node would found its shards without the restored data.
    #[error(
        "{0} is empty, and this cluster starts from restored data: run `starling backup restore \
         --config` here too. If the cluster has run and only this node's data is lost, pass --join"
    )]
    NotRestored(PathBuf),
    /// A newer release has changed its format.
    #[error(
        "{path} was written by a newer release: it has format {found}, and this release reads up \
         to {FORMAT}. Start the newer release; nothing was changed"
    )]
    Newer {
        /// The identity file's path.
        path: PathBuf,
        /// The directory's format.
        found: u32,
    },
    /// It has a format that is no longer read.
    #[error(
        "{path} was written by an older release: it has format {found}, and this release reads \
         {OLDEST_FORMAT} to {FORMAT}. Move the data to a new cluster with `starling export` of \
         the old build and `starling import` of this one; nothing was changed"
    )]
    Older {
        /// The identity file's path.
        path: PathBuf,
        /// The directory's format.
        found: u32,
    },
    /// The identity file is corrupt.
    #[error(
        "{path} is damaged ({what}): remove the whole data directory to have this node fetch \
         everything from the other replicas"
    )]
    Damaged {
        /// The file's path.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
}

/// What every release can read of any identity file.
#[derive(Debug, Deserialize)]
struct Header {
    format: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    format: Option<u32>,
    cluster: String,
    node: u32,
    incarnation: u32,
    /// The last incarnation that has passed the startup check.
    #[serde(default)]
    checked: u32,
    /// Detects corruption, which could cause an incarnation to be reused.
    checksum: String,
}

impl Record {
    fn new(cluster: String, node: u32, incarnation: u32, checked: u32) -> Self {
        Self { format: Some(FORMAT), cluster, node, incarnation, checked, checksum: String::new() }
    }

    fn expected_checksum(&self) -> String {
        let Self { cluster, node, incarnation, checked, .. } = self;
        let format = self.format.unwrap_or(FORMAT);
        let text = format!("{format} {cluster} {node} {incarnation} {checked}");
        format!("{:016x}", xxh3_64(text.as_bytes()))
    }
}

/// A data directory in use by this process.
#[derive(Debug)]
pub(crate) struct Identity {
    path: PathBuf,
    record: Record,
    /// Its last checked incarnation when it was opened; `None` if it had no identity file.
    pub(crate) checked: Option<Incarnation>,
    /// Keeps other processes out for as long as it is open.
    _lock: File,
}

impl Identity {
    /// Checks that this process may write the directory, or create it.
    pub(crate) fn check_access(directory: &Path) -> Result<(), DirectoryError> {
        let wanted = Access::WRITE_OK | Access::EXEC_OK;
        // With the dot, a file in place of a directory fails, and an empty path has a meaning.
        let mut tried = directory.ancestors().map(|path| access(path.join("."), wanted));
        let nearest = tried.find(|result| *result != Err(Errno::NOENT));
        nearest.unwrap_or(Ok(())).map_err(io::Error::from).map_err(unusable(directory))
    }

    /// Locks the directory, and creates it if needed. A new one gets no identity until
    /// [`Identity::save`], so that a refused join leaves none behind.
    pub(crate) fn open(config: &Config, now: Millis) -> Result<Self, DirectoryError> {
        let directory = &config.data;
        let path = directory.join("identity.toml");
        // A directory of another format keeps even its permissions.
        let known = if directory.is_dir() { read(&path)? } else { None };
        make_private(directory).map_err(unusable(directory))?;
        if known.is_none() && directory.join(RESTORING).exists() {
            return Err(DirectoryError::Unfinished(directory.clone()));
        }
        if known.is_none() && !is_unused(directory)? {
            return Err(DirectoryError::Unknown(directory.clone()));
        }
        let lock = lock(directory)?;
        let cluster = format!("{:016x}", config.cluster);
        let checked = known.as_ref().map(|record| Incarnation(record.checked));
        let incarnation = match known {
            Some(record) if (&record.cluster, record.node) != (&cluster, config.me.0) => {
                let path = directory.clone();
                return Err(DirectoryError::Foreign { path, owner: owner(&record, &cluster) });
            }
            Some(record) => incarnation_after(Incarnation(record.incarnation), now),
            None => incarnation_at(now),
        };
        let record =
            Record::new(cluster, config.me.0, incarnation.0, checked.unwrap_or(incarnation).0);
        Ok(Self { path, record, checked, _lock: lock })
    }

    /// Persists an incarnation that the running node has started.
    pub(crate) fn set_incarnation(
        &mut self,
        incarnation: Incarnation,
    ) -> Result<(), DirectoryError> {
        self.record.incarnation = incarnation.0;
        self.save()
    }

    /// Persists that the node has passed the startup check in an incarnation.
    pub(crate) fn set_checked(&mut self, incarnation: Incarnation) -> Result<(), DirectoryError> {
        if std::mem::replace(&mut self.record.checked, incarnation.0) == incarnation.0 {
            return Ok(());
        }
        self.save()
    }

    /// Whether the directory had no identity file.
    pub(crate) const fn is_new(&self) -> bool {
        self.checked.is_none()
    }

    pub(crate) const fn incarnation(&self) -> Incarnation {
        Incarnation(self.record.incarnation)
    }

    /// Persists the identity with its incarnation: replaces the file atomically and durably.
    pub(crate) fn save(&self) -> Result<(), DirectoryError> {
        let draft = self.path.with_extension("toml.new");
        let write = || {
            let mut file = File::create(&draft)?;
            let Record { cluster, node, incarnation, checked, .. } = &self.record;
            let checksum = self.record.expected_checksum();
            let text = format!(
                "format = {FORMAT}\ncluster = \"{cluster}\"\nnode = {node}\n\
                 incarnation = {incarnation}\nchecked = {checked}\nchecksum = \"{checksum}\"\n"
            );
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &self.path)?;
            File::open(self.path.parent().unwrap_or(Path::new(".")))?.sync_all()
        };
        let is_full = |error: &io::Error| error.kind() == io::ErrorKind::StorageFull;
        match write() {
            Err(error) if is_full(&error) && release_reserve(&self.path) => write(),
            outcome => outcome,
        }
        .map_err(unusable(&self.path))
    }
}

/// Creates a directory that only its owner can read: it holds passwords and client data.
fn make_private(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mode = fs::metadata(directory)?.permissions().mode();
    match mode & 0o007 {
        0 => Ok(()),
        _ => fs::set_permissions(directory, Permissions::from_mode(mode & !0o007)),
    }
}

/// Frees the space that the store next to `path` has reserved for a full disk.
fn release_reserve(path: &Path) -> bool {
    let store = path.with_file_name("store");
    store.is_dir() && RealDisk::open(store).is_ok_and(|mut disk| storage::give_back(&mut disk))
}

/// Adds the path to an IO error.
pub(crate) fn unusable(path: &Path) -> impl Fn(io::Error) -> DirectoryError + '_ {
    move |cause| DirectoryError::Unusable { path: path.into(), cause }
}

fn read(path: &Path) -> Result<Option<Record>, DirectoryError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unusable(path)(error)),
    };
    let damaged = |what: &str| DirectoryError::Damaged { path: path.into(), what: what.into() };
    let text = String::from_utf8(bytes).map_err(|_| damaged("it is not text"))?;
    if let Ok(Header { format: Some(found) }) = toml::from_str(&text)
        && found > FORMAT
    {
        return Err(DirectoryError::Newer { path: path.into(), found });
    }
    let record: Record = toml::from_str(&text).map_err(|error| damaged(error.message()))?;
    let found = record.format.unwrap_or(1);
    if found < OLDEST_FORMAT {
        return Err(DirectoryError::Older { path: path.into(), found });
    }
    if record.checksum != record.expected_checksum() {
        return Err(damaged("its checksum does not match"));
    }
    Ok(Some(record))
}

/// Whether the directory is empty, except for the files of an interrupted first start.
fn is_unused(directory: &Path) -> Result<bool, DirectoryError> {
    for entry in fs::read_dir(directory).map_err(unusable(directory))? {
        let name = entry.map_err(unusable(directory))?.file_name();
        if name != "lock" && name != "identity.toml.new" {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn lock(directory: &Path) -> Result<File, DirectoryError> {
    let path = directory.join("lock");
    let file = File::create(&path).map_err(unusable(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(DirectoryError::InUse(directory.into())),
        Err(TryLockError::Error(cause)) => Err(unusable(&path)(cause)),
    }
}

fn owner(record: &Record, cluster: &str) -> String {
    if record.cluster == cluster {
        format!("node {} of this cluster", record.node)
    } else {
        format!("node {} of another cluster", record.node)
    }
}

#[cfg(test)]
mod tests;
