//! Exit codes and error messages.

use std::fs;
use std::net::TcpListener;
use std::process::Output;

use tempfile::TempDir;

use crate::start::starling;

fn run(words: &[&str]) -> Output {
    starling().args(words).output().unwrap()
}

#[track_caller]
fn check_refused(words: &[&str], code: i32, expected: &str) {
    let output = run(words);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{words:?}: {said}");
    assert!(said.contains(expected), "{words:?}: {said}");
}

#[test]
fn usage_errors_and_failures_have_different_exit_codes() {
    check_refused(&["dance"], 2, "unrecognized subcommand");
    check_refused(&["get", "k", "--level", "most"], 2, "is not a level");
    check_refused(&["get", "k", "--node", "127.0.0.1:1"], 1, "no node can be reached");
    check_refused(&["up", "kill", "1", "--data", "nowhere"], 1, "no cluster is running in");
    check_refused(&["up", "--nodes", "0"], 1, "--nodes must be");
}

#[test]
fn printed_output_parses_back() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("starling.toml");
    let output = run(&["config", "default"]);
    let text = String::from_utf8(output.stdout).unwrap().replace("# node_id", "node_id");
    fs::write(&file, text).unwrap();
    let output = run(&["config", "check", file.to_str().unwrap()]);
    assert!(output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).contains("node 1 is in datacenter dc1"));
    assert!(run(&["version"]).stdout.starts_with(b"starling "));
    assert!(String::from_utf8_lossy(&run(&["completions", "bash"]).stdout).contains("starling"));
}

#[test]
fn commands_have_manual_pages() {
    let directory = TempDir::new().unwrap();
    assert!(run(&["manual", directory.path().to_str().unwrap()]).status.success());
    let page = fs::read_to_string(directory.path().join("starling-config-check.1")).unwrap();
    assert!(page.contains("STARLING_DATA_DIRECTORY"), "{page}");
}

#[test]
fn a_startup_error_is_one_sentence() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("starling.toml");
    fs::write(&file, "node_id = 1\nreplicatoin = 3\n").unwrap();
    let config = file.to_str().unwrap();
    check_refused(&["serve", "--config", config], 1, "did you mean `replication`?");

    let data = directory.path().join("data");
    let serve = |more: &[&str]| {
        let mut words = vec!["serve", "--node-id", "1", "--data-directory", data.to_str().unwrap()];
        words.extend(more);
        let output = run(&words);
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let said = serve(&["--redis-address", "0.0.0.0:7001"]);
    assert!(said.contains("insecure = true"), "{said}");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let said = serve(&["--redis-address", &address]);
    assert!(said.contains("is taken") && !said.contains("os error"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(!data.join("identity.toml").exists(), "the node did not start");
}

#[cfg(not(feature = "tools"))]
#[test]
fn a_tool_that_is_not_built_says_how_to_build_it() {
    for arguments in [&["sim", "--nodes", "6"][..], &["bench"]] {
        let output = starling().args(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains("--features tools"));
    }
}

#[test]
fn an_unknown_variable_stops_the_start() {
    let mut serve = starling();
    let ended = serve.arg("serve").env("STARLING_SEEDS", "127.0.0.1:9001").output().unwrap();
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(!ended.status.success() && error.contains("mean STARLING_JOIN_SEEDS?"), "{error}");
}
