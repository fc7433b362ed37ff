//! What can be wrong with a configuration; each message is one sentence saying what to do.

use std::net::SocketAddr;
use std::path::PathBuf;

use thiserror::Error;

use host::Address;

/// What is wrong with a configuration. Nothing was started.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {cause}")]
    Unreadable {
        /// The file's path.
        path: PathBuf,
        /// The cause, which the message includes.
        cause: std::io::Error,
    },
    /// The text is not valid TOML, or a value has the wrong type.
    #[error("line {line}: {}{what}", naming(.key.as_deref()))]
    Malformed {
        /// The line number.
        line: usize,
        /// The key that the line sets.
        key: Option<String>,
        /// The parser's message.
        what: String,
    },
    /// A key that does not exist.
    #[error("line {line}: unknown key `{key}`{}", did_you_mean(.suggestion.as_ref()))]
    UnknownKey {
        /// The line number.
        line: usize,
        /// The unknown key.
        key: String,
        /// The most similar known key.
        suggestion: Option<String>,
    },
    /// A Redis parameter is written as a key of the file.
    #[error(
        "line {line}: `{key}` is a Redis parameter: write `redis_parameters = [\"{key} VALUE\"]`"
    )]
    RedisParameter {
        /// The line number.
        line: usize,
        /// The parameter.
        key: String,
    },
    /// An environment variable that does not exist.
    #[error("the environment variable {name} is unknown: did you mean {nearest}? If not, unset it")]
    UnknownVariable {
        /// The unknown variable.
        name: String,
        /// The most similar known variable.
        nearest: String,
    },
    /// A required key is not set.
    #[error("`{0}` is missing: set it in the file, with a flag or with an environment variable")]
    Missing(&'static str),
    /// A value is not allowed.
    #[error("`{key}` is `{value}`, but must be {expected}")]
    Invalid {
        /// The setting's name.
        key: &'static str,
        /// The rejected value.
        value: String,
        /// The allowed values.
        expected: String,
    },
    /// Two ports of the node are the same.
    #[error("`{}` and `{}` both use port {port}: give each its own", .keys[0], .keys[1])]
    SharedPort {
        /// The names of the settings.
        keys: [&'static str; 2],
        /// The port.
        port: u16,
    },
    /// No listen address is configured.
    #[error(
        "the member list gives this node's address as {name}: set `{key}` to the address to listen \
         on, like 0.0.0.0:{}", .name.port()
    )]
    Nowhere {
        /// The setting that is missing.
        key: &'static str,
        /// The advertised address, which is a host name.
        name: Address,
    },
    /// Some of the keys for TLS are set and others are not.
    #[error("`{set}` is set but `{unset}` is not: TLS needs both")]
    HalfTls {
        /// A key that is set.
        set: &'static str,
        /// A key that is not set.
        unset: &'static str,
    },
    /// No cluster secret is set, so any process that reaches a port could pose as any node.
    #[error(
        "a cluster of several nodes needs a `cluster_secret`, or a `cluster_secret_file`, with the \
         same secret on every node; it may be empty only on loopback addresses, with no password \
         and no certificates"
    )]
    NoSecret,
    /// A client port beyond loopback has no authentication.
    #[error(
        "`{key}` is {address}, which is not a loopback address, and no password is set: set \
         `password_file`, or `auth = \"off\"` to give full access to everyone who can connect"
    )]
    Unguarded {
        /// The setting's name.
        key: &'static str,
        /// The address.
        address: SocketAddr,
    },
    /// The secret is set twice.
    #[error("`cluster_secret` and `cluster_secret_file` are both set: keep one")]
    TwoSecrets,
    /// The member list is invalid or contradicts other keys.
    #[error("{0}")]
    Members(String),
    /// Unencrypted traffic would leave the machine.
    #[error(
        "`{key}` is {address}, which is not a loopback address, and traffic there is not \
         encrypted: set `tls_ca`, `tls_certificate` and `tls_key` (`starling cert` creates them), \
         listen on 127.0.0.1, or set `insecure = true` if the network is safe"
    )]
    Exposed {
        /// The setting's name.
        key: &'static str,
        /// The address.
        address: SocketAddr,
    },
}

fn naming(key: Option<&str>) -> String {
    key.map(|key| format!("`{key}`: ")).unwrap_or_default()
}

fn did_you_mean(suggestion: Option<&String>) -> String {
    match suggestion {
        Some(key) => format!("; did you mean `{key}`?"),
        None => "; `starling config default` prints all keys".into(),
    }
}
