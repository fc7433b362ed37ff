//! TLS: certificates read from files, and what each kind of connection demands of the other side.
//!
//! ```text
//! between nodes   both sides show a certificate that `tls_ca` has signed
//! clients         the node shows its own; `tls_clients` says whether clients show one too
//! ```
//!
//! Invariant: the files are read and checked together, at startup and whenever they change. The old
//! ones stay in use until all new ones are valid. Between nodes no host name is checked: the peer
//! proves its identity with the cluster's secret, bound to the TLS connection.

mod client;
mod error;
mod files;
mod subject;
mod verifier;

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

pub use client::{ClientTls, ServerTls, Stream, connect, explain_io_error};
pub use config::{ClientsTls, TlsConfig};
pub use error::TlsError;
use files::Identity;
pub(crate) use subject::Subject;
use verifier::AnyName;
pub(crate) use verifier::Authorities;

/// The exporter label for channel binding (RFC 9266).
pub(crate) const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The certificates of a node, ready for use; replaced when their files change.
pub(crate) struct Tls {
    config: RefCell<TlsConfig>,
    current: RefCell<Current>,
}

/// The configurations built from one version of the files.
struct Current {
    contents: Contents,
    authorities: Arc<Authorities>,
    peers_in: Arc<ServerConfig>,
    peers_out: Arc<ClientConfig>,
    clients: Arc<ServerConfig>,
    expires: u64,
}

/// What the files hold.
#[derive(PartialEq, Eq)]
struct Contents {
    authorities: Vec<CertificateDer<'static>>,
    identity: Identity,
}

/// What a new reading of the files has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewed {
    Nothing,
    /// Whoever was trusted still is.
    Certificates,
    /// An authority is gone. Open connections may rest on it.
    WithoutAnAuthority,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files.
    pub(crate) fn open(config: &TlsConfig, now_seconds: u64) -> Result<Self, TlsError> {
        let current = RefCell::new(Current::new(config, Contents::read(config)?, now_seconds)?);
        Ok(Self { config: RefCell::new(config.clone()), current })
    }

    /// Reads the files again.
    pub(crate) fn renew(&self, now_seconds: u64) -> Result<Renewed, TlsError> {
        let config = self.config.borrow().clone();
        self.replace(&config, now_seconds)
    }

    /// Reads the files that `files` names, and uses them from now on. The mode for clients stays.
    pub(crate) fn replace(&self, files: &TlsConfig, now_seconds: u64) -> Result<Renewed, TlsError> {
        let config = TlsConfig { clients: self.config.borrow().clients, ..files.clone() };
        let contents = Contents::read(&config)?;
        let renewed = contents.after(&self.current.borrow().contents);
        if renewed != Renewed::Nothing {
            self.current.replace(Current::new(&config, contents, now_seconds)?);
        }
        self.config.replace(config);
        Ok(renewed)
    }

    /// The authorities that are trusted now.
    pub(crate) fn authorities(&self) -> Arc<Authorities> {
        Arc::clone(&self.current.borrow().authorities)
    }

    /// For a node that connects to us.
    pub(crate) fn peers_in(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.borrow().peers_in)
    }

    /// For a node that we connect to.
    pub(crate) fn peers_out(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.borrow().peers_out)
    }

    /// For clients; `None` if they use no TLS.
    pub(crate) fn clients(&self) -> Option<Arc<ServerConfig>> {
        let is_spoken = self.config.borrow().clients != ClientsTls::Off;
        is_spoken.then(|| Arc::clone(&self.current.borrow().clients))
    }

    /// The user that a client's certificate names. This is opt-in, because the CA may also sign
    /// certificates for other services.
    pub(crate) fn names_user(&self) -> bool {
        self.config.borrow().clients == ClientsTls::User
    }

    /// When the certificate expires, in seconds since 1970.
    pub(crate) fn expires(&self) -> u64 {
        self.current.borrow().expires
    }
}

