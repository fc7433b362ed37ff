//! Asks a node, through its data directory, to reset the user `default`.
//!
//! Whoever can write there can replace the node's data, so this gives nobody more than they have.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use api::hexadecimal;
use host::{Config, RESET_FILE, hash_password};

use crate::tls::random;

/// A request that lies in a data directory.
#[derive(Debug)]
pub struct AdminReset {
    /// The new password.
    pub password: String,
    path: PathBuf,
}

impl AdminReset {
    /// Leaves a request for a password, or else for a random one. Only its hash is written.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn request(directory: &Path, password: Option<String>) -> io::Result<Self> {
        let password = password.unwrap_or_else(|| hexadecimal::encode(&random::<32>()));
        let hash = hash_password(password.as_bytes(), random(), Config::PASSWORD_ITERATIONS);
        let path = directory.join(RESET_FILE);
        let draft = path.with_extension(hexadecimal::encode(&random::<4>()));
        // The caller may be root, in a directory of the node's account: it follows no link there,
        // and leaves a file that the node can read.
        let mut file = fs::File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
        if rustix::process::geteuid().is_root() {
            fchown(&file, Some(fs::metadata(directory)?.uid()), None)?;
        }
        file.write_all(hash.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        Ok(Self { password, path })
    }

    /// Whether the node has put the new password into effect.
    #[must_use]
    pub fn is_done(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|file| file.len() == 0)
    }
}
