//! An archive's objects: their names, and the envelope that compresses, checks and encrypts each.
//!
//! ```text
//! archive   = "starling archive" | format 1 B | label | checksum 8 B
//! plain     = LZ4 block, after its size 4 B | checksum 8 B
//! encrypted = salt 16 B | the same block under AES-256-GCM | tag 16 B
//! ```
//!
//! The checksum or tag also covers the label and the object's name, so that no object passes for
//! another. Each object has a key of its own, derived from its salt, so the nonce is constant.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use causality::Millis;
use codec::{Coded, coded_struct};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use wire::archive::Cluster;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::bucket::{Bucket, BucketError, Creation};
use crate::error::Error;
use crate::mutation::Mutation;
use crate::records::{Latest, LogObject};

const LABEL: &str = "archive";
const MAGIC: &[u8] = b"starling archive";
const FORMAT: u8 = 2;
const SALT_SIZE: usize = 16;
/// LZ4 expands nothing by more than this factor.
const RATIO_MAX: usize = 255;
/// So many objects of the log are fetched at once.
const FETCHED_COUNT: u64 = 16;

/// The object that says how far the archive is, while its log does not grow.
pub(crate) const LATEST: &str = "latest";
pub(crate) const LOG: &str = "log";
pub(crate) const BASE: &str = "base";
pub(crate) const CHANGES: &str = "changes";

/// Returns unpredictable bytes.
pub type Random = Arc<dyn Fn() -> [u8; SALT_SIZE] + Send + Sync>;

/// What never changes about an archive.
#[derive(Clone, Debug)]
struct Label {
    id: u64,
    cluster: u64,
    shard_count: u16,
    /// If it is encrypted, an empty object, by which a key is tried.
    probe: Option<Vec<u8>>,
}
coded_struct!(Label { id, cluster, shard_count, probe });

/// An archive in a bucket.
#[derive(Clone)]
pub struct Archive {
    bucket: Arc<dyn Bucket>,
    label: Label,
    key: Option<Arc<[u8]>>,
    random: Random,
    mutation: Option<Mutation>,
}

/// Where a log ends. It changes as long as an archiver gets on.
#[derive(Debug, PartialEq, Eq)]
pub struct End {
    /// The number of the next object.
    pub(crate) next: u64,
    /// By shard, the date up to which nothing has happened since the last; it may be empty.
    pub(crate) through: Vec<Millis>,
}

pub(crate) fn log_name(number: u64) -> String {
    format!("{LOG}/{number:012}")
}

pub(crate) fn base_name(id: u64, shard: u16, part: u32) -> String {
    format!("{BASE}/{id:08}-{shard:05}-{part:06}")
}

pub(crate) fn changes_name(number: u64, part: u32) -> String {
    format!("{CHANGES}/{number:012}-{part:06}")
}

/// The first number in a name.
pub(crate) fn number_in(name: &str) -> Option<u64> {
    name.split(['/', '-']).nth(1)?.parse().ok()
}

impl Archive {
    /// Opens the archive in a bucket.
    ///
    /// # Errors
    /// There is none, or the key is not its own.
    pub fn open(
        bucket: Arc<dyn Bucket>,
        key: Option<&[u8]>,
        random: Random,
    ) -> Result<Self, Error> {
        let bytes = bucket.get(LABEL).map_err(failed("read", LABEL))?.ok_or(Error::NoArchive)?;
        let label = read_label(&bytes)?;
        let archive = Self { bucket, label, key: key.map(Arc::from), random, mutation: None };
        let refusal = match (&archive.label.probe, key) {
            (None, Some(_)) => "the archive is not encrypted, but a key is given",
            (Some(_), None) => "the archive is encrypted: it needs its key",
            (Some(probe), Some(_)) if archive.unseal::<bool>(LABEL, probe.clone()).is_err() => {
                "the key is wrong: it does not open the object `archive`"
            }
            _ => return Ok(archive),
        };
        Err(Error::Key(refusal))
    }

