//! A transfer that a deposed primary has failed does not come on top of its successor's.

use kit::{Client, TIMEOUT, until};
use resp::Reply;
use rustix::process::Signal;

use crate::races::ask;
use crate::start;

/// Moves all money from `a` to the key, then takes as many seconds as its argument says.
const TRANSFER: &str = "if redis.call('GET', 'a') ~= '100' then return 0 end
    redis.call('SET', 'a', 0)
    redis.call('INCRBY', KEYS[1], 100)
    local over = redis.call('TIME')[1] + ARGV[1]
    while redis.call('TIME')[1] + 0 < over do end
    return 1";

fn open_accounts(client: &mut Client) {
    assert_eq!(ask(client, "STARLING DOUBT error"), "OK");
    until("it is the primary", TIMEOUT, || {
        (ask(client, "STARLING FAILOVER") == "OK").then_some(())
    });
    assert_eq!(ask(client, "MSET a 100 b 0 c 0"), "OK");
    assert_eq!(client.call(&["WAIT", "2", "0"]).unwrap(), Reply::Integer(2));
}

fn transfer_to_c(client: &mut Client) {
    until("the next primary moves the money", TIMEOUT, || {
        client.call(&["EVAL", TRANSFER, "1", "c", "0"]).unwrap().as_integer()
    });
}

/// Reads the balances at the former primary, together with all other owners.
fn check_balances(mut former: Client) {
    until("all owners are in reach", TIMEOUT, || {
        ask(&mut former, "STARLING LEVEL READ all");
        let all = former.call(&["MGET", "a", "b", "c"]).unwrap();
        matches!(all, Reply::Array(_))
            .then(|| assert_eq!(histories::words(&all), ["0", "0", "100"]))
    });
}

#[test]
fn a_transfer_that_no_follower_has_got_is_withdrawn_and_listed() {
    let mut cluster = start::cluster();
    let mut client = cluster.client(1);
    open_accounts(&mut client);
    for follower in [2, 3] {
        cluster.signal(follower, Signal::STOP);
    }
    let failed = client.call(&["EVAL", TRANSFER, "1", "b", "0"]).unwrap();
    assert!(matches!(failed, Reply::Error(_)), "{failed:?}");
    // What waits in their sockets goes with them.
    for follower in [2, 3] {
        cluster.kill(follower);
    }
    cluster.signal(1, Signal::STOP);
    for follower in [2, 3] {
        cluster.start_node(follower);
    }
    transfer_to_c(&mut cluster.client(2));
    cluster.signal(1, Signal::CONT);
    check_balances(client);

    let listed = cluster.starling().arg("withdrawn").arg(cluster.data(1)).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    println!("{listed}");
    assert!(["withdrawn db0 \"a\"", "withdrawn db0 \"b\""].iter().all(|it| listed.contains(it)));
    cluster.kill(1);
    cluster.start_node(1);
    check_balances(cluster.client(1));
}

#[test]
#[ignore = "runs in CI"]
fn a_script_that_is_running_when_its_primary_is_cut_off_is_withdrawn() {
    let up = start::up(&[]);
    let mut client = up.client(1);
    open_accounts(&mut client);
    client.send(&["EVAL", TRANSFER, "1", "b", "5"]).unwrap();
    up.order(&["cut", "1", "2"]);
    up.order(&["cut", "1", "3"]);
    let failed = client.receive().unwrap();
    assert!(matches!(failed, Reply::Error(_)), "{failed:?}");
    transfer_to_c(&mut up.client(2));
    up.order(&["heal"]);
    check_balances(client);
}
