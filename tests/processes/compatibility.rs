//! What 0.2 and later releases have left in `tests/compatibility/releases` is still read. The
//! directories, archives and nodes of 0.1 are refused, as is what a newer release leaves or says.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use causality::{Incarnation, NodeId};
use kit::{Client, Cluster, Up};
use serde_json::{Value, json};
use server::config::Settings;
use tempfile::TempDir;
use wire::{
    Challenge, ClusterId, Encoder, FrameLimit, Hello, Message, Proof, ProtocolRange,
    ProtocolVersion,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::backups::binary;
use crate::start::{self, starling};
use crate::tools::say;

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/releases");

const WAY_OUT: &str = "`starling export` of the old build and `starling import` of";

/// The releases whose files must be read.
fn releases() -> Vec<PathBuf> {
    let all = fs::read_dir(RELEASES).unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<_> = all.filter(|release| !release.ends_with("0.1.0")).collect();
    assert!(!releases.is_empty());
    releases
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

/// A node with the configuration and a copy of the data of a release, not yet started.
fn node_of(release: &Path) -> Cluster {
    let node = start::configured_alone("");
    fs::copy(release.join("starling.toml"), node.file(1, "toml")).unwrap();
    copy(&release.join("data"), &node.data(1));
    node
}

/// Starts it where the test has room, whatever its file says.
fn try_start(node: &mut Cluster) -> Result<(), String> {
    let [redis, http, peers] = node.addresses_of(1).all().map(|address| address.to_string());
    let data = node.data(1).display().to_string();
    let addresses = ["--redis-address", &redis, "--http-address", &http, "--peer-address", &peers];
    node.try_start(1, &[&addresses[..], &["--data-directory", &data]].concat())
}

/// Checks each line `COMMAND => REPLY` of a release.
fn check_contents(client: &mut Client, release: &Path) {
    let text = fs::read_to_string(release.join("contents.txt")).unwrap();
    assert!(text.lines().count() > 20);
    for (command, expected) in text.lines().map(|line| line.split_once(" =>").unwrap()) {
        assert_eq!(say(client, command), expected.trim_start(), "{release:?}: {command}");
    }
}

/// All files below a directory, with their contents.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => BTreeMap::from([(path, bytes)]),
        Err(_) => files(&path),
    };
    paths.flat_map(read).collect()
}

#[test]
fn the_configuration_data_and_session_token_of_every_release_are_read() {
    for release in releases() {
        let mut node = node_of(&release);
        // The second start reads what this build has made of the files.
        for _ in 0..2 {
            try_start(&mut node).unwrap();
            let client = &mut node.client(1);
            let token = fs::read_to_string(release.join("token.txt")).unwrap();
            assert_eq!(say(client, &format!("STARLING TOKEN SET {}", token.trim())), "OK");
            check_contents(client, &release);
            assert!(node.client(1).set("written", "later"));
            node.stop(1);
        }
        assert!(!node.log(1).contains("damaged"), "{}", node.log(1));
    }
}

#[test]
fn the_archive_of_every_release_is_restored() {
    for release in releases() {
        let place = TempDir::new().unwrap();
        let (archive, key) = (place.path().join("archive"), release.join("archive.key"));
        copy(&release.join("archive"), &archive);
        let backup = |words: &[&str]| {
            let mut command = starling();
            command.arg("backup").args(words).arg(&archive).arg("--key-file").arg(&key);
            let ended = command.output().unwrap();
            assert!(ended.status.success(), "{release:?}: {words:?}: {ended:?}");
            ended.stdout
        };
        backup(&["verify"]);
        let listed: Value = serde_json::from_slice(&backup(&["list", "--json"])).unwrap();
        let moment = listed["newest"].as_str().unwrap();
        let mut node =
            start::configured_alone(&format!("cluster_id = \"new@{moment}\"\nshard_count = 4"));
        backup(&["restore", "--config", node.file(1, "toml").to_str().unwrap()]);
        node.start_until_ready(1);
        check_contents(&mut node.client(1), &release);
        // `up` has no flag for the number of shards: it takes the archive's.
        let flags = ["--restore", archive.to_str().unwrap(), "--key-file", key.to_str().unwrap()];
        check_contents(&mut Up::start(binary(), &flags).client(1), &release);
    }
}

#[test]
fn the_data_directory_of_release_0_1_is_refused_and_left_as_it_is() {
    let mut node = node_of(&Path::new(RELEASES).join("0.1.0"));
    let data = node.data(1);
    let state = || (files(&data), fs::metadata(&data).unwrap().permissions());
    let before = state();
    let log = try_start(&mut node).unwrap_err();
    assert!(log.contains("was written by an older release: it has format 1"), "{log}");
    assert!(log.contains(WAY_OUT), "{log}");
    assert!(state() == before);
}

