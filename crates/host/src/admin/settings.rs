//! The cluster's settings as operators see and change them, and what sharding would refuse.

use http::documents::members::{Refused, RefusedCommand, Settings};
use placement::{ClusterSettings, Setting};
use redis::{ClientHub, Crossing};
use serde::Deserialize as _;
use sorted::{CompactSort as _, VecMap};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use crate::shared::Shared;

impl Shared {
    /// Returns the settings in force with some values replaced; `words` are names and values.
    pub(super) fn settings_with(&self, words: &[&str]) -> Result<ClusterSettings, String> {
        let mut settings = self.node.borrow().settings().now;
        let (pairs @ [_, ..], []) = words.as_chunks::<2>() else {
            return Err("ERR expected pairs of a setting name and a value".into());
        };
        for [name, value] in pairs {
            let setting = Setting::named(name).ok_or_else(|| {
                format!(
                    "ERR `{name}` is not a setting of the cluster: expected primaries, \
                     replication or quorum"
                )
            })?;
            settings.set(setting, value).map_err(|error| format!("ERR {error}"))?;
        }
        Ok(settings)
    }

    /// Refuses a node whose configuration states other values than the cluster has.
    pub(super) fn check_stated(&self, stated: &VecMap<String, String>) -> Result<(), String> {
        let record = *self.node.borrow().settings();
        for (name, value) in stated {
            let own = self.settings_with(&[name, value])?;
            if let Some(found) = record.disagreement(&own, Setting::named(name).as_slice()) {
                return Err(format!("ERR {}", node::SettingsRefused::Cluster(found)));
            }
        }
        Ok(())
    }

    /// The commands that this node has run lately, and that a sharded cluster would refuse.
    pub(crate) fn crossings_here(&self, hub: &ClientHub) -> Vec<RefusedCommand> {
        let describe = |one: Crossing| RefusedCommand {
            command: one.command.into(),
            count: one.count,
            example: one.example,
        };
        hub.crossings(self.platform.now()).into_iter().map(describe).collect()
    }

    /// The same for all nodes, and the members that have not answered.
    pub(super) async fn crossings(&self, hub: &ClientHub) -> Refused {
        let answers = self.ask_peers(&PeerQuery::Crossings, REPORT_TIMEOUT).await.into_iter();
        let answers = answers.filter_map(|(id, answer)| Some((id, Vec::deserialize(answer).ok()?)));
        let mut answers = VecMap::from_iter(answers);
        answers.insert(self.config.node.me, self.crossings_here(hub));
        let unheard = self.all_peers().into_iter().filter(|id| !answers.contains_key(id));
        let nodes_unheard = unheard.map(|id| id.0).collect();
        let mut commands: Vec<RefusedCommand> = Vec::new();
        for one in answers.into_values().flatten() {
            match commands.iter_mut().find(|known| known.command == one.command) {
                Some(known) => known.count = known.count.saturating_add(one.count),
                None => commands.push(one),
            }
        }
        commands.compact_sort_by(|one, next| {
            (next.count, &one.command).cmp(&(one.count, &next.command))
        });
        Refused { commands, nodes_unheard }
    }
}

pub(super) fn describe(settings: &ClusterSettings) -> Settings {
    let [shard_count, replication, primaries, quorum] = Setting::ALL.map(|one| settings.get(one));
    Settings { shard_count, replication, primaries, quorum }
}