    /// Opens a cluster's archive, and makes it first if the bucket has none.
    ///
    /// # Errors
    /// As [`Self::open`]; or it is another cluster's.
    pub fn open_or_create(
        bucket: &Arc<dyn Bucket>,
        key: Option<&[u8]>,
        random: &Random,
        cluster: &Cluster,
    ) -> Result<Self, Error> {
        let open = || Self::open(Arc::clone(bucket), key, Arc::clone(random));
        let archive = match open() {
            Err(Error::NoArchive) => {
                let (bucket, random) = (Arc::clone(bucket), Arc::clone(random));
                let Cluster { id, shard_count, .. } = *cluster;
                let label = Label { id: xxh3_64(&random()), cluster: id, shard_count, probe: None };
                Self { bucket, label, key: key.map(Arc::from), random, mutation: None }.begin()?;
                open()?
            }
            opened => opened?,
        };
        archive.is_of(cluster).then_some(archive).ok_or(Error::Foreign)
    }

    /// Switches a wrong rule on.
    #[cfg(feature = "mutation")]
    pub const fn mutate(&mut self, mutation: Option<Mutation>) {
        self.mutation = mutation;
    }

    /// Returns the number that tells it from all other archives.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.label.id
    }

    /// Returns how many shards its cluster has.
    #[must_use]
    pub const fn shard_count(&self) -> u16 {
        self.label.shard_count
    }

    pub(crate) const fn is_of(&self, cluster: &Cluster) -> bool {
        self.label.cluster == cluster.id && self.label.shard_count == cluster.shard_count
    }

    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        cfg!(feature = "mutation") && self.mutation == Some(mutation)
    }

    pub(crate) fn find<T: Coded>(&self, name: &str) -> Result<Option<T>, Error> {
        let bytes = self.bucket.get(name).map_err(failed("read", name))?;
        bytes.map(|bytes| self.unseal(name, bytes)).transpose()
    }

    pub(crate) fn get<T: Coded>(&self, name: &str) -> Result<T, Error> {
        self.find(name)?.ok_or_else(|| Error::Missing(name.into()))
    }

    /// Returns where the log ends, without reading any of it.
    ///
    /// # Errors
    /// The bucket failed.
    pub fn end(&self) -> Result<End, Error> {
        let latest = self.latest()?;
        let known = latest.as_ref().and_then(|latest| latest.next.checked_sub(1));
        let later = self.list(LOG, &known.map(log_name).unwrap_or_default())?;
        let next = later.last().and_then(|name| number_in(name)).or(known).map_or(0, |it| it + 1);
        let through = latest.filter(|latest| latest.next == next).map(|latest| latest.through);
        Ok(End { next, through: through.unwrap_or_default() })
    }

    /// Reads `latest`. Without it the newest moment is only earlier, so damage counts as absence.
    pub(crate) fn latest(&self) -> Result<Option<Latest>, Error> {
        match self.find(LATEST) {
            Err(Error::Damaged { .. }) => Ok(None),
            found => found,
        }
    }

    /// Reads objects of the log in order, each with its name.
    pub(crate) fn logs(
        &self,
        numbers: Range<u64>,
    ) -> impl Iterator<Item = Result<(String, LogObject), Error>> {
        let firsts =
            numbers.clone().filter(move |it| (it - numbers.start).is_multiple_of(FETCHED_COUNT));
        let fetched = firsts.flat_map(move |first| {
            let batch = first..numbers.end.min(first + FETCHED_COUNT);
            let names: Vec<String> = batch.map(log_name).collect();
            self.bucket.get_all(&names).into_iter().zip(names)
        });
        fetched.map(|(bytes, name)| {
            let bytes = bytes.map_err(failed("read", &name))?;
            let object = self.unseal(&name, bytes.ok_or_else(|| Error::Missing(name.clone()))?)?;
            Ok((name, object))
        })
    }

    /// Stores what [`Self::seal`] has made. `Exists` if the object is there with other bytes.
    pub(crate) fn create(&self, name: &str, sealed: &[u8]) -> Result<Creation, Error> {
        if self.bucket.create(name, sealed).map_err(failed("write", name))? == Creation::Created {
            return Ok(Creation::Created);
        }
        // An earlier attempt may have succeeded without an answer.
        let there = self.bucket.get(name).map_err(failed("read", name))?;
        Ok(if there.as_deref() == Some(sealed) { Creation::Created } else { Creation::Exists })
    }

    pub(crate) fn put(&self, name: &str, sealed: &[u8]) -> Result<(), Error> {
        self.bucket.put(name, sealed).map_err(failed("write", name))
    }

    pub(crate) fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, Error> {
        let mut names = self.bucket.list(folder, after).map_err(failed("list", folder))?;
        names.retain(|name| number_in(name).is_some());
        Ok(names)
    }

    pub(crate) fn delete(&self, names: &[String]) -> Result<(), Error> {
        let Some(first) = names.first() else { return Ok(()) };
        self.bucket.delete(names).map_err(failed("delete", first))
    }

    pub(crate) fn seal(&self, name: &str, content: &impl Coded) -> Vec<u8> {
        let mut block = lz4_flex::block::compress_prepend_size(&content.to_bytes());
        let context = self.context(name);
        let Some(key) = &self.key else {
            block.extend(xxh3_64_with_seed(&block, xxh3_64(&context)).to_le_bytes());
            return block;
        };
        let salt = (self.random)();
        let sealed =
            cipher(key, &salt).seal_in_place_append_tag(nonce(), Aad::from(context), &mut block);
        sealed.expect("an object is shorter than 64 GB");
        [&salt, &block[..]].concat()
    }

    fn unseal<T: Coded>(&self, name: &str, mut bytes: Vec<u8>) -> Result<T, Error> {
        let context = self.context(name);
        let block = match &self.key {
            None => bytes.split_last_chunk().and_then(|(block, sum)| {
                (xxh3_64_with_seed(block, xxh3_64(&context)).to_le_bytes() == *sum).then_some(block)
            }),
            Some(key) => bytes.split_first_chunk_mut().and_then(|(salt, sealed)| {
                let opened = cipher(key, salt).open_in_place(nonce(), Aad::from(context), sealed);
                opened.ok().map(|block| &*block)
            }),
        };
        let block = block.ok_or_else(|| Error::damaged(name, "its checksum does not match"))?;
        let content = lz4_flex::block::uncompressed_size(block).ok().and_then(|(size, rest)| {
            let is_possible = size <= rest.len().saturating_mul(RATIO_MAX);
            is_possible.then(|| lz4_flex::block::decompress(rest, size).ok())?
        });
        let content = content.ok_or_else(|| Error::damaged(name, "it cannot be decompressed"))?;
        T::from_bytes(&content).map_err(|error| Error::damaged(name, error))
    }

    fn context(&self, name: &str) -> Vec<u8> {
        let mut context = Label { probe: None, ..self.label }.to_bytes();
        context.extend_from_slice(name.as_bytes());
        context
    }

    /// Writes the label, unless another archiver has just done so.
    fn begin(mut self) -> Result<(), Error> {
        // A new label would make all that is left of an archive unreadable.
        if !self.list(LOG, "")?.is_empty() {
            return Err(Error::Missing(LABEL.into()));
        }
        self.label.probe = self.key.is_some().then(|| self.seal(LABEL, &true));
        let mut bytes = [MAGIC, &[FORMAT], &self.label.to_bytes()].concat();
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        self.create(LABEL, &bytes).map(drop)
    }
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("id", &self.label.id).finish_non_exhaustive()
    }
}

