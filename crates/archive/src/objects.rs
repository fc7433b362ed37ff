//! An archive's objects: its label, and the envelope that compresses, checks and encrypts each.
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
use std::sync::Arc;

use causality::Millis;
use codec::{Coded, coded_struct};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use wire::archive::Cluster;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::bucket::{Bucket, BucketError, Creation, Listed};
use crate::error::Error;
use crate::mutation::Mutation;
use crate::names::{LABELS, LATEST, NUMBER_END, Object, Series, log_name, numbers_in};
use crate::records::Latest;
use crate::series::runs_of;

const LABEL: &str = LABELS[0];
const MAGIC: &[u8] = b"starling archive";
/// The format of new archives, and the oldest that is read. They differ only in their values.
const FORMAT: u8 = 5;
const OLDEST_FORMAT: u8 = 4;
const SALT_SIZE: usize = 16;
/// LZ4 expands nothing by more than this factor.
const RATIO_MAX: usize = 255;
/// Of objects that do not continue the log, so many at each end tell whether they belong to it.
const TRIED_COUNT: usize = 4;

/// Returns unpredictable bytes.
pub type Random = Arc<dyn Fn() -> [u8; SALT_SIZE] + Send + Sync>;

/// What never changes about an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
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
        let label = match find_label(&*bucket, LABEL) {
            Err(error @ (Error::NoArchive | Error::Damaged { .. } | Error::Bucket { .. })) => {
                match (find_label(&*bucket, LABELS[1]), error) {
                    // A copy that could not be fetched may be sound, so the caller tries again.
                    (Err(of_copy), Error::NoArchive) | (Err(of_copy @ Error::Bucket { .. }), _) => {
                        return Err(of_copy);
                    }
                    (copy, error) => copy.map_err(|_| error)?,
                }
            }
            found => found?,
        };
        let archive = Self { bucket, label, key: key.map(Arc::from), random, mutation: None };
        let refusal = match (&archive.label.probe, key) {
            (None, Some(_)) => "the archive is not encrypted, but --key-file was given",
            (Some(_), None) => "the archive is encrypted: pass its key with --key-file",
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
        if !archive.is_of(cluster) {
            return Err(Error::Foreign);
        }
        // No data goes into an archive before its label has a copy. The attempt that wrote the
        // label may have been an earlier one, which failed just after.
        if archive.latest()?.is_none() {
            archive.mend_labels()?;
        }
        Ok(archive)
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

    pub(crate) fn fetch(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        self.bucket.get(name).map_err(failed("read", name))
    }

    pub(crate) fn fetch_all(&self, names: &[String]) -> Vec<Result<Option<Vec<u8>>, Error>> {
        let fetched = self.bucket.get_all(names).into_iter().zip(names);
        fetched.map(|(bytes, name)| bytes.map_err(failed("read", name))).collect()
    }

    /// Reads an object that is never merged.
    pub(crate) fn find<T: Coded>(&self, name: &str) -> Result<Option<T>, Error> {
        self.fetch(name)?.map(|bytes| self.unseal(name, bytes)).transpose()
    }

    pub(crate) fn get<T: Coded>(&self, name: &str) -> Result<T, Error> {
        self.find(name)?.ok_or_else(|| Error::Missing(name.into()))
    }

    /// Returns where the log ends.
    ///
    /// # Errors
    /// The bucket failed.
    pub fn end(&self) -> Result<End, Error> {
        let latest = self.latest()?;
        let mut next = latest.as_ref().map_or(0, |latest| latest.next);
        let last_known = next.checked_sub(1).map(log_name).unwrap_or_default();
        let later = self.list(Series::Log.folder(), &last_known)?;
        for run in runs_of(later.iter().map(|object| object.numbers.clone())).into_iter().rev() {
            // A stray file must not move the end, whatever it is called.
            let inside = later.iter().filter(|object| run.contains(&object.numbers.start));
            let ends = inside.clone().take(TRIED_COUNT).chain(inside.rev().take(TRIED_COUNT));
            if run.start <= next || self.has_sound(ends)? {
                next = next.max(run.end);
                break;
            }
        }
        if latest.is_none() {
            next = self.end_of_merged(Series::Log, next)?.unwrap_or(next);
        }
        let through = latest.filter(|latest| latest.next == next).map(|latest| latest.through);
        Ok(End { next, through: through.unwrap_or_default() })
    }

    /// Reads `latest`. Without it the newest moment is only earlier, so damage counts as absence.
    pub(crate) fn latest(&self) -> Result<Option<Latest>, Error> {
        match self.find::<Latest>(LATEST) {
            Err(Error::Damaged { .. }) => Ok(None),
            found => Ok(found?.filter(|latest| latest.next < NUMBER_END)),
        }
    }

    /// Checks that a copy of the label is there, and is this archive's.
    pub(crate) fn check_label(&self, name: &str) -> Result<(), Error> {
        match find_label(&*self.bucket, name) {
            Ok(label) if label == self.label => Ok(()),
            Ok(_) => Err(Error::Overtaken(name.into())),
            Err(Error::NoArchive) => Err(Error::Missing(name.into())),
            Err(error) => Err(error),
        }
    }

    /// Writes the copies of the label again that are missing or damaged, and returns their names.
    pub(crate) fn mend_labels(&self) -> Result<Vec<&'static str>, Error> {
        let mut mended = Vec::new();
        for name in LABELS {
            match self.check_label(name) {
                Ok(()) => continue,
                // Another archiver may be beginning a new archive in the empty place.
                Err(Error::Missing(_)) => {
                    if self.create(name, &self.label_bytes())? == Creation::Exists {
                        return Err(Error::Overtaken(name.into()));
                    }
                }
                Err(Error::Damaged { .. }) => self.put(name, &self.label_bytes())?,
                Err(error) => return Err(error),
            }
            mended.push(name);
        }
        Ok(mended)
    }

    /// Stores what [`Self::seal`] has made. `Exists` if the object is there with other bytes.
    pub(crate) fn create(&self, name: &str, sealed: &[u8]) -> Result<Creation, Error> {
        if self.bucket.create(name, sealed).map_err(failed("write", name))? == Creation::Created {
            return Ok(Creation::Created);
        }
        // An earlier attempt may have succeeded without an answer.
        let there = self.fetch(name)?;
        Ok(if there.as_deref() == Some(sealed) { Creation::Created } else { Creation::Exists })
    }

    pub(crate) fn put(&self, name: &str, sealed: &[u8]) -> Result<(), Error> {
        self.bucket.put(name, sealed).map_err(failed("write", name))
    }

    pub(crate) fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>, Error> {
        let listed = self.bucket.list(folder, after).map_err(failed("list", folder))?;
        let known =
            |Listed { name, size }| Some(Object { numbers: numbers_in(&name)?, name, size });
        Ok(listed.into_iter().filter_map(known).collect())
    }

    pub(crate) fn delete(&self, names: &[String]) -> Result<(), Error> {
        let Some(first) = names.first() else { return Ok(()) };
        self.bucket.delete(names).map_err(failed("delete", first))
    }

    pub(crate) fn seal(&self, name: &str, content: &impl Coded) -> Vec<u8> {
        self.wrap(name, &content.to_bytes())
    }

    /// Puts any bytes into the envelope of an object.
    ///
    /// # Panics
    /// They are more than 64 GB.
    #[must_use]
    pub fn wrap(&self, name: &str, content: &[u8]) -> Vec<u8> {
        let mut block = lz4_flex::block::compress_prepend_size(content);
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

    /// Takes the bytes out of the envelope of an object.
    ///
    /// # Errors
    /// It is damaged.
    pub fn content(&self, name: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>, Error> {
        let block = self.block(name, &mut bytes)?;
        let content = lz4_flex::block::uncompressed_size(block).ok().and_then(|(size, rest)| {
            let is_possible = size <= rest.len().saturating_mul(RATIO_MAX);
            is_possible.then(|| lz4_flex::block::decompress(rest, size).ok())?
        });
        content.ok_or_else(|| Error::damaged(name, "it cannot be decompressed"))
    }

    pub(crate) fn unseal<T: Coded>(&self, name: &str, bytes: Vec<u8>) -> Result<T, Error> {
        T::from_bytes(&self.content(name, bytes)?).map_err(|error| Error::damaged(name, error))
    }

    /// Checks that an object has the bytes with which it was written.
    pub(crate) fn check(&self, name: &str, mut bytes: Vec<u8>) -> Result<(), Error> {
        self.block(name, &mut bytes).map(drop)
    }

    fn has_sound<'a>(&self, objects: impl Iterator<Item = &'a Object>) -> Result<bool, Error> {
        for Object { name, .. } in objects {
            // One that is gone since the listing has been merged.
            if self.fetch(name)?.is_none_or(|bytes| self.check(name, bytes).is_ok()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn block<'a>(&self, name: &str, bytes: &'a mut [u8]) -> Result<&'a [u8], Error> {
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
        block.ok_or_else(|| Error::damaged(name, "its checksum does not match"))
    }

    fn label_bytes(&self) -> Vec<u8> {
        let mut bytes = [MAGIC, &[FORMAT], &self.label.to_bytes()].concat();
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        bytes
    }

    fn context(&self, name: &str) -> Vec<u8> {
        let mut context = Label { probe: None, ..self.label }.to_bytes();
        context.extend_from_slice(name.as_bytes());
        context
    }

    /// Writes the label, unless another archiver has just done so.
    fn begin(mut self) -> Result<(), Error> {
        // A new label would make all that is left of an archive unreadable.
        if self.list_series(Series::Log)?.all().next().is_some() {
            return Err(Error::Missing(LABEL.into()));
        }
        self.label.probe = self.key.is_some().then(|| self.seal(LABEL, &true));
        self.create(LABEL, &self.label_bytes()).map(drop)
    }
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("id", &self.label.id).finish_non_exhaustive()
    }
}

fn find_label(bucket: &dyn Bucket, name: &str) -> Result<Label, Error> {
    let bytes = bucket.get(name).map_err(failed("read", name))?.ok_or(Error::NoArchive)?;
    let damaged = |what| Error::damaged(name, what);
    let checked = bytes.split_last_chunk().filter(|(it, sum)| xxh3_64(it).to_le_bytes() == **sum);
    let (bytes, _) = checked.ok_or_else(|| damaged("its checksum does not match"))?;
    match bytes.strip_prefix(MAGIC) {
        Some([OLDEST_FORMAT..=FORMAT, label @ ..]) => {
            Label::from_bytes(label).map_err(|_| damaged("it is malformed"))
        }
        Some(&[found, ..]) if found > FORMAT => Err(Error::Newer { found, known: FORMAT }),
        Some(&[found, ..]) if found > 0 => Err(Error::Older { found, known: OLDEST_FORMAT }),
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
