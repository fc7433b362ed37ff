//! `starling backup restore`: chooses the moment, plays the archive, and hands the data over.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use archive::{Archive, Catalog, Goal, Player, Quality};
use causality::Millis;
use clap::{ArgGroup, Args};
use server::RestoredDirectory;
use server::config::Settings;
use storage::DurableStore;

use super::dates::{self, Moment};
use super::keys::Keys;
use super::list::quality_name;
use super::location::Location;
use crate::meter::Meter;
use crate::{Exit, output};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target")
    .args(["config", "keys", "dump"]).required(true).multiple(true))]
#[command(after_help = "\
Examples:
  starling backup restore /backups/shop --config new.toml       # on each node of a new cluster
  starling backup restore /backups/shop --to '5m ago' --keys 'cart:*'
  starling backup restore /backups/shop --to 2031-05-04T07:08:09Z --dump shop.rdb")]
pub(super) struct Restore {
    #[command(flatten)]
    location: Location,
    /// The restore point, like 2031-05-04T07:08:09Z, '90s ago' or latest [default: the time in the
    /// new cluster's name, or latest]
    #[arg(long, value_name = "TIME")]
    to: Option<Moment>,
    /// Write the data directory of the node with this configuration, for a new cluster
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["keys", "dump", "keyspace", "shift_expiry"])]
    config: Option<PathBuf>,
    /// Restore even if the restore point is doubtful, is in a gap (you get the data from before the
    /// gap), or does not match the digests
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    keys: Keys,
}

/// An archive, and the moment to which it is played.
pub(crate) struct Source {
    location: Location,
    archive: Archive,
    pub(super) catalog: Catalog,
    pub(crate) date: Millis,
    is_forced: bool,
}

impl Restore {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let Some(path) = &self.config else {
            let source =
                Source::open(self.location, self.to.unwrap_or(Moment::Latest), self.force)?;
            return self.keys.restore(&source);
        };
        let named = read_settings(path)?.cluster_id.as_deref().and_then(moment_in);
        let to = self.to.or(named.map(Moment::At)).unwrap_or(Moment::Latest);
        output::line(Source::open(self.location, to, self.force)?.restore_node(path)?)
    }
}

impl Source {
    pub(crate) fn open(location: Location, to: Moment, is_forced: bool) -> anyhow::Result<Self> {
        let archive = location.open()?;
        let (catalog, is_sound) = super::load_catalog(&location, &archive)?;
        ensure!(
            is_sound || is_forced || to != Moment::Latest,
            "{location}: the latest restore point is lost: choose one with --to, or add --force"
        );
        let date = choose(&catalog, to, is_forced).context(location.to_string())?;
        Ok(Self { location, archive, catalog, date, is_forced })
    }

    pub(crate) fn shard_count(&self) -> u16 {
        self.archive.shard_count()
    }

    /// Writes the data directory of a node, and returns what there is to say of it.
    pub(crate) fn restore_node(&self, path: &Path) -> anyhow::Result<String> {
        let (settings, cluster, date) =
            (read_settings(path)?, &self.catalog.cluster, dates::show(self.date));
        let name =
            settings.cluster_id.clone().or(Settings::defaults().cluster_id).unwrap_or_default();
        let config = settings.into_config().with_context(|| path.display().to_string())?;
        // Nodes with the same name merge their data, which would undo the restore.
        let new_name = name.rsplit_once('@').map_or(&*name, |(name, _)| name);
        ensure!(
            moment_in(&name) == Some(self.date),
            "a restored cluster must be named after its restore point, to keep out nodes of other \
             clusters: on each of its nodes set cluster_id = \"{new_name}@{date}\""
        );
        ensure!(
            config.cluster != cluster.id,
            "`{name}` is the cluster that was archived: choose another cluster_id"
        );
        ensure!(
            config.shard_count == cluster.shard_count,
            "the archive has {} shards: set shard_count to that, or start the new cluster empty \
             and restore --keys '*' into it",
            cluster.shard_count
        );
        let (directory, store) = RestoredDirectory::create(&config)?;
        let shards = directory.shards()?;
        let started = crate::clock::now();
        let (replicas, store) = self.play(store, &shards)?.finish();
        let keys_count: u64 = replicas.iter().map(client_keys_count).sum();
        let homeless = directory.finish((replicas, store), &cluster.homes)?;
        let mut lines = vec![format!(
            "restored node {} to {date}: {} of {} shards, {keys_count} keys, in {:.1} s",
            config.me.0,
            shards.len(),
            cluster.shard_count,
            started.elapsed().as_secs_f64(),
        )];
        let names = homeless.into_iter().map(api::keyspace_name);
        lines.extend(
            names.map(|name| format!("{name} now merges writes: its home is not in this cluster")),
        );
        let old: BTreeSet<&str> = cluster.members.values().map(|(name, _)| name.as_str()).collect();
        let gone = old.iter().filter(|old| config.members.iter().all(|it| it.datacenter != **old));
        lines.extend(gone.map(|name| {
            format!("this cluster has no datacenter {name}: bounded counters lose its units")
        }));
        Ok(lines.join("\n"))
    }

