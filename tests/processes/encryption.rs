//! TLS between real nodes and with real clients: which are admitted, and the errors.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Output;
use std::time::Duration;

use kit::{Client, TIMEOUT, until};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};
use rustix::process::Signal;
use server::tls::{self, ClientTls};
use tempfile::TempDir;

use crate::start::{self, starling};

/// A directory with an authority and the certificate of one holder.
pub(crate) struct Certificates(TempDir);

impl Certificates {
    pub(crate) fn new() -> Self {
        let certificates = Self(TempDir::new().unwrap());
        certificates.make(&["ca"]);
        certificates.make(&["node", "node", "--host", "127.0.0.1"]);
        certificates
    }

    #[track_caller]
    pub(crate) fn make(&self, words: &[&str]) {
        let output = starling().arg("cert").args(words).arg("--dir").arg(self.0.path()).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Replaces the holder's certificate by one that expired in 2021.
    fn expire(&self) {
        let ca = fs::read_to_string(self.0.path().join("ca.key")).unwrap();
        let mut authority = CertificateParams::default();
        authority.distinguished_name = rcgen::DistinguishedName::new();
        authority.distinguished_name.push(DnType::CommonName, "Starling cluster CA");
        let issuer = Issuer::new(authority, KeyPair::from_pem(&ca).unwrap());
        let mut params = CertificateParams::new(vec!["127.0.0.1".into()]).unwrap();
        params.not_after = date_time_ymd(2021, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap();
        fs::write(self.0.path().join("node.pem"), certificate.pem()).unwrap();
        fs::write(self.0.path().join("node.key"), key.serialize_pem()).unwrap();
    }

    pub(crate) fn settings(&self) -> String {
        let path = |name: &str| self.0.path().join(name);
        format!(
            "tls_ca = {:?}\ntls_certificate = {:?}\ntls_key = {:?}\n",
            path("ca.pem"),
            path("node.pem"),
            path("node.key")
        )
    }

    pub(crate) fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }
}

/// Runs a command of the small client against a node.
fn run(words: &[&str], node: SocketAddr, access: &[&str]) -> Output {
    starling().args(words).args(["--node", &node.to_string()]).args(access).output().unwrap()
}

#[track_caller]
fn check_refused(output: &Output, expected: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains(expected), "{text:?}: no {expected:?}");
}

#[test]
fn foreign_certificates_and_secrets_are_rejected_with_a_reason() {
    let (ours, theirs) = (Certificates::new(), Certificates::new());
    let plain_clients = "tls_clients = \"off\"\n";
    let mut cluster = start::cluster_with(&format!("{}{plain_clients}", ours.settings()));
    assert!(cluster.client(1).set("k", "v"));

    cluster.stop(3);
    cluster.edit(3, &ours.settings(), &theirs.settings());
    cluster.start_node(3);
    cluster.wait_for_log(3, "a peer was rejected: it reports that our certificate is not signed");
    cluster.wait_for_log(1, "its certificate is not signed by our `tls_ca`");

    cluster.stop(3);
    cluster.edit(3, &theirs.settings(), "");
    cluster.start_node(3);
    cluster.wait_for_log(3, "a peer was rejected: it does not speak our protocol");
    cluster.wait_for_log(2, "it does not speak TLS");

    cluster.stop(3);
    cluster.edit(3, plain_clients, &format!("{}{plain_clients}", ours.settings()));
    cluster.edit(3, "cluster_secret = \"s\"", "cluster_secret = \"t\"");
    cluster.start_node(3);
    cluster.wait_for_log(1, "no link to node 3 at ");
    cluster.wait_for_log(1, "secret does not match");

    cluster.stop(3);
    cluster.edit(3, "cluster_secret = \"t\"", "cluster_secret = \"s\"");
    cluster.start_node(3);
    cluster.wait_for_links();
}

#[test]
fn an_expired_certificate_prevents_startup() {
    let certificates = Certificates::new();
    certificates.expire();
    let node = start::configured_alone(&certificates.settings());
    let output = starling().args(["serve", "--config"]).arg(node.file(1, "toml")).output().unwrap();
    check_refused(&output, "node.pem: this certificate has expired");
}