impl Current {
    fn new(config: &TlsConfig, contents: Contents, now_seconds: u64) -> Result<Self, TlsError> {
        let roots = Arc::new(files::trust("tls_ca", &config.ca, &contents.authorities)?);
        let authorities = Arc::new(Authorities::new(&roots)?);
        let identity = &contents.identity;
        let leaf = identity.chain.first().expect("an identity has a certificate");
        let unusable = |what: String| files::invalid("tls_certificate", &config.certificate, what);
        authorities.check_own(&identity.chain, now_seconds).map_err(unusable)?;
        Ok(Self {
            authorities,
            peers_in: Arc::new(peers_in(&roots, identity)?),
            peers_out: Arc::new(peers_out(&roots, identity)?),
            clients: Arc::new(clients(roots, identity, config.clients)?),
            expires: Subject::of(leaf).map_or(u64::MAX, |subject| subject.expires),
            contents,
        })
    }
}

impl Contents {
    fn read(config: &TlsConfig) -> Result<Self, TlsError> {
        Ok(Self {
            authorities: files::certificates("tls_ca", &config.ca)?,
            identity: Identity::read(&config.certificate, &config.key)?,
        })
    }

    fn after(&self, earlier: &Self) -> Renewed {
        if self == earlier {
            Renewed::Nothing
        } else if earlier.authorities.iter().all(|one| self.authorities.contains(one)) {
            Renewed::Certificates
        } else {
            Renewed::WithoutAnAuthority
        }
    }
}

/// The cryptography provider for all connections.
#[must_use]
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; Cargo.toml says why we keep it"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Cryptographically secure random bytes.
#[must_use]
pub fn random<const SIZE: usize>() -> [u8; SIZE] {
    let mut bytes = [0; SIZE];
    fill_random(&mut bytes);
    bytes
}

pub(crate) fn fill_random(bytes: &mut [u8]) {
    SystemRandom::new().fill(bytes).expect("the system has randomness");
}

fn peers_in(roots: &Arc<RootCertStore>, own: &Identity) -> Result<ServerConfig, TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider())
        .build()
        .map_err(|error| rustls::Error::General(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(own.chain.clone(), own.key.clone_key())?;
    // A resumed session would skip the certificate checks.
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn peers_out(roots: &Arc<RootCertStore>, own: &Identity) -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyName::new(roots)?))
        .with_client_auth_cert(own.chain.clone(), own.key.clone_key())?;
    config.resumption = rustls::client::Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

fn clients(
    roots: Arc<RootCertStore>,
    own: &Identity,
    clients: ClientsTls,
) -> Result<ServerConfig, TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let verifier = match clients {
        ClientsTls::Certificate | ClientsTls::User => verifier,
        ClientsTls::On | ClientsTls::Off => verifier.allow_unauthenticated(),
    };
    let verifier = verifier.build().map_err(|error| rustls::Error::General(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(own.chain.clone(), own.key.clone_key())?;
    // Tickets follow the handshake. A client that sends commands and closes without reading would
    // answer them with a reset, which takes its commands along. Sessions of TLS 1.2 are resumed
    // from a cache of this configuration, so none outlives the authorities that admitted it.
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Explains why a connection was refused.
pub(crate) fn explain(error: &rustls::Error) -> String {
    use rustls::{AlertDescription as Alert, CertificateError as Wrong, Error};
    match error {
        Error::InvalidCertificate(wrong) => match wrong {
            Wrong::Expired | Wrong::ExpiredContext { .. } => "its certificate has expired".into(),
            Wrong::NotValidYet | Wrong::NotValidYetContext { .. } => {
                "its certificate is not valid yet: check the clocks".into()
            }
            // A bad signature comes from another CA with the same name.
            Wrong::UnknownIssuer | Wrong::BadSignature => {
                "its certificate is not signed by our `tls_ca`".into()
            }
            Wrong::NotValidForName | Wrong::NotValidForNameContext { .. } => {
                "its certificate does not name this address: create one with `--host`".into()
            }
            other => format!("its certificate is refused: {other}"),
        },
        Error::NoCertificatesPresented => "it presented no certificate".into(),
        Error::AlertReceived(Alert::CertificateExpired) => {
            "it reports that our certificate has expired".into()
        }
        Error::AlertReceived(Alert::UnknownCA | Alert::BadCertificate | Alert::DecryptError) => {
            "it reports that our certificate is not signed by its `tls_ca`".into()
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            "it requires a certificate, and none is configured".into()
        }
        Error::InvalidMessage(_) => "it does not speak TLS".into(),
        other => format!("TLS: {other}"),
    }
}

#[cfg(test)]
mod tests;
