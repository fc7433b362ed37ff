//! Values, versions and keys over HTTP, at real nodes.

use std::collections::BTreeSet;

use kit::{TIMEOUT, until};
use serde_json::{Value, json};

use crate::start;
use crate::tools::say;
use crate::web::{ask, exchange, get};

const KEY: &str = "/v1/keyspaces/db0/keys/draft";
const AS_JSON: &str = "Accept: application/json\r\n";

#[test]
fn a_context_replaces_only_the_versions_read() {
    let cluster = start::cluster();
    let [first, second, third] = [1, 2, 3].map(|id| cluster.http(id));
    let with = |context: &Value| format!("Starling-Context: {}\r\n", context.as_str().unwrap());
    let put = format!("PUT {KEY}?level=all");
    let nothing = ask(first, &format!("GET {KEY}"), AS_JSON, b"");
    assert_eq!(nothing.status, 404);
    let nothing = nothing.json()["context"].clone();

    assert_eq!(ask(first, &put, "", b"mine").status, 204);
    assert_eq!(ask(second, &put, &with(&nothing), b"yours").status, 204);
    let shown = ask(third, &format!("GET {KEY}"), AS_JSON, b"").json();
    assert_eq!(shown["versions"].as_array().unwrap().len(), 2, "{shown}");

    assert_eq!(ask(first, &put, &with(&nothing), b"late").status, 204);
    assert_eq!(ask(second, &put, &with(&shown["context"]), b"ours").status, 204);
    let left = ask(third, &format!("GET {KEY}"), AS_JSON, b"").json();
    let values: BTreeSet<&str> = left["versions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|version| version["value"].as_str().unwrap())
        .collect();
    assert_eq!(values, BTreeSet::from(["late", "ours"]), "the unread version is kept");

    // Over Redis it is the same context.
    let context = left["context"].as_str().unwrap();
    let resolved = cluster.client(1).call(&["STARLING", "RESOLVE", "draft", context, "end"]);
    assert!(resolved.is_ok(), "{resolved:?}");
    assert_eq!(cluster.client(1).get("draft").as_deref(), Some("end"));
    let elsewhere = ask(first, "PUT /v1/keyspaces/db0/keys/other", &with(&nothing), b"x");
    assert_eq!(
        (elsewhere.status, &elsewhere.json()["type"]),
        (400, &"/problems/bad-context".into())
    );
    let end = ask(first, &format!("GET {KEY}?level=all"), AS_JSON, b"").json();
    assert_eq!(ask(first, &format!("DELETE {KEY}"), &with(&end["context"]), b"").status, 204);
    assert_eq!(get(first, KEY).status, 404);
}

#[test]
fn batches_work_and_a_scan_returns_every_key() {
    let cluster = start::cluster();
    let [first, second] = [1, 2].map(|id| cluster.http(id));
    let path = |number: usize| format!("/v1/keyspaces/db3/keys/k{number}");
    let put = |number| json!({ "method": "PUT", "path": path(number) + "?level=all", "body": "v" });
    let body = json!({ "requests": (0..60).map(put).collect::<Vec<_>>() }).to_string();
    let answer = ask(first, "POST /v1/batch", "", body.as_bytes()).json();
    let responses = answer["responses"].as_array().unwrap();
    assert_eq!(responses.len(), 60);
    assert!(responses.iter().all(|one| one["status"] == 204), "{answer}");

    let zset = "/v1/keyspaces/db3/keys/board/zset?level=all";
    let body = br#"{"add":[{"member":"a","score":2},{"member":"b","score":1}]}"#;
    assert_eq!(ask(first, &format!("POST {zset}"), "", body).json()["added"], 2);
    let ranked = get(second, zset).json();
    assert_eq!(ranked["members"][0], json!({ "member": "b", "score": 1.0 }));
    let list = "/v1/keyspaces/db3/keys/queue/list";
    let pushed = ask(first, &format!("POST {list}?level=all"), "", br#"{"push_back":["x","y"]}"#);
    assert_eq!(pushed.json()["length"], 2, "{}", pushed.text());
    let popped = ask(second, &format!("POST {list}/pop?level=all"), "", br#"{"end":"front"}"#);
    assert_eq!(popped.json()["elements"], json!(["x"]), "{}", popped.text());

    let (mut found, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(at) = cursor {
        let page = get(second, &format!("/v1/keyspaces/db3/keys?limit=7{at}")).json();
        let keys = page["keys"].as_array().unwrap();
        found.extend(keys.iter().map(|key| key["key"].as_str().unwrap().to_owned()));
        cursor = page["next"].as_str().map(|next| format!("&cursor={next}"));
    }
    let met: BTreeSet<&str> = found.iter().map(String::as_str).collect();
    assert_eq!((met.len(), found.len()), (62, 62), "each once: {found:?}");
    assert!(met.contains("board") && met.contains("queue") && met.contains("k59"));
}

#[test]
fn a_second_save_supersedes_only_the_clients_own_version() {
    let cluster = start::cluster();
    let (node, put) = (cluster.http(2), format!("PUT {KEY}"));
    let versions = || get(node, &format!("{KEY}/versions")).json();
    let mut context = versions()["context"].as_str().unwrap().to_owned();
    ask(node, &put, "", b"theirs");
    for value in [b"1", b"2", b"3"] {
        let answer = ask(node, &put, &format!("Starling-Context: {context}\r\n"), value);
        answer.header("Starling-Context").clone_into(&mut context);
    }
    let shown = versions();
    let values: Vec<_> =
        shown["versions"].as_array().unwrap().iter().map(|one| &one["value"]).collect();
    assert_eq!(values, ["3", "theirs"]);
}

#[test]
fn a_request_with_an_idempotency_key_is_done_once_though_the_primary_dies() {
    let mut cluster = start::cluster();
    let [second, third] = [2, 3].map(|id| cluster.http(id));
    let post = |node, path: &str, name: &str, body: &str| {
        let line = format!("POST /v1/keyspaces/db0/keys/{path}");
        ask(node, &line, &format!("Idempotency-Key: {name}\r\n"), body.as_bytes())
    };
    let requests = [
        ("n/counter", "a", r#"{"by":5}"#, json!({ "value": 5 })),
        ("n/counter", "b", r#"{"by":5}"#, json!({ "value": 10 })),
        ("q%7D/list", "a", r#"{"push_back":["x","y"]}"#, json!({ "length": 2 })),
        ("q%7D/list/pop", "b", r#"{"end":"front"}"#, json!({ "elements": ["x"] })),
    ];
    let send_all = |node| {
        for (path, name, body, expected) in &requests {
            let answer = until("an answer", TIMEOUT, || {
                Some(post(node, path, name, body)).filter(|answer| answer.status < 500)
            });
            assert_eq!(&answer.json(), expected, "{path}");
        }
    };
    send_all(second);
    cluster.kill(1);
    send_all(third);
    assert_eq!(post(third, "n/counter", "a", r#"{"by":6}"#).status, 422);
    assert_eq!(cluster.client(2).get("n").as_deref(), Some("10"));
    until("receipts are no keys", TIMEOUT, || {
        let info = cluster.client(2).call(&["INFO", "keyspace"]).unwrap();
        (info.as_bytes()? == b"# Keyspace\r\ndb0:keys=2,expires=0,avg_ttl=0\r\n").then_some(())
    });
}

#[test]
fn a_token_fits_through_a_proxy_and_a_repeated_member_is_refused() {
    let cluster = start::cluster();
    let put = |number| json!({ "method": "PUT", "path": format!("{KEY}{number}"), "body": "\":" });
    let body = json!({ "requests": (0..200).map(put).collect::<Vec<_>>() }).to_string();
    // Each node writes to each shard, which makes clocks long.
    for node in 1..=3 {
        cluster.client(node).call(&["STARLING", "KEYSPACE", "db0", "ORDER", "near"]).unwrap();
        let answer =
            ask(cluster.http(node), "POST /v1/batch", "Starling-Session: new\r\n", body.as_bytes());
        assert!(answer.header("Starling-Session").len() < 3_000);
    }
    let twice = br#"{"add":["a"],"add":["b"]}"#;
    assert_eq!(ask(cluster.http(1), &format!("POST {KEY}/set"), "", twice).status, 400);
}

#[test]
fn a_write_with_a_context_keeps_an_addition_that_it_has_not_seen() {
    let lone = start::lone("");
    let (node, put) = (lone.http(1), format!("PUT {KEY}"));
    ask(node, &put, "", b"10");
    let shown = get(node, &format!("{KEY}/versions")).json();
    ask(node, &format!("POST {KEY}/counter"), "", br#"{"by":5}"#);
    let context = shown["context"].as_str().unwrap();
    ask(node, &put, &format!("Starling-Context: {context}\r\n"), b"20");
    assert_eq!(get(node, KEY).text(), "25");
}

#[test]
fn the_answer_to_a_batch_is_bounded() {
    let lone = start::lone("");
    let node = lone.http(1);
    assert_eq!(ask(node, &format!("PUT {KEY}"), "", &vec![b'v'; 1 << 20]).status, 204);
    let body = json!({ "requests": vec![json!({ "method": "GET", "path": KEY }); 200] });
    let answer = ask(node, "POST /v1/batch", "", body.to_string().as_bytes());
    assert!(answer.body.len() < 40 << 20, "{} bytes", answer.body.len());
    let responses = &answer.json()["responses"];
    assert_eq!([&responses[0]["status"], &responses[199]["status"]], [200, 413]);
}

#[test]
fn http_1_0_keep_alive_is_confirmed() {
    let lone = start::lone("");
    let head = format!("GET /health/live HTTP/1.0\r\nHost: {}\r\n", lone.http(1));
    let requests = format!("{head}Connection: keep-alive\r\n\r\n{head}\r\n");
    let answers = exchange(lone.http(1), requests.as_bytes());
    let answers = String::from_utf8(answers).unwrap();
    let counts = [" 200 ", "Connection: keep-alive"].map(|part| answers.matches(part).count());
    assert_eq!(counts, [2, 1], "{answers}");
}

#[test]
fn keys_are_found_by_pattern_and_summarised() {
    let cluster = start::cluster();
    let (mut client, address) = (cluster.client(1), cluster.http(2));
    let long = "\u{20ac}".repeat(2_000);
    assert!(client.set("long", &long));
    for line in [
        "SET my:string hello EX 1000",
        "SADD my:set a b c",
        "HSET my:hash a 1 b 2 c 3",
        "ZADD my:zset 3 a 1.5 b 2 c",
        "RPUSH my:list x y z",
        "XADD my:stream 7-1 f v",
        "BOUNDED.ADD my:bounded 9",
    ] {
        say(&mut client, line);
    }
    let found = get(address, "/v1/keyspaces/db0/keys?match=my:%3Fs*&level=all").json();
    assert_eq!(found["keys"], json!([{ "key": "my:zset", "type": "zset" }]));

    let summary = |rest: &str| get(address, &format!("/v1/keyspaces/db0/keys/{rest}&level=all"));
    for (kind, length, elements) in [
        ("string", json!(5), json!([[null, "hello"]])),
        ("set", json!(3), json!([[null, "a"], [null, "b"]])),
        ("hash", json!(3), json!([["a", "1"], ["b", "2"]])),
        ("zset", json!(3), json!([["b", "1.5"], ["c", "2"]])),
        ("list", json!(3), json!([[null, "x"], [null, "y"]])),
        ("stream", json!(1), json!([["7-1", "f v"]])),
        ("bounded", Value::Null, json!([[null, "9"]])),
    ] {
        let key = summary(&format!("my:{kind}/summary?elements=2")).json();
        let shown = key["elements"].as_array().unwrap().iter();
        let shown: Value = shown.map(|one| json!([one["name"], one["value"]])).collect();
        assert_eq!((&key["type"], &key["length"], shown), (&json!(kind), &length, elements));
        let is_expiring = key["ttl_ms"].as_u64().is_some_and(|ms| ms.abs_diff(900_000) <= 100_000);
        assert_eq!(is_expiring, kind == "string", "{key}");
    }
    let cut = json!([{ "name": null, "value": long[..4_095], "is_cut_off": true }]);
    assert_eq!(summary("long/summary?elements=1").json()["elements"], cut);
    assert_eq!(summary("long/summary?elements=0").json()["elements"], json!([]));
    assert_eq!(summary("long/summary?elements=101").status, 400);
    assert_eq!(summary("none/summary?elements=1").status, 404);
}

#[test]
fn concurrent_fields_and_scores_are_shown_until_they_are_written() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let call = |node, line: &str| say(&mut up.client(node), line);
    up.order(&["cut", "dc1", "dc2"]);
    for node in [1, 2] {
        call(node, &format!("HSET cart item {node}"));
        call(node, &format!("ZADD board {node} item"));
    }
    up.order(&["heal"]);
    let path = |key: &str| format!("/v1/keyspaces/db0/keys/{key}/versions?element=item");
    let values = |key: &str| -> Vec<Value> {
        let found = get(up.http(1), &path(key)).json();
        assert!(found.get("context").is_none() && found["value"] == found["versions"][0]["value"]);
        found["versions"].as_array().unwrap().iter().map(|one| one["value"].clone()).collect()
    };
    for (key, kind, line) in
        [("cart", "hash", "HSET cart item 3"), ("board", "zset", "ZADD board 3 item")]
    {
        until("the values have met", TIMEOUT, || (values(key).len() == 2).then_some(()));
        assert!(values(key).contains(&json!("1")) && values(key).contains(&json!("2")));
        let conflicts = get(up.http(1), "/v1/conflicts").json();
        let listed =
            conflicts["conflicts"].as_array().unwrap().iter().find(|one| one["key"] == key);
        let listed = listed.unwrap();
        assert_eq!((&listed["type"], &listed["element"]), (&json!(kind), &json!("item")));
        call(1, line);
        assert_eq!(values(key), ["3"]);
    }
    let traced = get(up.http(1), "/v1/keyspaces/db0/keys/cart/trace").json();
    let versions = traced["versions"].as_array().unwrap();
    let places: Vec<_> = versions.iter().map(|version| &version["place"]).collect();
    assert_eq!(places, ["expiry", "expiry", "field item"], "each side has created it");
    call(1, "SADD set item");
    assert_eq!(get(up.http(1), &path("set")).json()["type"], "/problems/wrong-type");
    up.stop();
}

#[test]
fn a_document_is_read_and_changed_by_paths() {
    let cluster = start::cluster();
    let send = |method: &str, path: &str, body: &str| {
        let line = format!("{method} {KEY}/json?path={path}");
        ask(cluster.http(2), &line, "Content-Type: application/json\r\n", body.as_bytes())
    };
    for (method, path, body, status) in [
        ("GET", "$", "", 404),
        ("PUT", "a", "1", 404),
        ("PATCH", "$", r#"{"a":{"b":1,"c":2},"none":null}"#, 204),
        ("PUT", "a.d", "[3]", 204),
        ("PATCH", "a", r#"{"b":null}"#, 204),
        ("DELETE", "$..c", "", 204),
        ("GET", "a.c", "", 404),
        ("PUT", "x.y", "1", 404),
        ("PUT", "a", "{", 400),
        ("DELETE", "a..", "", 400),
    ] {
        assert_eq!(send(method, path, body).status, status, "{method} {path} {body}");
    }
    assert_eq!(get(cluster.http(3), &format!("{KEY}/json")).json(), json!({ "a": { "d": [3] } }));
    assert_eq!(
        [send("GET", "a.d", "").json(), send("GET", "$..d", "").json()],
        [json!([3]), json!([[3]])]
    );
    let versions = get(cluster.http(1), &format!("{KEY}/versions?element=a.d")).json();
    assert_eq!(versions["versions"][0]["value"], "[3]");
}