#[test]
fn config_check_reads_the_certificates() {
    let certificates = Certificates::new();
    let node = start::configured_alone(&certificates.settings());
    let check = || starling().args(["config", "check"]).arg(node.file(1, "toml")).output().unwrap();
    assert!(check().status.success());
    fs::write(node.data(1), "").unwrap();
    check_refused(&check(), "cannot use the data directory");
    certificates.expire();
    check_refused(&check(), "node.pem: this certificate has expired");
    fs::remove_file(certificates.0.path().join("node.key")).unwrap();
    check_refused(&check(), "`tls_key` is ");
}

#[test]
fn a_reload_takes_other_certificates_only_if_they_are_valid() {
    let (old, expired, new) = (Certificates::new(), Certificates::new(), Certificates::new());
    expired.expire();
    let node = start::lone(&old.settings());
    let is_trusted_by = |certificates: &Certificates| {
        let ca = format!("{}/ca.pem", certificates.path());
        run(&["set", "k", "v"], node.redis(1), &["--tls-ca", &ca]).status.success()
    };
    node.signal(1, Signal::HUP);
    node.wait_for_log(1, "reloaded: nothing to apply");

    node.edit(1, &old.settings(), &expired.settings());
    node.signal(1, Signal::HUP);
    node.wait_for_log(1, "not reloaded, the old settings stay: `tls_certificate` is ");
    assert!(is_trusted_by(&old));

    node.edit(1, &expired.settings(), &format!("{}tls_clients = \"off\"\n", new.settings()));
    node.signal(1, Signal::HUP);
    node.wait_for_log(1, "reloaded: applied certificates event=");
    node.wait_for_log(1, "a restart is needed for tls_clients event=");
    assert!(is_trusted_by(&new) && !is_trusted_by(&old));

    node.edit(1, &new.settings(), "");
    node.signal(1, Signal::HUP);
    node.wait_for_log(1, "a restart is needed for tls_ca, tls_certificate, tls_key, tls_clients");
    assert!(is_trusted_by(&new));
}

#[test]
fn the_command_of_a_client_that_closes_without_reading_runs() {
    let certificates = Certificates::new();
    let ca = format!("{}/ca.pem", certificates.path());
    let trust = ClientTls::new(ca.as_ref(), None).unwrap();
    for threads in [0, 1] {
        let node = start::lone(&format!("{}io_threads = {threads}\n", certificates.settings()));
        assert!(run(&["set", "count", "0"], node.redis(1), &["--tls-ca", &ca]).status.success());
        for _ in 0..100 {
            let mut stream = tls::connect(&node.redis(1).to_string(), Some(&trust), TIMEOUT);
            stream.as_mut().unwrap().write_all(b"INCR count\r\n").unwrap();
        }
        until("all commands have run", TIMEOUT, || {
            let count = run(&["get", "count"], node.redis(1), &["--tls-ca", &ca]).stdout;
            (count == b"100\n").then_some(())
        });
    }
}

#[test]
fn tls_clients_are_served_and_plain_ones_get_an_error() {
    let stranger = Certificates::new();
    let cluster = start::up(&["--tls", "--nodes", "2"]);
    let ca = cluster.directory().join("certs/ca.pem");
    let ours: &[&str] = &["--tls-ca", ca.to_str().unwrap()];
    let node = cluster.redis(1);
    assert!(run(&["set", "k", "v"], node, ours).status.success());
    assert_eq!(run(&["get", "k"], node, ours).stdout, b"v\n");
    assert!(run(&["status"], node, ours).status.success());
    assert!(run(&["lag"], node, ours).status.success(), "HTTP is encrypted too");
    let foreign = format!("{}/ca.pem", stranger.path());
    let output = run(&["get", "k"], node, &["--tls-ca", &foreign]);
    check_refused(&output, "(see --tls-ca): its certificate is not signed by our `tls_ca`");
    check_refused(&run(&["get", "k"], node, &[]), "requires TLS: pass --tls-ca");
    let plain = Client::connect(cluster.redis(1)).unwrap().call(&["PING"]);
    assert!(plain.is_err(), "{plain:?}");
    cluster.stop();
}

