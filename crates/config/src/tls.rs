//! Where certificates are, and what is demanded of clients.

use std::path::PathBuf;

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