fn read_label(bytes: &[u8]) -> Result<Label, Error> {
    let damaged = |what| Error::damaged(LABEL, what);
    let checked = bytes.split_last_chunk().filter(|(it, sum)| xxh3_64(it).to_le_bytes() == **sum);
    let (bytes, _) = checked.ok_or_else(|| damaged("its checksum does not match"))?;
    match bytes.strip_prefix(MAGIC) {
        Some([FORMAT, label @ ..]) => {
            Label::from_bytes(label).map_err(|_| damaged("it is malformed"))
        }
        Some(&[found, ..]) if found > FORMAT => Err(Error::Newer { found, known: FORMAT }),
        Some(&[found, ..]) if found > 0 => Err(Error::Older { found, known: FORMAT }),
        _ => Err(damaged("it is not the label of an archive")),
    }
}

fn cipher(key: &[u8], salt: &[u8; SALT_SIZE]) -> LessSafeKey {
    let extracted = Salt::new(HKDF_SHA256, salt).extract(key);
    let derived = extracted.expand(&[MAGIC], &AES_256_GCM).expect("a key is short");
    LessSafeKey::new(UnboundKey::from(derived))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn failed(doing: &'static str, name: &str) -> impl FnOnce(BucketError) -> Error {
    move |cause| Error::Bucket { doing, name: name.into(), cause }
}

#[cfg(test)]
mod tests;
