//! A new cluster secret and a new certificate authority, node by node, while clients write.

use std::assert_matches;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kit::{Client, Cluster, Member, TIMEOUT, until};
use resp::Reply;
use rustix::process::Signal;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, RootCertStore, StreamOwned};
use server::tls::{self, ClientTls};

use crate::encryption::Certificates;
use crate::start;

/// Three nodes, each with its own copies of the secret and the certificates.
struct Rotation {
    cluster: Cluster,
    certificates: Certificates,
}

/// A step that is taken at one node after the other.
#[derive(Clone, Copy)]
enum Step {
    Secrets(&'static str),
    /// Runs `starling cert` first, and hands out the files.
    Certificates(&'static [&'static str]),
}

const SECRET_STEPS: [Step; 3] =
    [Step::Secrets("old\nnew\n"), Step::Secrets("new\nold\n"), Step::Secrets("new\n")];
const AUTHORITY_STEPS: [Step; 3] = [
    Step::Certificates(&["ca", "--rotate"]),
    Step::Certificates(&["node", "node", "--host", "127.0.0.1"]),
    Step::Certificates(&["ca", "--drop-old"]),
];

impl Rotation {
    fn start() -> Self {
        // Long enough for a node to find changed files by itself.
        let mut cluster = Cluster::new(&start::BINARY, 3 * TIMEOUT);
        let ids = [1, 2, 3].map(|rack| cluster.add(Member::in_rack(rack)));
        let mut rotation = Self { cluster, certificates: Certificates::new() };
        for id in ids {
            let [secret, ca, certificate, key] =
                ["secret", "ca", "pem", "key"].map(|end| rotation.cluster.file(id, end));
            let lines = format!(
                "cluster_secret_file = {secret:?}\ntls_ca = {ca:?}\ntls_key = {key:?}\n\
                 tls_certificate = {certificate:?}\ntls_clients = 'off'\nrequest_timeout_ms = 10000"
            );
            rotation.cluster.configure(id, &lines, 1..=3);
            rotation.write(id, Step::Secrets("old"));
            rotation.write(id, Step::Certificates(&[]));
        }
        rotation.cluster.start_all();
        let mut client = rotation.cluster.client(1);
        until("the cluster writes", TIMEOUT, || client.set("k", "v").then_some(()));
        rotation
    }

    /// Takes a step at some nodes, and calls `check` after each.
    fn take(&self, step: Step, ids: &[usize], check: impl Fn()) {
        if let Step::Certificates(words) = step {
            self.certificates.make(words);
        }
        for &id in ids {
            let count = || self.cluster.log(id).matches("reloaded: applied").count();
            let before = count();
            self.write(id, step);
            self.cluster.signal(id, Signal::HUP);
            until("the step is applied", TIMEOUT, || (count() > before).then_some(()));
            check();
        }
    }

    fn write(&self, id: usize, step: Step) {
        // A node may read a file at any moment.
        let replace = |end: &str, text: &str| {
            fs::write(self.cluster.file(id, "next"), text).unwrap();
            fs::rename(self.cluster.file(id, "next"), self.cluster.file(id, end)).unwrap();
        };
        if let Step::Secrets(text) = step {
            return replace("secret", text);
        }
        for (name, end) in [("ca.pem", "ca"), ("node.pem", "pem"), ("node.key", "key")] {
            let path = format!("{}/{name}", self.certificates.path());
            replace(end, &fs::read_to_string(path).unwrap());
        }
    }

