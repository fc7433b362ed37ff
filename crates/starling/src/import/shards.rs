//! Following into a sharded cluster, where no transaction spans shards.
//!
//! Each shard has a key of progress of its own, which changes together with that shard's data. The
//! main key moves when all shards have a stretch of the stream. So after a failure the stretch is
//! read again, and each shard skips what it has.

use anyhow::Context as _;
use http::documents::cluster::Node;
use placement::ShardCount;

use super::progress::{Progress, SHARD_PREFIX};
use super::target::{Target, parse_progress};
use crate::document::Document;

/// The shards of a sharded cluster.
pub(super) struct Shards {
    count: ShardCount,
    /// The key of each shard's progress.
    pub(super) keys: Vec<Vec<u8>>,
}

/// Where a write goes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route<'a> {
    /// It names no key, as `FUNCTION LOAD`.
    Anywhere,
    One(usize),
    /// It treats each key on its own: a command for each, with its shard.
    Split(Vec<(usize, Vec<&'a [u8]>)>),
    /// The cluster answers it with `CROSSSLOT`.
    Crossing,
}

impl Shards {
    /// Returns `None` if the cluster is not sharded.
    pub(super) fn of(target: &mut Target) -> anyhow::Result<Option<Self>> {
        let status = target.ask(0, &[b"STARLING", b"STATUS"])?;
        let settings = Document::<Node>::of_reply(&status)?.typed.settings;
        if settings.primaries == "one" {
            return Ok(None);
        }
        Ok(Some(Self::new(ShardCount::new(settings.shard_count.parse()?)?)))
    }

    fn new(count: ShardCount) -> Self {
        let mut keys = vec![Vec::new(); count.get().into()];
        let (mut tag, mut missing_count) = (0_u32, keys.len());
        while missing_count > 0 {
            let key = format!("{SHARD_PREFIX}{tag}}}").into_bytes();
            let place = &mut keys[usize::from(count.shard_of_key(&key).0)];
            if place.is_empty() {
                (*place, missing_count) = (key, missing_count - 1);
            }
            tag += 1;
        }
        Self { count, keys }
    }

    /// Runs a command on all keys of progress.
    pub(super) fn ask(&self, target: &mut Target, name: &[u8]) -> anyhow::Result<resp::Reply> {
        let keys = self.keys.iter().map(Vec::as_slice);
        target.ask(0, &[name].into_iter().chain(keys).collect::<Vec<_>>())
    }

    /// Reads how far each shard has come in the copy `id`.
    pub(super) fn progress(
        &self,
        target: &mut Target,
        id: &str,
    ) -> anyhow::Result<Vec<Option<Progress>>> {
        let all = self.ask(target, b"MGET")?;
        let all = all.as_elements().filter(|all| all.len() == self.keys.len());
        let all = all.context("the reply to MGET is malformed")?.iter();
        all.map(|one| Ok(parse_progress(one)?.filter(|it| it.id == id))).collect()
    }

    /// Routes a write whose name is in lower case.
    pub(super) fn route<'a>(&self, name: &str, args: &[&'a [u8]]) -> Route<'a> {
        let shard_of = |key: &[u8]| usize::from(self.count.shard_of_key(key).0);
        let mut shards = redis::keys_of(args).into_iter().map(shard_of);
        let Some(first) = shards.next() else { return Route::Anywhere };
        let step = match name {
            _ if shards.all(|shard| shard == first) => return Route::One(first),
            "del" | "unlink" => 1,
            // A write is sent only if its condition has held.
            "mset" | "msetnx" => 2,
            "json.mset" => 3,
            _ => return Route::Crossing,
        };
        let alone = |words: &[&'a [u8]]| (shard_of(words[0]), [&args[..1], words].concat());
        Route::Split(args[1..].chunks(step).map(alone).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shard_has_a_key_and_every_write_a_route() {
        let shards = Shards::new(ShardCount::new(64).unwrap());
        let words = |line: &'static str| line.split(' ').map(str::as_bytes).collect::<Vec<_>>();
        for (shard, key) in shards.keys.iter().enumerate() {
            assert_eq!(shards.route("get", &[b"GET", key]), Route::One(shard));
        }
        let split = |a, b| Route::Split(vec![(60, words(a)), (12, words(b))]);
        for (line, expected) in [
            ("function flush", Route::Anywhere),
            ("rename {a}1 {a}2", Route::One(60)),
            ("rename a b", Route::Crossing),
            ("del a b", split("del a", "del b")),
            ("mset a 1 b 2", split("mset a 1", "mset b 2")),
        ] {
            assert_eq!(shards.route(line.split(' ').next().unwrap(), &words(line)), expected);
        }
    }
}
