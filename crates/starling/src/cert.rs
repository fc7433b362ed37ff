//! `starling cert`: creates a cluster's CA, and certificates for nodes and users.
//!
//! ```text
//! DIR/ca.pem  DIR/ca.key        made once; only the signer needs the key
//! DIR/ca.key.old                during a rotation; ca.pem then has both certificates
//! DIR/NAME.pem  DIR/NAME.key    one for each node, and for each user that shows one
//! ```
//!
//! Invariant: the authority is replaced only by a rotation; keys are readable by their owner alone.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::{Exit, output};

const DAY: Duration = Duration::from_secs(24 * 3600);
const CA_DAYS: u32 = 3650;
/// Certificates are backdated by this much, to allow for clock skew.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);
const CA_NAME: &str = "Starling cluster CA";
const OLD_KEY: &str = "ca.key.old";

/// Create TLS certificates for a cluster
#[derive(Args, Debug)]
#[command(after_help = "Run it again for a node to renew its certificate.\n\nExample:\n  \
     starling cert ca\n  \
     starling cert node node-1 --host 10.0.0.1 --host db1.example.com\n  starling cert user alice")]
pub(crate) struct Cert {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create the cluster's certificate authority, or replace it in two steps
    Ca {
        /// Create a new authority, which signs from now on; ca.pem trusts the old one too
        #[arg(long)]
        rotate: bool,
        /// End a rotation: ca.pem trusts only the new authority
        #[arg(long, conflicts_with = "rotate")]
        drop_old: bool,
        #[command(flatten)]
        place: Directory,
    },
    /// Create a certificate for a node
    Node {
        /// Name of the certificate's subject and of its files
        name: String,
        /// A host name or IP address that clients use to reach the node; can be repeated
        #[arg(long = "host", value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        place: Directory,
    },
    /// Create a client certificate for a user
    User {
        /// The user
        name: String,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        place: Directory,
    },
}

#[derive(Args, Debug)]
struct Directory {
    /// Directory of the certificates
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
}

#[derive(Args, Debug)]
struct Validity {
    /// Number of days that the certificate is valid
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36500))]
    days: u32,
}

impl Cert {
    pub(crate) fn run(self) -> anyhow::Result<Exit> {
        let (directory, name) = match &self.action {
            Action::Ca { rotate: true, place, .. } => {
                rotate_ca(&place.dir)?;
                let path = place.dir.join("ca.pem");
                return output::line(format!("{} trusts a new authority too", path.display()));
            }
            Action::Ca { drop_old: true, place, .. } => {
                drop_old_ca(&place.dir)?;
                let path = place.dir.join("ca.pem");
                return output::line(format!("{} trusts only the new authority", path.display()));
            }
            Action::Ca { place, .. } => {
                make_ca(&place.dir)?;
                (&place.dir, "ca")
            }
            Action::Node { name, hosts, validity, place } => {
                make_node(&place.dir, name, hosts, validity.days)?;
                (&place.dir, name.as_str())
            }
            Action::User { name, validity, place } => {
                let usage = [ExtendedKeyUsagePurpose::ClientAuth];
                sign(&place.dir, name, &[], &usage, validity.days)?;
                (&place.dir, name.as_str())
            }
        };
        let path = directory.join(name);
        output::line(format!("{0}.pem, and its key in {0}.key", path.display()))
    }
}

/// With rcgen's default, P-384, a client of TLS 1.2 that does not offer that curve cannot connect.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

/// Creates the CA; fails if it exists.
pub(crate) fn make_ca(directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("cannot create {directory:?}"))?;
    let key = new_key()?;
    let certificate = authority().self_signed(&key)?;
    let path = directory.join("ca.key");
    let made = secret_options().create_new(true).open(&path);
    let mut file = made.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => anyhow::anyhow!(
            "{} already exists: nodes trust what it has signed, so it is not replaced, \
             except by `--rotate`",
            path.display()
        ),
        _ => anyhow::Error::new(error).context(format!("cannot create {}", path.display())),
    })?;
    file.write_all(key.serialize_pem().as_bytes())?;
    write(&directory.join("ca.pem"), &certificate.pem())
}

/// Makes a new CA the signer, and trusts it beside the old one. The order of the writes keeps
/// `ca.key` trusted after each.
fn rotate_ca(directory: &Path) -> anyhow::Result<()> {
    let (old_key, trusted) = (read_ca_key(directory)?, read_trusted(directory)?);
    let old_path = directory.join(OLD_KEY);
    ensure!(
        !old_path.exists(),
        "{} exists, so a rotation is under way: end it with `starling cert ca --drop-old`",
        old_path.display()
    );
    let key = new_key()?;
    let certificate = authority().self_signed(&key)?;
    write_key(&old_path, &old_key)?;
    write(&directory.join("ca.pem"), &(certificate.pem() + &trusted))?;
    write_key(&directory.join("ca.key"), &key)
}