    /// Takes all steps at all nodes under load. No request fails, and no link ends.
    fn serve_through(&self, steps: [Step; 3], check: impl Fn()) {
        let downs = || [1, 2, 3].map(|id| self.cluster.log(id).matches(" is down").count());
        let (before, is_over) = (downs(), Arc::new(AtomicBool::new(false)));
        let writers =
            [1, 2, 3].map(|id| write_until(self.cluster.client(id), Arc::clone(&is_over)));
        steps.into_iter().for_each(|step| self.take(step, &[1, 2, 3], &check));
        for (id, peer) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
            let line = format!("node {peer} used a secret or CA that was removed: kept");
            self.cluster.wait_for_log(id, &line);
        }
        is_over.store(true, Ordering::Relaxed);
        let count: u64 = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
        assert_eq!(self.cluster.client(1).get("count"), Some(count.to_string()));
        assert_eq!(downs(), before);
    }

    /// Takes all steps without node 3. It loses its links, is listed, and returns with the files.
    fn leave_behind(&self, steps: [Step; 3], reason: &str) {
        steps.into_iter().for_each(|step| self.take(step, &[1, 2], || {}));
        for id in [1, 2] {
            self.cluster.wait_for_log(id, "node 3 is down: its secret or certificate is no longer");
        }
        until("the problem names the reason", TIMEOUT, || {
            let node = self.cluster.redis(1).to_string();
            let output = start::starling().args(["status", "--node", &node]).output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            let is_named = |line: &str| line.contains("Node 3") && line.contains(reason);
            text.lines().any(is_named).then_some(())
        });
        until("two nodes write", TIMEOUT, || self.cluster.client(1).set("k", "v").then_some(()));
        // Without a signal, as under Kubernetes.
        self.write(3, steps[2]);
        self.cluster.wait_for_links();
    }

    /// A session token and a context from a node.
    fn sealed_by(&self, id: usize) -> [String; 2] {
        let mut client = self.cluster.client(id);
        assert!(client.set("k", "v"));
        let token = kit::text(&client.call(&["STARLING", "TOKEN"]).unwrap());
        let Reply::Array(fields) = client.call(&["STARLING", "SIBLINGS", "k"]).unwrap() else {
            panic!("no siblings")
        };
        let name = fields.iter().position(|field| kit::text(field) == "context").unwrap();
        [token, kit::text(&fields[name + 1])]
    }

    fn accepts(&self, id: usize, [token, context]: &[String; 2]) -> [bool; 2] {
        let mut client = self.cluster.client(id);
        let mut is_taken = |words: &[&str]| !matches!(client.call(words).unwrap(), Reply::Error(_));
        let resolve = ["STARLING", "RESOLVE", "k", context, "v"];
        [is_taken(&["STARLING", "TOKEN", "SET", token]), is_taken(&resolve)]
    }
}

/// Returns how often it has incremented `count`.
#[expect(clippy::disallowed_methods, reason = "a client beside the test")]
fn write_until(mut client: Client, is_over: Arc<AtomicBool>) -> thread::JoinHandle<u64> {
    thread::spawn(move || {
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            let reply = client.call(&["INCR", "count"]).unwrap();
            assert!(matches!(reply, Reply::Integer(_)), "{}", kit::text(&reply));
            count += 1;
        }
        count
    })
}

#[test]
fn the_secret_changes_under_load_and_what_one_node_seals_all_accept() {
    let rotation = Rotation::start();
    let first = rotation.sealed_by(1);
    rotation.serve_through(SECRET_STEPS, || {
        for sealed in [1, 2, 3].map(|id| rotation.sealed_by(id)) {
            assert_eq!([1, 2, 3].map(|id| rotation.accepts(id, &sealed)), [[true; 2]; 3]);
        }
    });
    assert_eq!([1, 2, 3].map(|id| rotation.accepts(id, &first)), [[false; 2]; 3]);
}

#[test]
fn the_authority_changes_under_load() {
    Rotation::start().serve_through(AUTHORITY_STEPS, || {});
}

#[test]
#[ignore = "runs in CI"]
fn a_node_with_only_the_old_secret_loses_its_links() {
    Rotation::start().leave_behind(SECRET_STEPS, "its cluster secret does not match");
}

#[test]
#[ignore = "runs in CI"]
fn a_node_with_only_the_old_authority_loses_its_links() {
    Rotation::start().leave_behind(AUTHORITY_STEPS, "not signed by our `tls_ca`");
}

type Encrypted = StreamOwned<ClientConnection, TcpStream>;

