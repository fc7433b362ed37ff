//! Which node a command talks to, and how: plainly or encrypted, as which user.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use server::tls::{self, ClientTls, Stream, TlsError};

/// The certificate authorities of the system, which a rediss:// URL trusts by default.
pub(crate) const SYSTEM_CA: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The port of a node that is given without one.
const NODE_PORT: u16 = 7001;
/// The port of a URL without one, as in every Redis client.
const URL_PORT: u16 = 6379;

/// The node to ask.
#[derive(Args, Clone, Debug)]
pub(crate) struct NodeAddress {
    /// The node to connect to: HOST, HOST:PORT, or a redis:// or rediss:// URL
    #[arg(long, value_name = "ADDRESS", env = "STARLING_NODE", default_value = "127.0.0.1:7001")]
    #[arg(hide_env_values = true)]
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
    #[arg(requires = "tls_certificate")]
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
    pub(crate) advice: Advice,
}

/// What an error tells the user to do, if the server wants more than was given.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Advice {
    pub(crate) for_tls: &'static str,
    /// The flag that names the certificate authority.
    pub(crate) ca_flag: &'static str,
    pub(crate) for_password: &'static str,
}

impl Default for Advice {
    fn default() -> Self {
        Self {
            for_tls: "pass --tls-ca FILE",
            ca_flag: "--tls-ca",
            for_password: "pass --password-file FILE or set STARLING_PASSWORD",
        }
    }
}

/// A `redis://` or `rediss://` URL.
#[derive(Default)]
pub(crate) struct Url {
    pub(crate) address: String,
    pub(crate) is_encrypted: bool,
    /// Empty if it names none.
    pub(crate) user: String,
    pub(crate) password: Option<String>,
    /// What follows the address: a database, or options.
    rest: String,
}

impl Url {
    /// Parses a URL; `None` if the text has no scheme. No error repeats the password.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Option<Self>> {
        let Some((scheme, rest)) = text.split_once("://") else { return Ok(None) };
        let is_encrypted = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => bail!("a URL begins with redis:// or rediss://, not with {scheme}://"),
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (host, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (user, password) = match login.split_once(':') {
            Some((user, password)) => (user, Some(unescape(password)?)),
            None => (login, None),
        };
        let address = typed_address(host, URL_PORT)?;
        Ok(Some(Self { address, is_encrypted, user: unescape(user)?, password, rest: rest.into() }))
    }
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
        let url = match Url::parse(&self.node).context("--node")? {
            Some(url) => url,
            None => {
                let address = typed_address(&self.node, NODE_PORT).context("--node")?;
                Url { address, ..Url::default() }
            }
        };
        // To ignore a database would read or write another than the user has named.
        ensure!(
            matches!(&*url.rest, "" | "/" | "/0"),
            "--node: the URL cannot have options, or a database other than 0"
        );
        Ok(Endpoint { access: Arc::new(self.access(&url)?), address: url.address })
    }

    /// Whether a client certificate is given.
    pub(crate) const fn has_certificate(&self) -> bool {
        self.tls_certificate.is_some()
    }

    /// What the URL says wins over flags and the environment.
    fn access(&self, url: &Url) -> anyhow::Result<Access> {
        let own = self.tls_certificate.as_deref().zip(self.tls_key.as_deref());
        let ca_flag = Advice::default().ca_flag;
        let tls = match &self.tls_ca {
            Some(ca) => Some(client_tls(ca, own, ca_flag)?),
            // A client certificate requires --tls-ca, so there is none here.
            None if url.is_encrypted => {
                let advice = "rediss:// needs a certificate authority: pass --tls-ca FILE";
                Some(client_tls(Path::new(SYSTEM_CA), None, ca_flag).context(advice)?)
            }
            None => None,
        };
        let password = match (&url.password, &self.password_file) {
            (Some(password), _) => Some(password.clone()),
            (None, Some(path)) => Some(read_password(path)?),
            // Not a flag, because other users can see the command line.
            (None, None) => {
                let text = std::env::var("STARLING_PASSWORD").ok();
                text.map(|text| text.trim_end_matches(['\r', '\n']).into())
            }
        };
        ensure!(
            url.user.is_empty() || password.is_some(),
            "--node: the URL has no password; write USER:PASSWORD@HOST, or {}",
            Advice::default().for_password
        );
        // Without a password no AUTH is sent, and the command would run as the default user.
        ensure!(
            self.user.is_none() || password.is_some(),
            "--user needs a password: {}",
            Advice::default().for_password
        );
        let user = match &*url.user {
            "" => self.user.as_deref().unwrap_or("default"),
            named => named,
        };
        let credentials = password.map(|password| Credentials { user: user.into(), password });
        Ok(Access { tls, credentials, advice: Advice::default() })
    }
}

