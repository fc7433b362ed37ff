//! One node that is its own cluster, ready when it is returned.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::client::Client;
use crate::cluster::{free_addresses, starling};

pub(crate) const PASSWORD: &str = "correct-horse";

/// Killed when this is dropped.
pub(crate) struct Lone {
    pub(crate) directory: TempDir,
    /// Where clients connect.
    pub(crate) address: String,
    /// The HTTP address.
    pub(crate) http: String,
    child: Child,
}

impl Lone {
    /// Starts a node with more lines in its configuration.
    pub(crate) fn start(lines: &str) -> Self {
        Self::with_http_on("127.0.0.1", lines)
    }

    /// Starts a node whose HTTP port listens on this IP address.
    pub(crate) fn with_http_on(ip: &str, lines: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let [address, http, peers] = free_addresses()[0].map(|address| address.to_string());
        let listen = http.replace("127.0.0.1", ip);
        let text = format!(
            "node_id = 1\nredis_address = {address:?}\nhttp_address = {listen:?}\n\
             peer_address = {peers:?}\ndata_directory = {:?}\n{lines}",
            directory.path().join("data")
        );
        fs::write(directory.path().join("starling.toml"), text).unwrap();
        let child = begin(&directory);
        Self { directory, address, http, child }
    }

    /// Starts a node that requires [`PASSWORD`], which is in the file `password` of the directory.
    pub(crate) fn guarded(lines: &str) -> (TempDir, Self) {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("password");
        fs::write(&path, format!("{PASSWORD}\n")).unwrap();
        (directory, Self::start(&format!("password_file = {path:?}\n{lines}")))
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.address.parse().unwrap()).unwrap()
    }

    /// Kills and restarts the node.
    pub(crate) fn restart(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.child = begin(&self.directory);
    }

    /// Everything that the node has logged.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }
}

impl Drop for Lone {
    fn drop(&mut self) {
        // It may already have exited, if the test failed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts the process and waits for its ready line.
fn begin(directory: &TempDir) -> Child {
    let log = directory.path().join("log");
    let log = fs::File::options().create(true).append(true).open(log).unwrap();
    let mut child = starling()
        .args(["serve", "--config"])
        .arg(directory.path().join("starling.toml"))
        .stdout(Stdio::piped())
        .stderr(log)
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("ready: "), "{line:?}");
    child
}