#[test]
fn a_node_of_release_0_1_is_not_admitted() {
    let node = start::lone(start::SETTINGS);
    let config = Settings::from_file(&node.file(1, "toml")).unwrap().into_config().unwrap();
    let request = json!({
        "cluster": host::cluster_name(config.cluster), "id": 2, "incarnation": 1,
        "datacenter": "dc1", "rack": "r2", "weight": 100,
        "redis": "127.0.0.1:1", "peers": "127.0.0.1:2", "replaces": null, "settings": {},
    });
    let request = request.to_string();
    let proof = host::proof(&config.secrets.key(), &request);
    let mut client = node.client(1);
    let reply = client.call(&["STARLING", "NODE", "ADMIT", request.as_str(), proof.as_str()]);
    let Ok(resp::Reply::Error(refusal)) = reply else { panic!("it was not refused") };
    let refusal = String::from_utf8_lossy(&refusal);
    assert!(refusal.contains(WAY_OUT), "{refusal}");
    let listed: Value = serde_json::from_str(&say(&mut client, "STARLING NODE LIST")).unwrap();
    assert_eq!(listed["members"].as_array().unwrap().len(), 1);
}

#[test]
fn a_cluster_of_release_0_1_is_not_joined() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut node = start::configured_alone(start::SETTINGS);
    listener.set_nonblocking(true).unwrap();
    node.start_node_with(1, &["--join", &listener.local_addr().unwrap().to_string()]);
    let (mut socket, _) = kit::until("it asks to join", kit::TIMEOUT, || listener.accept().ok());
    socket.write_all(b"-ERR unknown field `protocol`, expected one of `cluster`\r\n").unwrap();
    kit::until("it exits", kit::TIMEOUT, || (!node.is_running(1)).then_some(()));
    assert!(node.log(1).contains(WAY_OUT), "{}", node.log(1));
    assert!(!node.data(1).join("identity.toml").exists());
}

#[test]
fn a_data_directory_of_a_newer_format_is_refused_and_left_as_it_is() {
    let mut node = node_of(&releases()[0]);
    fs::write(node.data(1).join("identity.toml"), "format = 200\nsomething = \"new\"\n").unwrap();
    let before = files(&node.data(1));
    let log = try_start(&mut node).unwrap_err();
    assert!(log.contains("was written by a newer release: it has format 200"), "{log}");
    assert!(files(&node.data(1)) == before);
}

#[test]
fn the_archive_of_release_0_1_is_refused_and_left_as_it_is() {
    check_archive_is_refused(None, WAY_OUT);
}

#[test]
fn an_archive_of_a_newer_format_is_refused_and_left_as_it_is() {
    let label = b"starling archive\xc8something new";
    check_archive_is_refused(Some(label), "by a newer release: it has format 200");
}

/// Tries all commands on the archive of 0.1, perhaps with another label.
fn check_archive_is_refused(label: Option<&[u8]>, expected: &str) {
    let (node, place) = (start::lone(""), TempDir::new().unwrap());
    let archive = place.path().join("archive");
    copy(&Path::new(RELEASES).join("0.1.0/archive"), &archive);
    if let Some(label) = label {
        fs::write(archive.join("archive"), [label, &xxh3_64(label).to_le_bytes()].concat())
            .unwrap();
    }
    let before = files(&archive);
    for words in [&["list"][..], &["verify"], &["create"], &["run"], &["restore", "--keys", "*"]] {
        let mut command = starling();
        command.arg("backup").args(words).arg(&archive);
        let ended = command.env("STARLING_NODE", node.redis(1).to_string()).output().unwrap();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(!ended.status.success(), "{words:?}");
        assert!(said.contains(expected), "{words:?}: {said}");
    }
    assert!(files(&archive) == before);
}

#[test]
fn a_peer_without_a_common_version_is_named_in_the_log_whichever_side_dials() {
    check_peer_is_refused(ProtocolVersion(200), "199 to 200: their releases are too far apart");
}

#[test]
fn a_peer_of_release_0_1_is_refused_whichever_side_dials() {
    let advice = "the older release cannot be upgraded; move its data to a new cluster with";
    check_peer_is_refused(ProtocolVersion(1), &format!("1 to 1: {advice} {WAY_OUT}"));
}

fn check_peer_is_refused(version: ProtocolVersion, expected: &str) {
    let mut cluster = start::cluster();
    cluster.stop(3);
    let mut hello = Vec::new();
    let message = Message::Hello(Hello {
        versions: ProtocolRange::of_release(version),
        cluster: ClusterId(xxh3_64(b"starling")),
        node: NodeId(3),
        incarnation: Incarnation(1),
        challenge: Challenge([0; 16]),
        proof: Proof::default(),
    });
    Encoder::new(version, FrameLimit::USUAL).message(&message, &mut hello).unwrap();
    let ours = ProtocolRange::SUPPORTED;
    let reason = format!("this node speaks protocol versions {ours}, the peer speaks {expected}");

    cluster.wait_for_log(1, "link to node 3 is down");
    let mut dialled = TcpStream::connect(cluster.addresses_of(1).peers).unwrap();
    dialled.write_all(&hello).unwrap();
    cluster.wait_for_log(1, &format!("a peer was rejected: {reason}"));

    let address = cluster.addresses_of(3).peers;
    let (listener, mut accepted) = (TcpListener::bind(address).unwrap(), Vec::new());
    kit::until("the node that dials logs it", kit::TIMEOUT, || {
        let mut socket = listener.accept().unwrap().0;
        // A probe hangs up at once.
        let _ = socket.write_all(&hello);
        accepted.push(socket);
        cluster.log(1).contains(&format!("no link to node 3 at {address}: {reason}")).then_some(())
    });
}
