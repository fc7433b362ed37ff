//! What can be wrong with certificates.

use std::path::PathBuf;

use thiserror::Error;

/// Why certificates cannot be used. Any previously loaded certificates stay in use.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read or parsed, or no peer would accept the certificate in it.
    #[error("`{key}` is {path}: {what}")]
    File {
        /// The setting that names the file.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// An error from rustls.
    #[error("TLS: {0}")]
    Library(#[from] rustls::Error),
}
