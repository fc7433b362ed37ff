//! Scripts and functions of users who do not trust each other.

use std::rc::Rc;

use api::{Call, CallOrder, Level, Operation, Outcome};
use cells::Keyspace;
use redis::{ClientAction, Guard, Push, User, Users};

use crate::client::{Client, NOW};
use crate::lone::Lone;

const MB: usize = 1 << 20;

/// Whether one node is primary of all shards: the default first.
const MODES: [bool; 2] = [true, false];

/// The rules of the documentation's example of a restricted user.
fn shop_rules() -> String {
    let page = include_str!("../../../../docs/operating/users.md");
    let example = page.lines().find_map(|line| line.split_once("> acl setuser shop "));
    let (_, rules) = example.expect("an example");
    rules.split(' ').filter(|rule| !rule.starts_with('>')).collect::<Vec<_>>().join(" ")
}

/// A node, with a client for each of the users `ann`, `bob` and `shop`. The clients have hubs of
/// their own, as at another node.
fn start(has_one_primary: bool) -> (Lone, [Client; 3]) {
    let all = "on ~* +@all".to_owned();
    let users = [("ann", all.clone()), ("bob", all), ("shop", shop_rules())];
    let parsed =
        users.iter().map(|(name, rules)| ((*name).to_owned(), User::parse(rules).expect("valid")));
    let mut node = Lone::start(NOW);
    node.guard = Rc::new(Guard::new(Users::new(parsed, User::parse("off").expect("valid"))));
    let clients = users.map(|(name, _)| {
        let mut client = Client::new();
        client.session = client.session.guarded(Rc::clone(&node.guard), Some(name.into()));
        client.view.has_one_primary = has_one_primary;
        client
    });
    (node, clients)
}

/// The reply, with a space for each line end.
fn ask(client: &mut Client, node: &mut Lone, words: &[&str]) -> String {
    String::from_utf8_lossy(&client.reply_to_args(words, node)).trim_end().replace("\r\n", " ")
}

/// A library with one function, which has the library's name.
fn library(name: &str, body: &str) -> String {
    format!(
        "#!lua name={name}\nlocal kept\n\
         redis.register_function('{name}', function(keys, args) {body} end)"
    )
}

/// A script that returns `number`, padded to about `size` bytes.
fn padded(number: usize, size: usize) -> String {
    format!("return {number} --{}", "x".repeat(size))
}

fn sha(body: &str) -> String {
    lua::Sha::of(body.as_bytes()).as_str().to_owned()
}

/// The bytes of one of the cluster's own maps.
fn stored_size(node: &mut Lone, key: &str) -> usize {
    let call = Call {
        keyspace: Keyspace::OWN,
        key: key.into(),
        read: Level::One,
        write: Level::One,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation: Operation::MapAll,
    };
    let Outcome::Pairs(pairs) = node.execute(call) else { panic!("{key} is a map") };
    pairs.iter().map(|(_, text)| text.len()).sum()
}

#[test]
fn no_user_sees_the_arguments_or_leftovers_of_another() {
    for mode in MODES {
        let (mut node, [mut ann, mut bob, _]) = start(mode);
        let spy = library("spy", "return loadstring('return {KEYS, ARGV}')()");
        let keep = library("keep", "local old = kept kept = args[1] return old");
        for code in [spy, keep] {
            assert!(ask(&mut bob, &mut node, &["FUNCTION", "LOAD", &code]).starts_with('$'));
        }
        assert_eq!(ask(&mut ann, &mut node, &["EVAL", "return 1", "1", "k", "secret"]), ":1");
        for client in [&mut bob, &mut ann] {
            let reply = ask(client, &mut node, &["FCALL", "spy", "0"]);
            assert!(reply.contains("nonexistent global variable 'KEYS'"), "{reply}");
        }
        assert_eq!(ask(&mut ann, &mut node, &["FCALL", "keep", "0", "secret"]), "$-1");
        assert_eq!(ask(&mut bob, &mut node, &["FCALL", "keep", "0", "mine"]), "$-1");
        assert_eq!(ask(&mut ann, &mut node, &["FCALL", "keep", "0", "next"]), "$6 secret");
    }
}

