//! A restore by value: the archive is played into a scratch node, whose keys are exported, and then
//! perhaps imported. Unlike rows, values fit any cluster.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use causality::{ContextKey, Instant, Millis, NodeId};
use cells::Keyspace;
use clap::Args;
use node::{Clocks, MemberConfig, Node};
use redis::{LocalExport, Now, Selection, SetAside};
use sorted::VecMap;
use storage::DurableStore;

use super::dates;
use super::restore::Source;
use super::scratch::{Scratch, ScratchPlace};
use crate::address::NodeAddress;
use crate::export::{self, Server};
use crate::meter::Meter;
use crate::{Exit, clock, import, output};

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Keys {
    /// In the running cluster, replace only the keys that matched this pattern at the restore point
    #[arg(long, value_name = "PATTERN")]
    keys: Option<String>,
    /// Write a dump file for Redis or Valkey instead, with all keys or those of --keys
    #[arg(long, value_name = "FILE")]
    dump: Option<PathBuf>,
    /// The server that will load the dump; only matters if hash fields have an expiry
    #[arg(long = "for", value_name = "SERVER", default_value = "redis", requires = "dump")]
    server: Server,
    /// Only this keyspace, as in db0
    #[arg(long, value_name = "NAME", value_parser = crate::changes::parse_keyspace)]
    keyspace: Option<Keyspace>,
    /// Give keys the time to live that they had at the restore point, not their old expiry time
    #[arg(long)]
    shift_expiry: bool,
    #[command(flatten)]
    scratch: ScratchPlace,
    #[command(flatten)]
    node: NodeAddress,
}

impl Keys {
    /// All keys, into a dump file.
    pub(super) fn all(
        (file, server): (PathBuf, Server),
        scratch: ScratchPlace,
        node: NodeAddress,
    ) -> Self {
        let (keys, dump, keyspace) = (None, Some(file), None);
        Self { keys, dump, server, keyspace, shift_expiry: false, scratch, node }
    }

    pub(super) fn restore(&self, source: &Source) -> anyhow::Result<Exit> {
        // A wrong address is found before the long part.
        let target =
            self.dump.is_none().then(|| import::connect(self.node.endpoint()?)).transpose()?;
        let scratch = self.scratch.create()?;
        let (mut node, time) = scratch_node(source, &scratch)?;
        let date = if self.shift_expiry { Millis(clock::date()) } else { source.date };
        let selection = Selection {
            database: self.keyspace.map(|keyspace| keyspace.0 - 1),
            pattern: self.keys.clone().filter(|pattern| pattern != "*").map(String::into_bytes),
            dialect: if self.server == Server::Valkey {
                rdb::Dialect::Valkey
            } else {
                rdb::Dialect::Redis
            },
            drops_field_expiry: self.server == Server::Older,
            sets_aside: target.is_some(),
        };
        let path = self.dump.clone().unwrap_or_else(|| scratch.path().join("keys.rdb"));
        let draft = path.with_added_extension("new");
        let written =
            write_dump(&mut node, (selection, Now { instant: Instant(0), time, date }), &draft);
        let named = written.and_then(|set_aside| {
            let renamed = std::fs::rename(&draft, &path);
            renamed.map(|()| set_aside).with_context(|| format!("cannot write {}", path.display()))
        });
        let set_aside = named.inspect_err(|_| _ = std::fs::remove_file(&draft))?;
        drop(node);
        output::line(format!("read the keys as of {}", dates::show(source.date)))?;
        match target {
            Some(mut target) => import::replace_keys(&mut target, &path, &set_aside),
            None => export::report(&path, self.server),
        }
    }
}

/// A node that has all shards and never runs, and the cluster time at which it stands.
fn scratch_node(
    source: &Source,
    scratch: &Scratch,
) -> anyhow::Result<(Node<DurableStore>, Millis)> {
    let cluster = &source.catalog.cluster;
    let player =
        source.play(scratch.empty_store()?, &(0..cluster.shard_count).collect::<Vec<_>>())?;
    let time = player.cluster_time(source.date);
    let (replicas, mut store) = player.finish();
    replicas.into_iter().try_for_each(|mut replica| replica.save_state(&mut store))?;
    // The value of a bounded counter is that of the datacenters that have members.
    let names: std::collections::BTreeSet<_> = cluster.members.values().map(|it| &it.0).collect();
    let member = |(id, name): (u32, &String)| MemberConfig {
        id: NodeId(id),
        datacenter: name.clone(),
        rack: String::new(),
    };
    let members: Vec<_> = (1..).zip(names).map(member).collect();
    let alone = node::Config::new(
        members.first().context("the archive lists no members")?,
        ContextKey::new([0; 16]),
    );
    let config = node::Config { members, shard_count: cluster.shard_count, ..alone };
    node::save_restored_founder(&config, &mut store, &VecMap::new())?;
    let clocks = Clocks { now: Instant(0), wall: time, kept: None };
    Ok((Node::open(config, store, clocks)?, time))
}

fn write_dump(
    node: &mut Node<DurableStore>,
    (selection, now): (Selection, Now),
    path: &Path,
) -> anyhow::Result<Vec<SetAside>> {
    let cannot = || format!("cannot write {}", path.display());
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let mut file = BufWriter::new(file.with_context(cannot)?);
    let mut export = LocalExport::new(selection, node.settings().now.shard_count);
    let mut meter = Meter::of_bytes("reading keys", None);
    let mut size = 0;
    while let Some(bytes) =
        export.step(now, |call| node.read_locally(&call)).map_err(|why| anyhow!(why))?
    {
        file.write_all(&bytes).with_context(cannot)?;
        size += bytes.len() as u64;
        // That keeps the store within its memory.
        node.store_mut().write_turn()?;
        meter.show(size, String::new);
    }
    file.flush().and_then(|()| file.get_ref().sync_all()).with_context(cannot)?;
    Ok(export.into_set_aside())
}
