//! What an operator relies on during an incident: revoked access stays revoked, and there is a way
//! back in. Cuts and lost disks are in the simulator.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use kit::{Client, Cluster, Member, TIMEOUT, text, until};
use rustix::process::Signal;

use crate::start::{self, PASSWORD, starling};
use crate::users::check;

/// Three nodes with a configured password, which `replaced` has replaced.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&start::BINARY, TIMEOUT);
    let ids = [1, 2, 3].map(|rack| cluster.add(Member::in_rack(rack)));
    let path = cluster.file(1, "password");
    fs::write(&path, PASSWORD).unwrap();
    for id in ids {
        cluster.configure(id, &format!("password_file = {path:?}\n{}", start::SETTINGS), 1..=3);
        cluster.start_node(id);
    }
    let node = cluster.redis(1).to_string();
    let init = starling().args(["init", "--node", &node, "--password-file"]).arg(path).output();
    assert!(init.unwrap().status.success());
    let admin = &mut logged_in(&cluster, 1, PASSWORD);
    check(admin, "ACL SETUSER default resetpass >replaced", "OK");
    for id in ids {
        logged_in(&cluster, id, "replaced");
    }
    cluster
}

fn logged_in(cluster: &Cluster, id: usize, password: &str) -> Client {
    until("the password is taken", TIMEOUT, || {
        let mut client = Client::connect(cluster.redis(id)).ok()?;
        (text(&client.call(&["AUTH", password]).ok()?) == "OK").then_some(client)
    })
}

/// The reply to the first login that a starting node answers.
fn first_login(cluster: &Cluster, id: usize, password: &str) -> String {
    until("the node answers", TIMEOUT, || {
        Some(text(&Client::connect(cluster.redis(id)).ok()?.call(&["AUTH", password]).ok()?))
    })
}

#[test]
#[ignore = "runs in CI"]
fn a_replaced_password_works_at_no_node_that_lacks_the_users() {
    let mut cluster = cluster();
    until("node 1 has stored the change", TIMEOUT, || {
        fs::read_to_string(cluster.data(1).join("users")).ok()?.contains("default").then_some(())
    });
    cluster.stop_all();
    // As after a restore, the users are only in the store.
    for name in ["users", "users-held"] {
        fs::write(cluster.data(1).join(name), "damaged").unwrap();
    }
    cluster.start_node(1);
    assert!(first_login(&cluster, 1, PASSWORD).starts_with("WRONGPASS "));
    logged_in(&cluster, 1, "replaced");
    cluster.kill(1);

    cluster.lose_directory(3);
    cluster.start_node(3);
    assert!(first_login(&cluster, 3, PASSWORD).starts_with("LOADING this node accepts no logins"));
    let header = format!("Authorization: Bearer default:{PASSWORD}\r\n");
    assert_eq!(crate::web::ask(cluster.http(3), "GET /v1/cluster", &header, b"").status, 503);
    cluster.start_node(2);
    logged_in(&cluster, 3, "replaced");
    check(&mut cluster.client(3), &format!("AUTH {PASSWORD}"), "WRONGPASS ");
}

#[test]
fn a_revocation_wins_over_a_change_that_is_under_way() {
    let node = start::lone("");
    let (slow, quick) = (&mut node.client(1), &mut node.client(1));
    for revocation in ["ACL DELUSER u", "ACL SETUSER u off"] {
        check(quick, "ACL SETUSER u on >old", "OK");
        slow.send(&["ACL", "SETUSER", "u", ">a", ">b", ">c"]).unwrap();
        until("it is hashing", TIMEOUT, || {
            let clients = text(&quick.call(&["CLIENT", "LIST"]).unwrap());
            let mut others = clients.lines().filter(|line| !line.contains("cmd=client|list"));
            others.any(|line| line.contains("cmd=acl|setuser")).then_some(())
        });
        check(quick, revocation, "");
        slow.receive().unwrap();
        check(&mut node.client(1), "AUTH u old", "WRONGPASS ");
        check(slow, "PING", "PONG");
    }
}

#[test]
fn a_password_that_was_added_twice_is_removed_once() {
    let node = start::lone("");
    let admin = &mut node.client(1);
    // printf foobared | sha256sum
    let hash = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";
    check(admin, &format!("ACL SETUSER u on +ping >foobared >foobared #{hash}"), "OK");
    let user = &mut node.client(1);
    check(user, "AUTH u foobared", "OK");
    check(admin, "ACL SETUSER u <foobared", "OK");
    check(&mut node.client(1), "AUTH u foobared", "WRONGPASS ");
    // As in Redis, so that passwords can be rotated under load.
    check(user, "PING", "PONG");
}

#[test]
fn a_revocation_ends_event_streams_and_idle_connections() {
    let node = start::lone("");
    let admin = &mut node.client(1);
    let hash = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";
    for (revocation, ends_connections) in [
        ("ACL DELUSER u", true),
        ("ACL SETUSER u off", true),
        ("ACL SETUSER u resetpass", false),
        ("ACL SETUSER u -starling|status", false),
    ] {
        check(admin, &format!("ACL SETUSER u on #{hash} +@all"), "OK");
        let idle = &mut node.client(1);
        check(idle, "AUTH u foobared", "OK");
        let mut stream = TcpStream::connect(node.http(1)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let head =
            "Host: localhost\r\nAccept: text/event-stream\r\nAuthorization: Bearer u:foobared";
        write!(stream, "GET /v1/convergence HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");

        check(admin, revocation, "");
        let mut buffer = vec![0; 1 << 20];
        until("the stream ends", TIMEOUT, || {
            (kit::uninterrupted(|| stream.read(&mut buffer)).unwrap() == 0).then_some(())
        });
        // The same name and password do not bring a connection back.
        check(admin, &format!("ACL SETUSER u on #{hash} +@all"), "OK");
        assert_eq!(idle.call(&["PING"]).is_err(), ends_connections, "{revocation}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn the_files_of_one_node_are_a_way_back_in_even_without_a_majority() {
    let mut cluster = cluster();
    fs::write(cluster.file(1, "password"), "ignored").unwrap();
    cluster.signal(1, Signal::HUP);
    cluster.wait_for_log(1, "starling reset-admin");
    assert!(!cluster.log(1).contains("applied password_file"));

    let intruder = &mut logged_in(&cluster, 2, "replaced");
    check(intruder, "ACL SETUSER default resetpass >unknown -acl", "OK");
    let reset = |cluster: &Cluster| {
        let output = starling().arg("reset-admin").arg(cluster.data(1)).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let first = reset(&cluster);
    check(&mut logged_in(&cluster, 3, &first), "ACL WHOAMI", "default");
    until("the intruder is disconnected", TIMEOUT, || intruder.call(&["PING"]).err());
    cluster.wait_for_log(1, "`default` was reset through the files of node 1");

    cluster.kill(2);
    cluster.kill(3);
    let second = reset(&cluster);
    logged_in(&cluster, 1, &second);
    cluster.start_node(2);
    logged_in(&cluster, 2, &second);
    check(&mut cluster.client(2), &format!("AUTH {first}"), "WRONGPASS ");
    assert!(!cluster.log(1).contains(&second));
}
