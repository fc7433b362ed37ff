//! Certificates and keys as files in PEM.

use std::fs;
use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::error::TlsError;

/// A certificate chain and its private key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// Not empty; the leaf comes first.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl Identity {
    /// Reads a certificate and its key.
    pub(super) fn read(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = certificates("tls_certificate", certificate)?;
        let bytes = read("tls_key", key)?;
        let key = PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| {
            invalid("tls_key", key, format!("it holds no private key: {error}"))
        })?;
        Ok(Self { chain, key })
    }
}

/// Reads the trusted root certificates.
pub(super) fn roots(key: &'static str, path: &Path) -> Result<RootCertStore, TlsError> {
    trust(key, path, &certificates(key, path)?)
}

/// Trusts the certificates that were read from `path`.
pub(super) fn trust(
    key: &'static str,
    path: &Path,
    certificates: &[CertificateDer<'static>],
) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates.iter().cloned() {
        roots.add(certificate).map_err(|error| invalid(key, path, error.to_string()))?;
    }
    Ok(roots)
}

/// Reads one or more certificates.
pub(super) fn certificates(
    key: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read(key, path)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let all = all.map_err(|error| invalid(key, path, error.to_string()))?;
    if all.is_empty() {
        return Err(invalid(key, path, "it holds no certificate in PEM".into()));
    }
    Ok(all)
}

fn read(key: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|error| invalid(key, path, error.to_string()))
}

pub(super) fn invalid(key: &'static str, path: &Path, what: String) -> TlsError {
    TlsError::File { key, path: path.into(), what }
}