/// A client with the present certificate of the user `default`. It speaks TLS 1.2, whose sessions
/// a node resumes.
fn holder(certificates: &Certificates) -> Arc<ClientConfig> {
    let path = |name: &str| format!("{}/{name}", certificates.path());
    let read = |name| CertificateDer::pem_file_iter(path(name)).unwrap().map(Result::unwrap);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read("ca.pem"));
    let key = PrivateKeyDer::from_pem_file(path("default.key")).unwrap();
    let config = ClientConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(read("default.pem").collect(), key);
    Arc::new(config.unwrap())
}

/// Connects, and leaves the handshake to the first use.
fn connect(node: SocketAddr, holder: &Arc<ClientConfig>) -> Encrypted {
    let socket = TcpStream::connect(node).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    StreamOwned::new(ClientConnection::new(Arc::clone(holder), node.ip().into()).unwrap(), socket)
}

fn is_served(stream: &mut (impl Read + Write)) -> bool {
    let mut reply = [0; 5];
    let called = stream.write_all(b"SET k v\r\n").and_then(|()| stream.read_exact(&mut reply));
    called.is_ok() && reply == *b"+OK\r\n"
}

#[test]
fn clients_of_a_dropped_authority_are_closed_and_stay_out() {
    for threads in [0, 1] {
        let certificates = Certificates::new();
        certificates.make(&["user", "default"]);
        let [ca, own, key] = ["ca.pem", "default.pem", "default.key"]
            .map(|name| Path::new(certificates.path()).join(name));
        let archiver = ClientTls::new(&ca, Some((&own, &key))).unwrap();
        certificates.make(&["ca", "--rotate"]);
        let old = holder(&certificates);
        certificates.make(&["user", "default"]);
        certificates.make(&["node", "node", "--host", "127.0.0.1"]);
        let new = holder(&certificates);
        let lines = format!("tls_clients = 'user'\nio_threads = {threads}");
        let node = start::guarded(&format!("{}{lines}", certificates.settings()));
        let [mut open, mut resumed, mut blocked, mut stays] =
            [&old, &old, &old, &new].map(|holder| {
                let mut stream = connect(node.redis(1), holder);
                assert!(is_served(&mut stream));
                stream
            });
        assert_eq!(resumed.conn.handshake_kind(), Some(HandshakeKind::Resumed));
        blocked.write_all(b"BLPOP list 0\r\n").unwrap();
        // The node has accepted it with the old authorities, since it serves a later one.
        let mut slow = connect(node.redis(1), &old);
        assert!(is_served(&mut connect(node.redis(1), &new)));

        certificates.make(&["ca", "--drop-old"]);
        node.signal(1, Signal::HUP);
        node.wait_for_log(1, "reloaded: applied certificates");
        let ended = kit::uninterrupted(|| blocked.read(&mut [0])).map_err(|error| error.kind());
        assert_matches!(ended, Ok(0) | Err(io::ErrorKind::UnexpectedEof));
        let mut again = connect(node.redis(1), &old);
        assert_eq!([&mut open, &mut resumed, &mut slow, &mut again].map(is_served), [false; 4]);
        assert!(is_served(&mut stays));
        let renewed = tls::connect(&node.redis(1).to_string(), Some(&archiver), TIMEOUT);
        assert!(is_served(&mut renewed.unwrap()), "our own programs read their files again");
    }
}

#[test]
fn the_steps_of_an_authority_are_taken_in_order() {
    let certificates = Certificates::new();
    let trusted = || fs::read_to_string(format!("{}/ca.pem", certificates.path())).unwrap();
    let refusal = |flag| {
        let words = ["cert", "ca", flag, "--dir", certificates.path()];
        String::from_utf8(start::starling().args(words).output().unwrap().stderr).unwrap()
    };
    let old = trusted();
    assert!(refusal("--drop-old").contains("no rotation is under way"));
    certificates.make(&["ca", "--rotate"]);
    let new = trusted().strip_suffix(&old).unwrap().to_owned();
    assert!(refusal("--rotate").contains("a rotation is under way"));
    certificates.make(&["ca", "--drop-old"]);
    assert_eq!(trusted(), new);
}