#[test]
fn required_client_certificates_are_enforced() {
    let certificates = Certificates::new();
    certificates.make(&["user", "alice"]);
    let node = start::lone(&format!("{}tls_clients = \"certificate\"\n", certificates.settings()));
    let ca = format!("{}/ca.pem", certificates.path());
    let alice = ["pem", "key"].map(|end| format!("{}/alice.{end}", certificates.path()));
    let access = ["--tls-ca", &ca, "--tls-certificate", &alice[0], "--tls-key", &alice[1]];
    assert!(run(&["set", "k", "v"], node.redis(1), &access).status.success());
    check_refused(&run(&["get", "k"], node.redis(1), &access[..2]), "requires a certificate");
    let only_key = [&access[..2], &access[4..]].concat();
    check_refused(&run(&["get", "k"], node.redis(1), &only_key), "--tls-certificate");
}

#[test]
fn a_certificate_authenticates_a_user_only_if_configured() {
    let certificates = Certificates::new();
    certificates.make(&["user", "default"]);
    let path = format!("{}/password", certificates.path());
    fs::write(&path, "x").unwrap();
    let ca = format!("{}/ca.pem", certificates.path());
    let holder = ["pem", "key"].map(|end| format!("{}/default.{end}", certificates.path()));
    let access = ["--tls-ca", &ca, "--tls-certificate", &holder[0], "--tls-key", &holder[1]];
    for (mode, is_let_in) in [("certificate", false), ("user", true)] {
        let text = certificates.settings();
        let node =
            start::lone(&format!("{text}tls_clients = {mode:?}\npassword_file = {path:?}\n"));
        let output = run(&["set", "k", "v"], node.redis(1), &access);
        assert_eq!(output.status.success(), is_let_in, "{mode}: {output:?}");
    }
}

#[test]
fn io_threads_encrypt_and_know_the_user_of_a_certificate() {
    let certificates = Certificates::new();
    certificates.make(&["user", "default"]);
    let (text, value) = (certificates.settings(), "v".repeat(100_000));
    let node = start::guarded(&format!("{text}tls_clients = \"user\"\nio_threads = 1\n"));
    let [ca, holder, key] =
        ["ca.pem", "default.pem", "default.key"].map(|it| format!("{}/{it}", certificates.path()));
    let access = ["--tls-ca", &ca, "--tls-certificate", &holder, "--tls-key", &key];
    assert!(run(&["set", "k", &value], node.redis(1), &access).status.success());
    let read = run(&["get", "k"], node.redis(1), &access);
    assert!(String::from_utf8_lossy(&read.stdout).contains(&value), "{:?}", read.status);
    check_refused(&run(&["get", "k"], node.redis(1), &access[..2]), "requires a certificate");
}

#[test]
fn unfinished_handshakes_block_no_client() {
    let certificates = Certificates::new();
    let node = start::lone(&format!("{}clients_count_max = 20\n", certificates.settings()));
    let hold = |number| TcpStream::connect(if number < 30 { node.redis(1) } else { node.http(1) });
    let held: Vec<TcpStream> = (0..1100).map(|number| hold(number).unwrap()).collect();
    let ca = format!("{}/ca.pem", certificates.path());
    let output = run(&["set", "k", "v"], node.redis(1), &["--tls-ca", &ca]);
    assert!(output.status.success(), "{output:?}");
    // Each port has closed its oldest connection, well before the handshake times out.
    for (port, mut oldest) in [("Redis", &held[0]), ("HTTP", &held[30])] {
        oldest.set_read_timeout(Some(Duration::from_secs(3))).unwrap();
        oldest.read_to_end(&mut Vec::new()).expect(port);
    }
    drop(held);
}

/// The default of rcgen has changed in a patch release, which locked out some clients of TLS 1.2.
#[test]
fn generated_keys_are_on_the_curve_that_every_client_has() {
    let certificates = Certificates::new();
    certificates.make(&["ca", "--rotate"]);
    certificates.make(&["user", "default"]);
    for name in ["ca.key.old", "ca.key", "node.key", "default.key"] {
        let pem = fs::read_to_string(certificates.0.path().join(name)).unwrap();
        let key = KeyPair::from_pem(&pem).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256, "{name}");
    }
}