#[test]
fn what_one_user_keeps_takes_no_memory_from_another() {
    let (mut node, [mut ann, mut bob, _]) = start(true);
    let hoard = "kept = {} local s = ('x'):rep(1e3):rep(1e3) \
                 pcall(function() for i = 1, 1000 do kept[i] = s .. i end end) return 1";
    ask(&mut bob, &mut node, &["FUNCTION", "LOAD", &library("hoard", hoard)]);
    ask(&mut bob, &mut node, &["FCALL", "hoard", "0"]);
    for client in [&mut ann, &mut bob] {
        let large = "return #('y'):rep(1e3):rep(2e4)";
        assert_eq!(ask(client, &mut node, &["EVAL", large, "0"]), ":20000000");
    }
}

#[test]
fn functions_outlive_many_scripts_and_any_that_is_killed() {
    let (mut node, [mut ann, ..]) = start(true);
    ask(&mut ann, &mut node, &["FUNCTION", "LOAD", &library("seven", "return 7")]);
    let listed = ask(&mut ann, &mut node, &["FUNCTION", "LIST"]);
    for number in 0..8_100 {
        // A full node runs scripts without storing them, which keeps this test short.
        node.is_full = number < 7_500;
        let reply = ask(&mut ann, &mut node, &["EVAL", &padded(number, 0), "0"]);
        assert_eq!(reply, format!(":{number}"));
    }
    let [old, new] = [7_587, 7_588].map(|number| sha(&padded(number, 0)));
    let known = ask(&mut ann, &mut node, &["SCRIPT", "EXISTS", &old, &new]);
    assert_eq!(known, "*2 :0 :1", "the last 512 are stored");
    node.time_out_at = Some(3);
    assert!(ask(&mut ann, &mut node, &["EVAL", "while true do end", "0"]).contains("time limit"));
    node.time_out_at = None;
    assert_eq!(ask(&mut ann, &mut node, &["FCALL", "seven", "0"]), ":7");
    assert_eq!(ask(&mut ann, &mut node, &["FUNCTION", "LIST"]), listed);
}

#[test]
fn evaluated_scripts_are_evicted_from_the_user_who_has_most() {
    for mode in MODES {
        let (mut node, [mut ann, mut bob, _]) = start(mode);
        let (evaluated, loaded) = (padded(100, 0), padded(101, 0));
        ask(&mut ann, &mut node, &["EVAL", &evaluated, "0"]);
        ask(&mut bob, &mut node, &["EVAL", &loaded, "0"]);
        ask(&mut bob, &mut node, &["SCRIPT", "LOAD", &loaded]);
        for number in 0..20 {
            ask(&mut bob, &mut node, &["EVAL", &padded(number, MB), "1", "k"]);
        }
        assert!(stored_size(&mut node, "scripts") <= 16 * MB, "{mode}");
        let names = [evaluated, loaded, padded(0, MB), padded(19, MB)].map(|body| sha(&body));
        let replies = names.map(|sha| ask(&mut ann, &mut node, &["EVALSHA", &sha, "0"]));
        let missing = "-NOSCRIPT No matching script. Please use EVAL.";
        assert_eq!(replies, [":100", ":101", missing, ":19"], "{mode}");
    }
}

#[test]
fn loading_is_refused_at_the_limit() {
    for mode in MODES {
        let (mut node, [mut ann, mut bob, _]) = start(mode);
        let mut load = |client: &mut Client, command, code: &str| {
            let reply = ask(client, &mut node, &[command, "LOAD", code]);
            assert!(reply.starts_with('$') || reply.starts_with("-OOM"), "{reply}");
            reply.starts_with('$')
        };
        let scripts = [0, 1, 2, 0].map(|number| load(&mut bob, "SCRIPT", &padded(number, 6 * MB)));
        assert_eq!(scripts, [true, true, false, true], "{mode}");
        assert!(load(&mut ann, "SCRIPT", &padded(2, 6 * MB)), "the limit is each user's own");
        let large = |name| format!("{} --{}", library(name, ""), "x".repeat(6 * MB));
        let libraries = ["a", "b", "c"].map(|name| load(&mut bob, "FUNCTION", &large(name)));
        assert_eq!(libraries, [true, true, false], "{mode}");
        assert_eq!(ask(&mut bob, &mut node, &["FUNCTION", "LOAD", "REPLACE", &large("a")]), "$1 a");
        assert_eq!(ask(&mut bob, &mut node, &["SCRIPT", "FLUSH"]), "+OK");
        let again = ask(&mut bob, &mut node, &["SCRIPT", "LOAD", &padded(3, 6 * MB)]);
        assert!(again.starts_with('$'), "{again}");
    }
}

