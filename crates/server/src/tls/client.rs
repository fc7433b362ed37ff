//! The blocking client side, for programs that talk to one node.

use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::files::{self, Identity};
use super::{TlsError, explain, provider};

/// A connection on which everything is encrypted.
pub type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// The TLS configuration of a client.
#[derive(Clone, Debug)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Trusts certificates signed by `ca`. `own` is an optional client certificate and its key.
    ///
    /// # Errors
    /// A file cannot be read or parsed.
    pub fn new(ca: &Path, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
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
        Ok(Self(Arc::new(config)))
    }

    #[cfg(test)]
    pub(super) fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0)
    }

    /// Runs the handshake with `host`. The caller sets the socket's timeouts.
    ///
    /// # Errors
    /// The connection fails, or either side does not trust the other.
    pub fn connect(&self, host: &str, mut socket: TcpStream) -> io::Result<TlsStream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut connection =
            ClientConnection::new(Arc::clone(&self.0), name).map_err(io::Error::other)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut socket).map_err(explain_io_error)?;
        }
        Ok(StreamOwned::new(connection, socket))
    }
}

/// Replaces a TLS error by a readable explanation.
#[must_use]
pub fn explain_io_error(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(inner) => io::Error::new(error.kind(), explain(inner)),
        None => error,
    }
}