    /// Plays some shards into an empty store, with a line of progress.
    pub(super) fn play(&self, store: DurableStore, shards: &[u16]) -> anyhow::Result<Player> {
        let mut player = Player::new(self.archive.clone(), store);
        let mut meter = Meter::of_bytes("restoring", None);
        if self.is_forced {
            player.ignore_digests();
        }
        let played =
            player.restore(&self.catalog, (shards, Goal::Date(self.date)), &mut |played| {
                meter.show(played.size, || match played.operations_count {
                    0 => format!("base backup: {} of {} shards", played.shards_count, shards.len()),
                    _ => format!("log: at {}", dates::show(played.date)),
                });
            });
        drop(meter);
        if let [first, ..] = player.fallbacks() {
            output::note(&format!(
                "starling: {}: {first}; {} shard(s) come from an older base backup and the log \
                 after it",
                self.location,
                player.fallbacks().len(),
            ));
        }
        played.with_context(|| format!("{}: nothing was restored", self.location))?;
        Ok(player)
    }
}

/// The moment to restore, unless the archive cannot give it.
fn choose(catalog: &Catalog, to: Moment, is_forced: bool) -> anyhow::Result<Millis> {
    let spans = catalog.spans();
    let (first, last) = spans.first().zip(spans.last()).context("nothing can be restored yet")?;
    let date = match to {
        Moment::At(date) => date,
        Moment::Latest if is_forced || last.quality == Quality::Whole => last.until,
        Moment::Latest => {
            let whole = catalog
                .newest()
                .map(|it| format!("; the last consistent one is {}", dates::show(it)));
            bail!(
                "the latest restore points are doubtful and need --force{}",
                whole.unwrap_or_default()
            )
        }
    };
    let (shown, from, until) =
        (dates::show(date), dates::show(first.from), dates::show(last.until));
    let span = spans.iter().find(|span| (span.from..=span.until).contains(&date));
    let span = span
        .ok_or_else(|| anyhow!("{shown} is not in the archive, which covers {from} to {until}"))?;
    if span.quality == Quality::Whole || is_forced {
        return Ok(date);
    }
    let whole = || spans.iter().filter(|span| span.quality == Quality::Whole);
    let before = whole().map(|span| span.until).rfind(|until| *until < date);
    let after = whole().map(|span| span.from).find(|from| *from > date);
    let near: Vec<String> = before.into_iter().chain(after).map(dates::show).collect();
    let choice =
        if near.is_empty() { String::new() } else { format!("choose {}, or ", near.join(" or ")) };
    bail!("{shown} is listed as `{}`: {choice}add --force", quality_name(span.quality))
}

fn client_keys_count(replica: &replica::Replica) -> u64 {
    replica.key_count() - replica.key_count_of(cells::Keyspace::OWN)
}

fn moment_in(name: &str) -> Option<Millis> {
    server::config::Timestamp::in_name(name).map(|moment| moment.0)
}

/// A node's settings, as `starling serve --config` would have them.
fn read_settings(path: &Path) -> anyhow::Result<Settings> {
    #[derive(clap::Parser)]
    struct Environment {
        #[command(flatten)]
        settings: Settings,
    }
    let environment = <Environment as clap::Parser>::try_parse_from(["starling"])?.settings;
    Ok(environment.over(crate::config::read_file(Some(path))?))
}