#[test]
fn compiling_continues_in_later_turns_and_can_be_ended() {
    let (mut node, [mut ann, ..]) = start(true);
    let long = format!("if false then local a {} end", "a = 1 ".repeat(20_000));
    let code = library("long", &long);
    let loading = "return type(loadstring(ARGV[1]))";
    for words in [
        &["EVAL", &long, "0"][..],
        &["SCRIPT", "LOAD", &format!("{long} ")],
        &["FUNCTION", "LOAD", &code],
        &["EVAL", loading, "0", &long],
    ] {
        (node.pause_period, node.time_out_at) = (1, Some(20));
        let reply = ask(&mut ann, &mut node, words);
        assert!(reply.contains("time limit"), "{}: {reply}", words[0]);
        node.time_out_at = None;
        assert!(ask(&mut ann, &mut node, words).starts_with('$'));
    }
}

#[test]
fn a_function_follows_its_library_in_both_modes() {
    for mode in MODES {
        let (mut node, [mut ann, ..]) = start(mode);
        for (name, number) in [("a", 1), ("b", 2)] {
            let code = library(name, &format!("return {number}"));
            let code = code.replace(&format!("'{name}'"), "'f'");
            ask(&mut ann, &mut node, &["FUNCTION", "LOAD", &code]);
            assert_eq!(ask(&mut ann, &mut node, &["FCALL", "f", "1", "k"]), format!(":{number}"));
            assert_eq!(ask(&mut ann, &mut node, &["FUNCTION", "DELETE", name]), "+OK");
        }
    }
}

#[test]
fn a_denial_inside_a_script_names_the_client() {
    let (mut node, [mut ann, _, mut shop]) = start(true);
    let reply = ask(&mut shop, &mut node, &["EVAL", "return redis.call('get', 'other')", "0"]);
    assert!(reply.contains("can't access"), "{reply}");
    let log = ask(&mut ann, &mut node, &["ACL", "LOG"]);
    assert!(log.contains(" addr=10.0.0.9:5000 "), "{log}");
}

#[test]
fn monitors_at_the_node_of_the_client_see_the_commands_of_its_script() {
    for mode in MODES {
        let (mut node, [mut ann, mut bob, _]) = start(mode);
        let hub = Rc::new(redis::ClientHub::default());
        ann.session.enter(Rc::clone(&hub));
        bob.session.enter(Rc::clone(&hub));
        assert_eq!(ask(&mut bob, &mut node, &["MONITOR"]), "+OK");
        let script = "return redis.call('incrby', KEYS[1], 5)";
        assert_eq!(ask(&mut ann, &mut node, &["EVAL", script, "1", "k"]), ":5");
        let lines = hub.take_actions().into_iter().filter_map(|action| match action {
            ClientAction::Push(_, Push::Command(line)) => String::from_utf8(line.to_vec()).ok(),
            _ => None,
        });
        let lines: Vec<String> = lines.collect();
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[1].ends_with(r#" [0 lua] "incrby" "k" "5""#), "{lines:?}");
    }
}

#[test]
fn the_example_user_cannot_change_what_others_call() {
    let (mut node, [mut ann, _, mut shop]) = start(true);
    let code = library("f", "return 7");
    ask(&mut ann, &mut node, &["FUNCTION", "LOAD", &code]);
    for words in [
        &["FUNCTION", "LOAD", "REPLACE", &code][..],
        &["FUNCTION", "RESTORE", "x", "REPLACE"],
        &["FUNCTION", "DELETE", "f"],
        &["FUNCTION", "FLUSH"],
        &["SCRIPT", "FLUSH"],
    ] {
        assert!(ask(&mut shop, &mut node, words).starts_with("-NOPERM"), "{words:?}");
    }
    assert_eq!(ask(&mut shop, &mut node, &["FCALL", "f", "0"]), ":7");
}
