//! Where an archive is kept: named objects, each of which appears whole or not at all.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Why a bucket has failed. A write may have happened all the same.
pub type BucketError = Box<dyn std::error::Error + Send + Sync>;

/// The outcome of [`Bucket::create`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    /// The object is stored durably.
    Created,
    /// There is one of that name already.
    Exists,
}

/// An object that [`Bucket::list`] has found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// Its name, with the folder.
    pub name: String,
    /// Its bytes.
    pub size: u64,
}

/// A directory, or a bucket of an object store. Names have the form `folder/name`, or `name`.
pub trait Bucket: fmt::Debug + Send + Sync {
    /// Reads an object; `None` if there is none.
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError>;

    /// Reads several objects, at once if that is faster.
    fn get_all(&self, names: &[String]) -> Vec<Result<Option<Vec<u8>>, BucketError>> {
        names.iter().map(|name| self.get(name)).collect()
    }

    /// Writes an object unless there is one of that name.
    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError>;

    /// Writes an object, in place of any of that name.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError>;

    /// Removes objects, if they are there.
    fn delete(&self, names: &[String]) -> Result<(), BucketError>;

    /// Returns the objects in a folder whose names sort after a name, in order.
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError>;
}

/// A bucket in memory, which never fails.
#[derive(Debug, Default)]
pub struct MemoryBucket(Mutex<BTreeMap<String, Vec<u8>>>);

impl MemoryBucket {
    /// Returns its objects.
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Bucket for MemoryBucket {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        Ok(self.objects().get(name).cloned())
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError> {
        let mut objects = self.objects();
        if objects.contains_key(name) {
            return Ok(Creation::Exists);
        }
        objects.insert(name.into(), bytes.into());
        Ok(Creation::Created)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        self.objects().insert(name.into(), bytes.into());
        Ok(())
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        names.iter().for_each(|name| _ = self.objects().remove(name));
        Ok(())
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        let (objects, prefix) = (self.objects(), format!("{folder}/"));
        let later =
            objects.range::<str, _>((Bound::Excluded(after.max(&prefix)), Bound::Unbounded));
        let inside = later.take_while(|(name, _)| name.starts_with(&prefix));
        Ok(inside.map(|(name, it)| Listed { name: name.clone(), size: it.len() as u64 }).collect())
    }
}
