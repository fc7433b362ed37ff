//! Where certificates are, what is demanded of clients, and what can be wrong with either.

use std::path::PathBuf;

use thiserror::Error;

/// Where certificates are, and which side must present one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The CA that signs node and client certificates.
    pub ca: PathBuf,
    /// This node's certificate and any intermediates.
    pub certificate: PathBuf,
    /// The key of the certificate.
    pub key: PathBuf,
    /// The TLS mode for clients.
    pub clients: ClientsTls,
}

/// The TLS mode of the client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsTls {
    /// No TLS.
    Off,
    /// TLS with an optional client certificate.
    On,
    /// TLS with a required client certificate.
    Certificate,
    /// Like `Certificate`, and the common name selects the user.
    User,
}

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
