//! Nodes with more data than memory.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use kit::{Client, Cluster, TIMEOUT, until};

use crate::start;
use crate::web::get;

const KEYS: usize = 20_000;
const BATCH: usize = 500;

/// All keys are in one shard, of 40 MB.
fn key(number: usize) -> String {
    format!("{{one}}{number}")
}

/// It does not compress.
fn value(number: usize, round: usize) -> String {
    let mut rng = fastrand::Rng::with_seed((round * KEYS + number) as u64);
    (0..125).map(|_| format!("{:016x}", rng.u64(..))).collect()
}

fn write(client: &mut Client, first: usize, round: usize) {
    let set = |number| vec!["SET".into(), key(number), value(number, round)];
    let commands: Vec<Vec<String>> = (first..first + BATCH).map(set).collect();
    let replies = client.pipeline(&commands).unwrap();
    assert!(replies.iter().all(|reply| reply.as_bytes() == Some(b"OK")), "{:?}", replies[0]);
}

#[track_caller]
fn set(client: &mut Client, key: &str, value: &str) {
    assert_eq!(kit::text(&client.call(&["SET", key, value]).unwrap()), "OK", "{key}");
}

fn is_whole(cluster: &Cluster, id: usize) -> Option<()> {
    let status = cluster.status(id)?;
    (status["fetching"].is_null() && status["elements"].as_u64()? >= KEYS as u64).then_some(())
}

#[test]
#[ignore = "runs in CI"]
fn a_shard_that_is_overwritten_all_the_time_is_rebuilt_by_one_sync() {
    let mut cluster = start::cluster_with("store_memory_max = '16mb'");
    let mut client = cluster.client(1);
    (0..KEYS).step_by(BATCH).for_each(|first| write(&mut client, first, 0));
    let is_follower = |id: &usize| cluster.status(*id).unwrap()["primaries"]["shards"] == 0;
    let lost = [2, 3].into_iter().find(is_follower).unwrap();
    // Only what all owners have leaves the log.
    until("the log is truncated", TIMEOUT, || {
        (1..=3).all(|id| cluster.status(id).unwrap()["convergence"]["open"] == 0).then_some(())
    });
    kit::sleep(std::time::Duration::from_secs(2));
    cluster.kill(lost);
    cluster.lose_directory(lost);

    let is_over = AtomicBool::new(false);
    let last_round = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut rounds = (1..).inspect(|round| {
                (0..KEYS).step_by(BATCH).for_each(|first| write(&mut client, first, *round));
            });
            rounds.find(|_| is_over.load(Ordering::Relaxed)).unwrap()
        });
        cluster.start_node(lost);
        let rebuilt = kit::poll(4 * TIMEOUT, || is_whole(&cluster, lost));
        is_over.store(true, Ordering::Relaxed);
        assert!(rebuilt.is_some(), "{:?}", cluster.status(lost));
        writer.join().unwrap()
    });
    let syncs = &cluster.status(lost).unwrap()["delivered"]["snapshot_sync"];
    assert!((1..=3).contains(&syncs.as_u64().unwrap()), "the cluster's own keys too: {syncs}");

    let mut client = cluster.client(lost);
    client.call(&["STARLING", "ORDER", "near"]).unwrap();
    for number in (0..KEYS).rev().step_by(10) {
        let is_last = |found: &String| *found == value(number, last_round);
        until("it has the last value", TIMEOUT, || client.get(&key(number)).filter(is_last));
    }
}

#[test]
fn calls_that_wait_for_the_disk_keep_their_order() {
    // The whole pipeline, which writes 12 MB, has one timeout.
    let mut cluster = start::cluster_with("store_memory_max = '16mb'\nrequest_timeout_ms = '10s'");
    let mut client = cluster.client(1);
    // A block of this size is never read on the serving thread, even from the page cache.
    let (count, large) = (40, "x".repeat(300 << 10));
    (0..count).for_each(|number| set(&mut client, &key(number), &large));
    cluster.stop_all();
    cluster.start_all();

    let mut client = cluster.client(2);
    assert!(client.set("hot", "0"));
    let of_key = |number| {
        let words: [&[&str]; 3] =
            [&["APPEND", &key(number), "y"], &["INCR", "hot"], &["STRLEN", &key(number)]];
        words.map(|words| words.iter().map(ToString::to_string).collect::<Vec<_>>())
    };
    let replies = client.pipeline((0..count).flat_map(of_key)).unwrap();
    for (number, replies) in replies.chunks(3).enumerate() {
        let expected = [large.len() + 1, number + 1, large.len() + 1].map(|it| it.to_string());
        assert_eq!(replies.iter().map(kit::text).collect::<Vec<_>>(), expected);
    }
    assert!(disk_waits(&cluster) > 0);
}

