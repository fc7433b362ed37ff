//! The objects that a real archiver writes for one honest replica.

use archive::{Archiver, Catalog, LABELS, Options};
use causality::{Instant, NodeId};
use decoders::{empty_archive, put_part};
use fastrand::Rng;
use storage::{EntryId, Store as _};
use wire::archive::{Cluster, Head, Logged, Request, Response, ShardHead};

use crate::honest::{Honest, NOW, SHARD};

/// Names at the edges of the numbers that they hold.
const STRAYS: [&str; 7] = [
    "log/18446744073709551615",
    "log/999999999999",
    "log-merged/000000000000-000000000015",
    "log-merged/999999998976-999999999999",
    "base/999999999999-65535-4294967295",
    "changes/999999999999-4294967295",
    "changes-merged/000000000000-000000001023",
];

/// An input of the target `archive_objects`: a sound archive and one stray file.
pub(crate) fn objects(rng: &mut Rng) -> Vec<u8> {
    let (bucket, archive) = empty_archive();
    let members = [(NodeId(1), (String::new(), "node".into()))].into();
    let cluster = Cluster { shard_count: 1, members, ..Cluster::default() };
    let catalog = Catalog::load(&archive).unwrap();
    let mut archiver = Archiver::new(archive.clone(), catalog, Options::default(), &cluster);
    let mut honest = Honest::new(1);
    for step in 0..10 {
        let now = Instant(step * 1_000);
        // Nothing is written between a head and the requests that belong to it.
        if step.is_multiple_of(2) {
            honest.write(rng);
        }
        while let Some((node, request)) = archiver.requests(now).pop() {
            let response = answer(&mut honest, &cluster, now, &request);
            archiver.on_response(now, node, Ok(response));
        }
        archiver.store(now, NOW).unwrap();
    }
    let mut out = Vec::new();
    let mut put = |name: &str, content: &[u8], is_wrapped: bool| {
        put_part(&mut out, name.as_bytes());
        put_part(&mut out, content);
        out.push(is_wrapped.into());
    };
    for (name, bytes) in bucket.objects().iter().filter(|it| !LABELS.contains(&it.0.as_str())) {
        put(name, &archive.content(name, bytes.clone()).unwrap(), true);
    }
    put(STRAYS[rng.usize(..STRAYS.len())], &[], false);
    out
}

fn answer(honest: &mut Honest, cluster: &Cluster, now: Instant, request: &Request) -> Response {
    let Honest { replica, store, minted } = honest;
    match request {
        Request::Head { .. } | Request::Pinned(_) => {
            let shard =
                ShardHead { clock: replica.whole_clock(), is_primary: true, sum: replica.sum() };
            Response::Head(Box::new(Head {
                actor: replica.actor(),
                position: now.0 + 1,
                bookmark: now.0 + 1,
                time: NOW.plus(now.0),
                complete_before: NOW.plus(now.0),
                calendar_ahead_ms: 0,
                is_unordered: false,
                is_one_scope: true,
                cluster: cluster.clone(),
                shards: [(0, shard)].into(),
                sealed_hash: 0,
                sealed: None,
            }))
        }
        Request::Log { from, until, .. } => {
            let mut records = Vec::new();
            for dot in minted.iter().map(|op| op.dot) {
                let mut record = Vec::new();
                let id = EntryId { actor: dot.actor.bits(), counter: dot.counter };
                assert!(store.entry(SHARD, id, &mut record).unwrap());
                Logged::Entry { shard: 0, dot, record: &record }.put(&mut records);
            }
            Logged::Mark { time: NOW.plus(now.0), is_unordered: false }.put(&mut records);
            Response::Log { start: *from, next: *until, records }
        }
        Request::Pin(_) => Response::Pin(1),
        Request::Page { .. } => {
            let pin = replica.pin_snapshot(store).unwrap();
            let mut snapshot = replica.open_snapshot(store, pin, 1 << 20).unwrap().unwrap();
            let page = snapshot.page(store, 0).unwrap().unwrap();
            let state = Some(snapshot.state().to_vec());
            Response::Page { state, rows: page.rows.into(), is_last: page.is_last }
        }
        Request::Unpin(_) | Request::Stop => Response::Done,
    }
}