/// Reads a client's TLS files. An error names the flag, where a node's would name the setting.
pub(crate) fn client_tls(
    ca: &Path,
    own: Option<(&Path, &Path)>,
    ca_flag: &'static str,
) -> Result<ClientTls, TlsError> {
    ClientTls::new(ca, own).map_err(|mut error| {
        if let TlsError::File { key, .. } = &mut error {
            *key = match *key {
                "tls_certificate" => "--tls-certificate",
                "tls_key" => "--tls-key",
                _ => ca_flag,
            };
        }
        error
    })
}

/// Reads a password from a file, without the end of its line.
pub(crate) fn read_password(path: &Path) -> anyhow::Result<String> {
    let text = std::fs::read_to_string(path);
    let text = text.with_context(|| format!("cannot read --password-file {}", path.display()))?;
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

/// Reads an address that a user has typed. A mistyped URL can put its password anywhere in it, so
/// the error does not repeat it.
fn typed_address(text: &str, default_port: u16) -> anyhow::Result<String> {
    // The resolver would take a number for an IPv4 address.
    ensure!(text.parse::<u16>().is_err(), "a port needs a host, as in localhost:{text}");
    let has_port = text.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let address = if has_port { text.into() } else { format!("{text}:{default_port}") };
    let address = normalize(&address).ok().filter(|address| !address.contains('@'));
    address.context("expected HOST, HOST:PORT or redis://USER:PASSWORD@HOST:PORT")
}

/// Replaces `%40` and the like.
fn unescape(text: &str) -> anyhow::Result<String> {
    let bytes = http::percent::decode(text.as_bytes()).context("a % in a URL is written %25")?;
    Ok(String::from_utf8(bytes)?)
}

/// Checks that an address is a host and a port, and puts an IPv6 address in brackets.
fn normalize(address: &str) -> anyhow::Result<String> {
    let wrong = || format!("`{address}` is not an address like 127.0.0.1:7001 or db1:7001");
    let (host, port) = address.rsplit_once(':').with_context(wrong)?;
    let port: u16 = port.parse().with_context(wrong)?;
    let host = host.strip_circumfix('[', ']').unwrap_or(host);
    ensure!(!host.is_empty(), wrong());
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(node: &str) -> NodeAddress {
        NodeAddress {
            node: node.into(),
            tls_ca: None,
            tls_certificate: None,
            tls_key: None,
            user: None,
            password_file: None,
        }
    }

    fn endpoint(node: &str) -> anyhow::Result<Endpoint> {
        flags(node).endpoint()
    }

    #[test]
    fn a_node_is_a_host_an_address_or_a_url() {
        for (node, address, login) in [
            ("localhost", "localhost:7001", None),
            ("[::1]", "[::1]:7001", None),
            ("db:7", "db:7", None),
            ("redis://db", "db:6379", None),
            ("REDIS://db", "db:6379", None),
            ("redis://:p%40ss@db:7/0", "db:7", Some(("default", "p@ss"))),
            ("redis://me:secret@[::1]:7/", "[::1]:7", Some(("me", "secret"))),
        ] {
            let endpoint = endpoint(node).unwrap();
            let found = endpoint.access.credentials.as_ref();
            let found = found.map(|it| (it.user.as_str(), it.password.as_str()));
            assert_eq!((endpoint.address.as_str(), found), (address, login));
        }
    }

    #[test]
    fn an_error_names_the_flag_and_not_the_password() {
        for node in [
            "",
            "7002",
            "db:x",
            "http://:secret@db",
            "redis://:secret@db/2",
            "redis://:secret@",
            "me:secret@db:7",
            "redis://db?password=secret",
            "redis://me:secret",
        ] {
            let error = format!("{:#}", endpoint(node).unwrap_err());
            assert!(error.starts_with("--node: ") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_user_without_a_password_is_refused() {
        let flags = NodeAddress { user: Some("reader".into()), ..flags("db") };
        let error = flags.endpoint().unwrap_err().to_string();
        assert!(error.starts_with("--user needs a password: pass --password-file"), "{error}");
    }

    #[test]
    fn a_missing_tls_file_is_named_by_its_flag() {
        let flags = NodeAddress { tls_ca: Some("/nowhere/ca.pem".into()), ..flags("db") };
        let error = flags.endpoint().unwrap_err().to_string();
        assert!(error.starts_with("`--tls-ca` is /nowhere/ca.pem: "), "{error}");
    }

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
