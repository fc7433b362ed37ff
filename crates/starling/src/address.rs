//! Which node a command talks to, and how: plainly or encrypted, as which user.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use server::tls::{self, ClientTls, Stream};

/// The node to ask.
#[derive(Args, Clone, Debug)]
pub(crate) struct NodeAddress {
    /// Address of the node to ask
    #[arg(long, value_name = "ADDRESS", env = "STARLING_NODE", default_value = "127.0.0.1:7001")]
    node: String,
    /// The CA that signs node certificates; enables TLS
    #[arg(long, value_name = "FILE", env = "STARLING_TLS_CA", help_heading = "Access")]
    tls_ca: Option<PathBuf>,
    /// A client certificate
    #[arg(long, value_name = "FILE", env = "STARLING_TLS_CERTIFICATE", help_heading = "Access")]
    #[arg(requires = "tls_ca", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// The key of the certificate
    #[arg(long, value_name = "FILE", env = "STARLING_TLS_KEY", help_heading = "Access")]
    tls_key: Option<PathBuf>,
    /// The user; the password is in STARLING_PASSWORD or in a file
    #[arg(long, value_name = "NAME", env = "STARLING_USER", help_heading = "Access")]
    user: Option<String>,
    /// A file that holds the password
    #[arg(long, value_name = "FILE", env = "STARLING_PASSWORD_FILE", help_heading = "Access")]
    password_file: Option<PathBuf>,
}

/// TLS settings and credentials.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) tls: Option<ClientTls>,
    pub(crate) credentials: Option<Credentials>,
}

/// A user's name and password.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// A node's address, with TLS settings and credentials.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// A host and a port; an IPv6 address is in brackets.
    pub(crate) address: String,
    pub(crate) access: Arc<Access>,
}

impl NodeAddress {
    /// Returns the node to ask.
    pub(crate) fn endpoint(&self) -> anyhow::Result<Endpoint> {
        Ok(Endpoint { address: normalize(&self.node)?, access: Arc::new(self.access()?) })
    }

    /// Whether a client certificate is given.
    pub(crate) const fn has_certificate(&self) -> bool {
        self.tls_certificate.is_some()
    }

    fn access(&self) -> anyhow::Result<Access> {
        let own = self.tls_certificate.as_deref().zip(self.tls_key.as_deref());
        let tls = self.tls_ca.as_deref().map(|ca| ClientTls::new(ca, own)).transpose()?;
        let password = match &self.password_file {
            Some(path) => Some(read_password(path)?),
            // Not a flag, because other users can see the command line.
            None => std::env::var("STARLING_PASSWORD").ok(),
        };
        let user = self.user.clone().unwrap_or_else(|| "default".into());
        let credentials = password
            .map(|text| Credentials { user, password: text.trim_end_matches(['\r', '\n']).into() });
        Ok(Access { tls, credentials })
    }
}

/// Reads a password from a file, without the end of its line.
pub(crate) fn read_password(path: &Path) -> anyhow::Result<String> {
    let text = std::fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim_end_matches(['\r', '\n']).into())
}

impl Endpoint {
    /// Returns another address with the same TLS settings and credentials.
    pub(crate) fn at(&self, address: &str) -> anyhow::Result<Self> {
        Ok(Self { address: normalize(address)?, access: Arc::clone(&self.access) })
    }

    /// Connects, with `timeout` for that and for every read and write.
    pub(crate) fn connect(&self, timeout: Duration) -> io::Result<Box<dyn Stream>> {
        tls::connect(&self.address, self.access.tls.as_ref(), timeout)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

/// Checks that an address is a host and a port, and puts an IPv6 address in brackets.
fn normalize(address: &str) -> anyhow::Result<String> {
    let wrong = || format!("`{address}` is not an address like 127.0.0.1:7001 or db1:7001");
    let (host, port) = address.rsplit_once(':').with_context(wrong)?;
    let port: u16 = port.parse().with_context(wrong)?;
    let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    ensure!(!host.is_empty(), wrong());
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_hosts_and_ports() {
        for text in ["127.0.0.1:7001", "[::1]:1", "db-1.x:2"] {
            assert_eq!(normalize(text).unwrap(), text);
        }
        for text in ["", ":1", "host", "host:", "host:70000", "[]:1"] {
            assert!(normalize(text).is_err(), "{text}");
        }
        assert_eq!(normalize("::1:1").unwrap(), "[::1]:1");
    }
}