/// Restarts all nodes, with nothing of what was written so far in their memory.
///
/// A start reads the rows of its log's entries, and the cache keeps the last of them. So the last
/// entries are of other rows, twice as many as the cache holds. Afterwards large shards are read
/// through the cache, to verify them, so the other rows are read once more when that is over. Each
/// round of anti-entropy would bring some keys back, as it scans for leftovers, so none is run.
fn restart_cold(cluster: &mut Cluster) {
    let mut client = cluster.client(1);
    let large = "x".repeat(300 << 10);
    let fillers = Vec::from_iter((0..40).map(|number| format!("filler{number}")));
    fillers.iter().for_each(|key| set(&mut client, key, &large));
    cluster.stop_all();
    for id in 1..=3 {
        cluster.edit(id, "exchange_interval_ms = 100", "exchange_interval_ms = '10m'");
    }
    cluster.start_all();
    until("all shards are read", TIMEOUT, || {
        let is_read =
            |id| cluster.status(id).is_some_and(|it| it["verification"]["shards_unread"] == 0);
        (1..=3).all(is_read).then_some(())
    });
    let mut client = cluster.client(1);
    for key in &fillers {
        assert_eq!(kit::text(&client.call(&["GET", key]).unwrap()).len(), large.len());
    }
}

fn disk_waits(cluster: &Cluster) -> u64 {
    let waits = |id| {
        let metrics = get(cluster.http(id), "/metrics").text();
        let line = metrics.lines().find(|line| line.starts_with("starling_disk_waits")).unwrap();
        line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()
    };
    (1..=3).map(waits).sum()
}

#[test]
fn ranges_pops_and_scans_wait_for_the_disk_aside() {
    let mut cluster = start::cluster_with("store_memory_max = '16mb'\nrequest_timeout_ms = '10s'");
    let mut client = cluster.client(1);
    let (count, large) = (20, |number: usize| number.to_string() + &"x".repeat(300 << 10));
    for number in 0..count {
        let length = client.call(&["RPUSH", "list", &large(number)]).unwrap();
        assert_eq!(kit::text(&length), (number + 1).to_string());
        set(&mut client, &key(number), &large(number));
    }
    restart_cold(&mut cluster);

    let mut client = cluster.client(2);
    // What the commands name is in memory from now on. What they find is more than the cache holds.
    assert_eq!(kit::text(&client.call(&["LLEN", "list"]).unwrap()), count.to_string());
    let mut waited = |words: &[&str]| {
        let before = disk_waits(&cluster);
        let reply = client.call(words).unwrap();
        assert!(disk_waits(&cluster) > before, "{words:?} has read on the serving thread");
        reply.as_elements().unwrap().iter().map(kit::text).collect::<Vec<_>>()
    };
    assert!(waited(&["LRANGE", "list", "2", "-1"]).into_iter().eq((2..count).map(large)));
    assert_eq!(waited(&["KEYS", "{one}*"]).len(), count);
    assert!(waited(&["RPOP", "list", "16"]).into_iter().eq((4..count).rev().map(large)));
    assert_eq!(kit::text(&client.call(&["LLEN", "list"]).unwrap()), "4");
}

