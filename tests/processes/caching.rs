//! Client-side caching on real nodes: a client is notified whichever node took the write.

use kit::{Client, Cluster};

use crate::races::{ask, show};
use crate::start;

/// A caching client and its invalidation connection.
fn caching(
    cluster: &Cluster,
    (node, user): (usize, &str),
    options: &str,
) -> (Client, impl FnMut() -> String + use<>) {
    let (mut client, mut listener) = (cluster.client(node), cluster.client(node));
    for connection in [&mut client, &mut listener] {
        assert_eq!(ask(connection, &format!("AUTH {user} any")), "OK");
    }
    let id = ask(&mut listener, "CLIENT ID");
    ask(&mut listener, "SUBSCRIBE __redis__:invalidate");
    assert_eq!(ask(&mut client, &format!("CLIENT TRACKING ON REDIRECT {id} {options}")), "OK");
    (client, move || {
        show(&listener.receive().unwrap()).replace("message __redis__:invalidate ", "")
    })
}

#[test]
fn cached_keys_are_invalidated_by_writes_expiry_and_a_lost_primary() {
    let mut cluster = start::cluster();
    let mut writer = cluster.client(3);
    assert_eq!(ask(&mut cluster.client(2), "MSET own 0 other 0"), "OK");
    let (mut client, mut told) = caching(&cluster, (2, "default"), "NOLOOP");
    ask(&mut client, "MGET own other");
    assert!(client.set("own", "1") && writer.set("unread", "1") && writer.set("other", "1"));
    assert_eq!(told(), "other");
    ask(&mut client, "EVAL redis.call('SET','both','1');redis.call('GET','both') 0");
    assert!(writer.set("both", "2"));
    assert_eq!(told(), "both", "its own write does not end the tracking of its later read");
    ask(&mut client, "EVAL redis.call('GET','undeclared') 0");
    assert!(writer.set("undeclared", "1"));
    assert_eq!(told(), "undeclared");
    ask(&mut client, "HSETEX h PX 1500 FIELDS 1 f v");
    assert_eq!(ask(&mut client, "HGET h f"), "v");
    assert_eq!(told(), "h");
    ask(&mut client, "GET other");
    cluster.kill(1);
    assert_eq!(told(), "nothing");
}

#[test]
fn a_broadcast_names_only_keys_that_its_user_may_read() {
    let cluster = start::cluster();
    let mut writer = cluster.client(2);
    assert_eq!(ask(&mut writer, "ACL SETUSER ann on nopass ~shop:* &* +@all"), "OK");
    assert_eq!(ask(&mut writer, "MSET a 0 b 0"), "OK");
    let (_client, mut told) = caching(&cluster, (2, "ann"), "BCAST");
    assert_eq!(ask(&mut writer, "MSET secret 1 shop:1 1"), "OK");
    assert_eq!(told(), "shop:1");
}
