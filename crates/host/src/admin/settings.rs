//! The cluster's settings as operators see and change them, and what sharding would refuse.

use std::collections::BTreeMap;

use placement::{ClusterSettings, Setting};
use redis::ClientHub;
use serde_json::{Map, Value, json};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use crate::shared::Shared;

impl Shared {
    /// Returns the settings in force with some values replaced; `words` are names and values.
    pub(super) fn settings_with(&self, words: &[&str]) -> Result<ClusterSettings, String> {
        let mut settings = self.node.borrow().settings().now;
        let (pairs @ [_, ..], []) = words.as_chunks::<2>() else {
            return Err("ERR expected the names of settings, and a value after each".into());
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
    pub(super) fn check_stated(&self, stated: &BTreeMap<String, String>) -> Result<(), String> {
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
    pub(crate) fn crossings_here(&self, hub: &ClientHub) -> Value {
        let crossings = hub.crossings(self.platform.now()).into_iter();
        crossings.map(|one| json!([one.command, one.count, one.example])).collect()
    }

    /// The same for all nodes, the most frequent first, and the members that have not answered.
    pub(super) async fn crossings(&self, hub: &ClientHub) -> Value {
        let mut answers = self.ask_peers(&PeerQuery::Crossings, REPORT_TIMEOUT).await;
        answers.insert(self.config.node.me, self.crossings_here(hub));
        let mut sums: BTreeMap<&str, (u64, &Value)> = BTreeMap::new();
        for row in answers.values().filter_map(Value::as_array).flatten() {
            let sum = sums.entry(row[0].as_str().unwrap_or_default()).or_insert((0, &row[2]));
            sum.0 = sum.0.saturating_add(row[1].as_u64().unwrap_or(0));
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.sort_by_key(|(_, (count, _))| std::cmp::Reverse(*count));
        let commands = sums.into_iter().map(|(command, (count, example))| {
            json!({ "command": command, "count": count, "example": example })
        });
        let members = self.active_members().into_iter().map(|member| member.id);
        let unheard: Vec<u32> =
            members.filter(|id| !answers.contains_key(id)).map(|id| id.0).collect();
        json!({ "commands": commands.collect::<Vec<_>>(), "nodes_unheard": unheard })
    }
}

/// Every setting by its name, as text.
pub(super) fn describe(settings: &ClusterSettings) -> Value {
    let values = Setting::ALL.map(|one| (one.name().to_owned(), settings.get(one).into()));
    Map::from_iter(values).into()
}
