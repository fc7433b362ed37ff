//! A directory as a bucket. An object is written under `drafts/`, flushed, and then given its name.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};
use std::time::Duration;

use archive::{Bucket, BucketError, Creation, LABELS, Listed};
use rustix::fs::{CWD, RenameFlags, renameat_with};

const DRAFTS: &str = "drafts";
/// An older draft is of a process that was killed.
const DRAFT_AGE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(super) struct Directory {
    root: PathBuf,
    /// The file system on which the directory was first seen.
    device: OnceLock<u64>,
    tidied: Once,
}

impl Directory {
    pub(super) fn new(root: &str) -> Self {
        let device = fs::metadata(root).map_or_else(|_| OnceLock::new(), |it| it.dev().into());
        Self { root: root.into(), device, tidied: Once::new() }
    }

    /// Makes the directory, but not on the disk below a mount that is gone.
    fn make_root(&self) -> io::Result<()> {
        let root = std::path::absolute(&self.root)?;
        let nearest = root.ancestors().find_map(|path| fs::metadata(path).ok());
        let device = nearest.ok_or(ErrorKind::NotFound)?.dev();
        if *self.device.get_or_init(|| device) != device {
            return Err(io::Error::other("its file system is no longer mounted"));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.root)
    }

    fn write(
        &self,
        name: &str,
        bytes: &[u8],
        publish: impl FnOnce(&Path, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let (path, drafts) = (self.root.join(name), self.root.join(DRAFTS));
        let folder = path.parent().unwrap_or(&self.root);
        // No other object could be read without a label.
        if LABELS.contains(&name) {
            self.make_root()?;
        }
        for needed in [&drafts, folder].into_iter().filter(|needed| !needed.is_dir()) {
            DirBuilder::new()
                .mode(0o700)
                .create(needed)
                .or_else(unless(ErrorKind::AlreadyExists))?;
            File::open(&self.root)?.sync_all()?;
        }
        self.tidied.call_once(|| remove_old(&drafts));
        let draft = drafts.join(format!("{:032x}", u128::from_le_bytes(server::tls::random())));
        let written = File::create_new(&draft).and_then(|mut file| {
            file.write_all(bytes)?;
            file.sync_data()?;
            publish(&draft, &path)
        });
        // It is gone already if it was renamed.
        let _ = fs::remove_file(&draft);
        // Also if the name is taken: an earlier attempt may have failed just here.
        written.and(File::open(folder).and_then(|folder| folder.sync_all()))
    }
}

impl Bucket for Directory {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        Ok(fs::read(self.root.join(name)).map(Some).or_else(unless(ErrorKind::NotFound))?)
    }

    fn create(&self, name: &str, bytes: &[u8]) -> Result<Creation, BucketError> {
        // Some file systems have no links, and others no such rename.
        let publish = |draft: &Path, path: &Path| match fs::hard_link(draft, path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                Ok(renameat_with(CWD, draft, CWD, path, RenameFlags::NOREPLACE)?)
            }
            linked => linked,
        };
        match self.write(name, bytes, publish) {
            Ok(()) => Ok(Creation::Created),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(Creation::Exists),
            Err(error) => Err(error.into()),
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        Ok(self.write(name, bytes, |draft, path| fs::rename(draft, path))?)
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let remove =
            |name| fs::remove_file(self.root.join(name)).or_else(unless(ErrorKind::NotFound));
        Ok(names.iter().try_for_each(remove)?)
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        let entries = fs::read_dir(self.root.join(folder)).map(Some);
        let mut objects = Vec::new();
        for entry in entries.or_else(unless(ErrorKind::NotFound))?.into_iter().flatten() {
            let entry = entry?;
            let name = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if name.as_str() > after {
                let file = entry.metadata().map(Some).or_else(unless(ErrorKind::NotFound))?;
                let file = file.filter(|file| !file.is_dir());
                objects.extend(file.map(|file| Listed { name, size: file.len() }));
            }
        }
        objects.sort_unstable();
        Ok(objects)
    }
}

/// Takes one kind of error for the default value.
fn unless<T: Default>(kind: ErrorKind) -> impl Fn(io::Error) -> io::Result<T> {
    move |error| if error.kind() == kind { Ok(T::default()) } else { Err(error) }
}

fn remove_old(drafts: &Path) {
    for draft in fs::read_dir(drafts).into_iter().flatten().flatten() {
        let age = draft.metadata().ok().and_then(|it| it.modified().ok()?.elapsed().ok());
        if age.is_some_and(|age| age > DRAFT_AGE_MAX) {
            // It only takes space.
            let _ = fs::remove_file(draft.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use archive::MemoryBucket;

    use super::*;

    #[test]
    fn a_directory_does_what_the_bucket_in_memory_does() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path().join("new/archive").to_str().unwrap());
        for bucket in [&directory as &dyn Bucket, &MemoryBucket::default()] {
            assert_eq!(bucket.get("archive").unwrap(), None);
            let listed = |name: &str| Listed { name: name.into(), size: 5 };
            assert_eq!(bucket.list("log", "").unwrap(), []);
            for name in ["archive", "log/2", "log/1", "log/3", "base/1"] {
                assert_eq!(bucket.create(name, b"first").unwrap(), Creation::Created);
                assert_eq!(bucket.create(name, b"second").unwrap(), Creation::Exists);
            }
            bucket.put("log/3", b"third").unwrap();
            bucket.delete(&["log/2".into(), "log/9".into()]).unwrap();
            assert_eq!(bucket.list("log", "").unwrap(), ["log/1", "log/3"].map(listed));
            assert_eq!(bucket.list("log", "log/1").unwrap(), [listed("log/3")]);
            let read = ["log/1", "log/3"].map(|name| bucket.get(name).unwrap().unwrap());
            assert_eq!(read, [b"first", b"third"]);
        }
        fs::remove_dir_all(root.path().join("new")).unwrap();
        assert!(directory.put("log/4", b"").is_err(), "only a label makes it again");
        let unmounted = Directory { device: u64::MAX.into(), ..directory };
        assert!(unmounted.put("archive", b"").unwrap_err().to_string().contains("mounted"));
    }
}