/// Removes the old CA's certificate and key. Other authorities in `ca.pem` stay.
fn drop_old_ca(directory: &Path) -> anyhow::Result<()> {
    const END: &str = "-----END CERTIFICATE-----";
    let old_path = directory.join(OLD_KEY);
    ensure!(old_path.exists(), "no rotation is under way: `starling cert ca --rotate` begins one");
    let (old_key, key) = (read_key(&old_path)?, read_ca_key(directory)?);
    let is_dropped = |block: &str| certifies(block, &old_key) && !certifies(block, &key);
    let trusted = read_trusted(directory)?;
    let kept: String = trusted.split_inclusive(END).filter(|block| !is_dropped(block)).collect();
    write(&directory.join("ca.pem"), kept.trim_start())?;
    fs::remove_file(&old_path).with_context(|| format!("cannot remove {}", old_path.display()))
}

/// Whether a certificate in PEM is that of a key.
fn certifies(certificate: &str, key: &KeyPair) -> bool {
    let public = key.public_key_raw();
    CertificateDer::from_pem_slice(certificate.as_bytes())
        .is_ok_and(|bytes| bytes.windows(public.len()).any(|window| window == public))
}

fn read_trusted(directory: &Path) -> anyhow::Result<String> {
    let path = directory.join("ca.pem");
    fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// Creates a node's certificate, valid for both server and client authentication.
pub(crate) fn make_node(
    directory: &Path,
    name: &str,
    hosts: &[String],
    days: u32,
) -> anyhow::Result<()> {
    let usages = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    sign(directory, name, hosts, &usages, days)
}

fn sign(
    directory: &Path,
    name: &str,
    hosts: &[String],
    usages: &[ExtendedKeyUsagePurpose],
    days: u32,
) -> anyhow::Result<()> {
    ensure!(
        name != "ca" && !name.contains('/') && !name.is_empty(),
        "`{name}` is not a valid name"
    );
    let issuer = Issuer::new(authority(), read_ca_key(directory)?);
    let key = new_key()?;
    let names = CertificateParams::new(hosts)
        .context("a --host is neither a host name nor an IP address")?;
    let mut params = valid(days);
    params.subject_alt_names = names.subject_alt_names;
    params.distinguished_name = called(name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages.to_vec();
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key, &issuer)?;
    let path = directory.join(name);
    // Not `with_extension`: a name may hold a dot.
    let (key_path, path) = (format!("{}.key", path.display()), format!("{}.pem", path.display()));
    write_key(Path::new(&key_path), &key)?;
    write(Path::new(&path), &certificate.pem())
}

fn read_ca_key(directory: &Path) -> anyhow::Result<KeyPair> {
    let path = directory.join("ca.key");
    if matches!(path.try_exists(), Ok(false)) {
        bail!("{} does not exist: run `starling cert ca` first", path.display())
    }
    read_key(&path)
}

fn read_key(path: &Path) -> anyhow::Result<KeyPair> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {path:?}"))?;
    KeyPair::from_pem(&text).with_context(|| format!("{} is not a valid key", path.display()))
}

/// The CA's parameters. Its name must be the same for every signature.
fn authority() -> CertificateParams {
    let mut params = valid(CA_DAYS);
    params.distinguished_name = called(CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn called(name: &str) -> DistinguishedName {
    let mut called = DistinguishedName::new();
    called.push(DnType::CommonName, name);
    called
}

fn valid(days: u32) -> CertificateParams {
    #[expect(clippy::disallowed_methods, reason = "certificates begin now")]
    let now = SystemTime::now();
    let mut params = CertificateParams::default();
    params.not_before = (now - CLOCK_TOLERANCE).into();
    params.not_after = (now + DAY * days).into();
    params
}

fn secret_options() -> OpenOptions {
    let mut options = File::options();
    options.write(true).mode(0o600);
    options
}

fn write_key(path: &Path, key: &KeyPair) -> anyhow::Result<()> {
    write_with(secret_options(), path, &key.serialize_pem())
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    write_with(File::options(), path, text)
}

/// Writes in place, so that a file keeps the owner and the group that it was given.
fn write_with(mut options: OpenOptions, path: &Path, text: &str) -> anyhow::Result<()> {
    let file = options.write(true).create(true).truncate(true).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use server::tls::ClientTls;
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn certificates_are_usable_and_the_ca_is_not_overwritten() {
        let directory = TempDir::new().unwrap();
        let path = |name: &str| directory.path().join(name);
        let error = make_node(directory.path(), "n", &["a".into()], 1).unwrap_err().to_string();
        assert!(error.contains("run `starling cert ca` first"), "{error}");
        make_ca(directory.path()).unwrap();
        assert!(make_ca(directory.path()).unwrap_err().to_string().contains("not replaced"));
        make_node(directory.path(), "n.1", &["::1".into(), "db1.example".into()], 1).unwrap();
        ClientTls::new(&path("ca.pem"), Some((&path("n.1.pem"), &path("n.1.key")))).unwrap();
        for key in ["ca.key", "n.1.key"] {
            assert_eq!(fs::metadata(path(key)).unwrap().permissions().mode() & 0o777, 0o600);
        }
        for name in ["ca", "", "../x"] {
            assert!(make_node(directory.path(), name, &["a".into()], 1).is_err(), "{name}");
        }
    }
}
