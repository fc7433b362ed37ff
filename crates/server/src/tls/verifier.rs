//! Verifies certificates against the cluster's authorities, in a handshake and after it.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, IpAddr, Ipv4Addr, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::{TlsError, explain, provider};

/// The authorities in one version of `tls_ca`.
#[derive(Debug)]
pub(crate) struct Authorities {
    of_clients: Arc<dyn ClientCertVerifier>,
    of_servers: AnyName,
}

impl Authorities {
    pub(super) fn new(roots: &Arc<RootCertStore>) -> Result<Self, TlsError> {
        let of_clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
        let of_clients = of_clients.build().map_err(|error| Error::General(error.to_string()))?;
        Ok(Self { of_clients, of_servers: AnyName::new(roots)? })
    }

    /// Whether they would have admitted what an open connection has shown, which may be nothing.
    /// The time is that of its handshake: a connection outlasts the expiry of its certificate.
    pub(crate) fn admit(&self, chain: &[CertificateDer<'_>], then_seconds: u64) -> bool {
        let Some((leaf, rest)) = chain.split_first() else { return true };
        let then = UnixTime::since_unix_epoch(Duration::from_secs(then_seconds));
        self.of_clients.verify_client_cert(leaf, rest, then).is_ok()
            || self.check_own(chain, then_seconds).is_ok()
    }

    /// Checks that others would accept a node's certificate now.
    pub(super) fn check_own(
        &self,
        chain: &[CertificateDer<'_>],
        now_seconds: u64,
    ) -> Result<(), String> {
        let (leaf, rest) = chain.split_first().ok_or("there is none")?;
        let nobody = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([0, 0, 0, 0])));
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now_seconds));
        let verified = self.of_servers.verify_server_cert(leaf, rest, &nobody, &[], now);
        verified.map(|_| ()).map_err(|error| explain(&error).replacen("its", "this", 1))
    }
}

/// Verifies everything but the host name. The standard verifier checks the name last, so a name
/// error means that all other checks have passed.
#[derive(Debug)]
pub(super) struct AnyName(Arc<WebPkiServerVerifier>);

impl AnyName {
    pub(super) fn new(roots: &Arc<RootCertStore>) -> Result<Self, TlsError> {
        let ordinary = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), provider());
        let ordinary = ordinary.build().map_err(|error| Error::General(error.to_string()))?;
        Ok(Self(ordinary))
    }
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        let verified =
            self.0.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        match verified {
            Err(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                Ok(ServerCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