#[test]
fn scripts_and_commands_of_several_keys_wait_for_the_disk_until_their_first_effect() {
    let mut cluster = start::cluster_with("store_memory_max = '16mb'\nrequest_timeout_ms = '10s'");
    let mut client = cluster.client(1);
    let (count, large) = (6, |number: usize| number.to_string() + &"x".repeat(300 << 10));
    for (list, number) in (0..6).flat_map(|list| (0..count).map(move |number| (list, number))) {
        client.call(&["RPUSH", &format!("list{list}"), &large(number)]).unwrap();
    }
    restart_cold(&mut cluster);

    let (mut client, mut listener) = (cluster.client(2), cluster.client(3));
    listener.call(&["SUBSCRIBE", "news"]).unwrap();
    for list in 0..6 {
        client.call(&["LLEN", &format!("list{list}")]).unwrap();
    }
    let mut ask = |words: &[&str]| {
        let before = disk_waits(&cluster);
        // The `INCR` must not overtake a command that has been given up.
        let commands = [words, &["INCR", "after"]].map(|it| it.iter().map(ToString::to_string));
        let replies = client.pipeline(commands.map(Iterator::collect::<Vec<_>>)).unwrap();
        (kit::text(&replies[0]), disk_waits(&cluster) > before)
    };
    ask(&["PING"]);
    let counts = "local all = redis.call('lrange', KEYS[1], 1, -1) redis.call('incr', 'runs')
        return #all .. ' ' .. redis.call('get', 'runs') .. ' ' .. redis.call('get', 'after')";
    // Storing a script is a write.
    let load = |text| cluster.client(1).call(&["SCRIPT", "LOAD", text]).map(|it| kit::text(&it));
    assert_eq!(ask(&["EVALSHA", &load(counts).unwrap(), "1", "list0"]), ("5 1 1".into(), true));
    let retries =
        "while type(redis['p' .. 'call']('lindex', 'list4', 3)) ~= 'string' do end return 1";
    assert_eq!(ask(&["EVALSHA", &load(retries).unwrap(), "0"]), ("1".into(), true));
    assert_eq!(ask(&["RPOPLPUSH", "list1", "moved"]), (large(count - 1), true));

    let late = "local all = redis['p' .. 'call']('lrange', KEYS[1], 1, -1)
        redis.call('publish', 'news', #all)";
    assert!(ask(&["EVALSHA", &load(late).unwrap(), "1", "list2"]).1);
    let early = "redis.call('publish', 'news', 'early') redis.call('lrange', KEYS[1], 1, -1)";
    ask(&["EVALSHA", &load(early).unwrap(), "1", "list3"]);
    ask(&["PUBLISH", "news", "end"]);
    let library = "#!lua name=own\nlocal runs = 0 redis.register_function('count', function(keys)
        runs = runs + 1 redis.call('lrange', keys[1], 1, -1) return runs end)";
    ask(&["FUNCTION", "LOAD", library]);
    assert_eq!(ask(&["FCALL", "count", "1", "list5"]).0, "1");
    let mut next = || kit::text(&listener.receive().unwrap().as_elements().unwrap()[2]);
    assert_eq!([next(), next(), next()], ["5", "early", "end"]);
}

/// Values of this size are read on other threads even if the operating system has cached them.
#[test]
#[ignore = "runs in CI"]
#[cfg(target_os = "linux")]
fn threads_that_read_from_the_disk_keep_no_memory() {
    const COUNT: usize = 200;
    let node = start::lone("store_memory_max = '16mb'\nrequest_timeout_ms = '10s'");
    let mut client = node.client(1);
    let mut rng = fastrand::Rng::with_seed(1);
    let size_of = |number: usize| 270_000 + 1_000 * number;
    for number in 0..COUNT {
        let mut value = vec![0; size_of(number)];
        rng.fill(&mut value);
        let reply = client.call(&[b"HSET", key(number).as_bytes(), b"f", &value]).unwrap();
        assert_eq!(kit::text(&reply), "1");
    }
    let before = node.memory(1);
    let read = |mut client: Client, mut rng: fastrand::Rng| {
        for number in std::iter::repeat_with(|| rng.usize(..COUNT)).take(64) {
            let reply = client.call(&["HSTRLEN", &key(number), "f"]).unwrap();
            assert_eq!(kit::text(&reply), size_of(number).to_string());
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..32 {
            let client = node.client(1);
            let rng = rng.fork();
            scope.spawn(move || read(client, rng));
        }
    });
    let grown = node.memory(1).saturating_sub(before);
    assert!(grown < 100 << 20, "resident memory has grown by {grown} bytes");
}

#[test]
#[ignore = "runs in CI"]
fn damage_that_only_compaction_reads_is_repaired_and_compacted_away() {
    let cluster = start::cluster_with("store_memory_max = '16mb'");
    let mut client = cluster.client(1);
    let tables = || -> BTreeSet<PathBuf> {
        let entries = std::fs::read_dir(cluster.data(2).join("store")).unwrap().map(Result::unwrap);
        let tables = entries.filter(|it| it.file_name().to_string_lossy().starts_with("table-"));
        tables
            .filter(|it| it.metadata().is_ok_and(|it| it.len() > 1 << 20))
            .map(|it| it.path())
            .collect()
    };
    // A table is complete once the next one has been begun.
    let mut count = 0;
    while tables().len() < 2 {
        assert!(count < KEYS, "{:?}", tables());
        write(&mut client, count, 0);
        count += BATCH;
    }
    let table = tables().pop_first().unwrap();
    let file = std::fs::File::options().write(true).open(&table).unwrap();
    file.write_all_at(b"rot", file.metadata().unwrap().len() / 2).unwrap();
    for round in 0..KEYS / BATCH {
        let set = |number| ["SET".into(), format!("{{two}}{round}:{number}"), value(number, 0)];
        client.pipeline((0..BATCH / 2).map(set)).unwrap();
    }
    cluster.wait_for_log(2, "is damaged");
    until("the table is gone", TIMEOUT, || (!table.exists()).then_some(()));
    let mut client = cluster.client(2);
    assert!((0..count).all(|number| client.get(&key(number)) == Some(value(number, 0))));
}
