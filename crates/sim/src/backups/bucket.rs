//! A bucket that fails: before it has done what it was asked, or after.

use std::sync::{Arc, Mutex};

use archive::{Bucket, BucketError, Creation, Listed, MemoryBucket};
use fastrand::Rng;

#[derive(Debug)]
pub(super) struct FlakyBucket {
    /// The same objects, without faults.
    pub(super) sound: Arc<MemoryBucket>,
    /// With how many of a thousand calls fail.
    luck: Mutex<(Rng, u32)>,
}

impl FlakyBucket {
    pub(super) fn new(seed: u64) -> Self {
        Self { sound: Arc::default(), luck: Mutex::new((Rng::with_seed(seed), 0)) }
    }

    pub(super) fn fail(&self, permille: u32) {
        self.luck.lock().expect("there is one thread").1 = permille;
    }

    fn call<T>(&self, call: impl FnOnce() -> Result<T, BucketError>) -> Result<T, BucketError> {
        let (rng, permille) = &mut *self.luck.lock().expect("there is one thread");
        if *permille == 0 || rng.u32(..1_000) >= *permille {
            return call();
        }
        if rng.bool() {
            call()?;
        }
        Err("the bucket does not answer".into())
    }
}

impl Bucket for FlakyBucket {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        self.call(|| self.sound.get(name))
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError> {
        self.call(|| self.sound.create(name, bytes))
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        self.call(|| self.sound.put(name, bytes))
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        names.chunks(3).try_for_each(|some| self.call(|| self.sound.delete(some)))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        self.call(|| self.sound.list(folder, after))
    }
}
