//! Blocking connections, plain or encrypted, for the programs beside the nodes.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, ServerConfig, StreamOwned};

use super::files::{self, Identity};
use super::{TlsError, explain, provider};

/// A plain or TLS stream.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// The TLS configuration of a client. Each connection reads the files again, so a program that
/// runs for months follows renewals and rotations.
#[derive(Clone, Debug)]
pub struct ClientTls {
    ca: PathBuf,
    own: Option<(PathBuf, PathBuf)>,
    /// What they held at first; it serves while they cannot be read.
    first: Arc<ClientConfig>,
}

impl ClientTls {
    /// Trusts certificates signed by `ca`. `own` is an optional client certificate and its key.
    ///
    /// # Errors
    /// A file cannot be read or parsed.
    pub fn new(ca: &Path, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let first = Self::read(ca, own)?;
        let own = own.map(|(certificate, key)| (certificate.into(), key.into()));
        Ok(Self { ca: ca.into(), own, first })
    }

    pub(super) fn current(&self) -> Arc<ClientConfig> {
        let own = self.own.as_ref().map(|(certificate, key)| (&**certificate, &**key));
        // A pipe can be read only once.
        let are_files = self.ca.is_file() && own.is_none_or(|it| it.0.is_file() && it.1.is_file());
        let read = are_files.then(|| Self::read(&self.ca, own).ok()).flatten();
        read.unwrap_or_else(|| Arc::clone(&self.first))
    }

    fn read(ca: &Path, own: Option<(&Path, &Path)>) -> Result<Arc<ClientConfig>, TlsError> {
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13, &TLS12])?
            .with_root_certificates(files::roots("tls_ca", ca)?);
        let config = match own {
            None => config.with_no_client_auth(),
            Some((certificate, key)) => {
                let Identity { chain, key } = Identity::read(certificate, key)?;
                config.with_client_auth_cert(chain, key)?
            }
        };
        Ok(Arc::new(config))
    }
}

/// The TLS configuration of a port that asks clients for no certificate.
#[derive(Clone, Debug)]
pub struct ServerTls(Arc<ServerConfig>);

impl ServerTls {
    /// Reads a certificate and its key.
    ///
    /// # Errors
    /// A file cannot be read or parsed.
    pub fn new(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let Identity { chain, key } = Identity::read(certificate, key)?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13, &TLS12])?
            .with_no_client_auth();
        Ok(Self(Arc::new(config.with_single_cert(chain, key)?)))
    }

    pub(crate) fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.0)
    }
}

/// Connects to `address`, which is a host and a port, and encrypts the connection if `tls` is
/// given. Connecting, every read and every write may each take as long as `timeout`.
///
/// # Errors
/// None of the host's addresses can be reached, or either side does not trust the other.
pub fn connect(
    address: &str,
    tls: Option<&ClientTls>,
    timeout: Duration,
) -> io::Result<Box<dyn Stream>> {
    let mut socket = Err(io::ErrorKind::NotFound.into());
    for resolved in address.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&resolved, timeout));
    }
    let mut socket = socket?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut connection = ClientConnection::new(tls.current(), name).map_err(io::Error::other)?;
    while connection.is_handshaking() {
        connection.complete_io(&mut socket).map_err(explain_io_error)?;
    }
    Ok(Box::new(StreamOwned::new(connection, socket)))
}

/// Replaces a TLS error by a readable explanation.
#[must_use]
pub fn explain_io_error(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => io::Error::new(error.kind(), explain(inner)),
        None => error,
    }
}
