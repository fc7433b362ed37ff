//! Traces a key: which of its versions each owner has.
//!
//! Each owner is queried twice: first for its live versions, then for which of all owners' versions
//! it has applied. A version that is applied but not live was superseded there.

use std::time::Duration;

use api::hexadecimal;
use causality::{Actor, Dot, Incarnation, NodeId};
use cells::types::{map, zset};
use cells::{Family, KeyAddress, Keyspace};
use http::documents::cluster::{AtOwner, LiveVersion, Owner, Trace, TracedVersion, VersionState};
use http::text;
use serde::Deserialize as _;
use serde_json::{Value, json};
use sorted::VecMap;

use super::query::PeerQuery;
use crate::shared::Shared;

/// The timeout of each of the two requests.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The maximum number of dots in one query.
const DOTS_COUNT_MAX: usize = 1024;

impl Shared {
    pub(crate) fn versions_here(&self, keyspace: Keyspace, key: &[u8]) -> Value {
        let address = KeyAddress { keyspace, key };
        let now = self.platform.now();
        let trace = self.node.borrow_mut().trace(now, address);
        let primary = self.node.borrow().primary_of(now, trace.shard);
        json!({
            "shard": trace.shard,
            "owners": trace.owners.iter().map(|owner| owner.0).collect::<Vec<_>>(),
            "versions": trace.versions.map(|all| all.iter().map(version).collect::<Vec<_>>()),
            "is_cut_off": trace.is_cut_off,
            "is_primary": primary == Some(self.config.node.me),
        })
    }

    pub(crate) fn applied_here(&self, shard: u16, dots: &[String]) -> Value {
        let dots = dots.iter().take(DOTS_COUNT_MAX).map(|dot| parse_dot(dot));
        let Some(dots) = dots.collect::<Option<Vec<Dot>>>() else { return Value::Null };
        json!(self.node.borrow().applied(shard, &dots))
    }
}

/// Queries every owner of a key and merges the replies; `None` if no owner replies.
pub(crate) async fn trace(shared: &Shared, keyspace: Keyspace, key: &[u8]) -> Option<Trace> {
    let query = PeerQuery::Trace { keyspace: keyspace.0, key: hexadecimal::encode(key) };
    let mut replies = shared.ask_peers(&query, TIMEOUT).await;
    let own = shared.versions_here(keyspace, key);
    let (shard, owners) = (u16::deserialize(&own["shard"]).ok()?, ids(&own["owners"]));
    replies.insert(shared.config.node.me, own);
    replies.retain(|node, answer| owners.contains(node) && answer["versions"].is_array());
    if replies.is_empty() {
        return None;
    }
    let versions = all_versions(&replies);
    let dots = versions.values().filter_map(|one| one["dot"].as_str());
    let dots = Vec::from_iter(dots.map(String::from));
    let query = PeerQuery::Applied { shard, dots: dots.clone() };
    let mut applied = shared.ask_peers(&query, TIMEOUT).await;
    applied.insert(shared.config.node.me, shared.applied_here(shard, &dots));
    let traced = versions.values().enumerate().filter_map(|(index, version)| {
        let at = owners.iter().map(|owner| AtOwner {
            node: owner.0,
            state: state(replies.get(owner), version, applied.get(owner), index),
        });
        Some(TracedVersion { version: LiveVersion::deserialize(version).ok()?, at: at.collect() })
    });
    let is_cut_off = replies.values().any(|answer| answer["is_cut_off"] == true);
    let members = shared.active_members();
    let owner = |id: &NodeId| {
        let member = members.iter().find(|member| member.id == *id);
        let datacenter = member.map(|member| member.datacenter.clone());
        let answered = replies.contains_key(id);
        let is_primary = replies.get(id).is_some_and(|answer| answer["is_primary"] == true);
        Owner { node: id.0, datacenter, answered, is_primary }
    };
    let (owners, versions) = (owners.iter().map(owner).collect(), traced.collect());
    Some(Trace { key: key.to_vec().into(), shard, owners, versions, is_cut_off })
}

/// The versions that are live at any owner, by cell and dot. Malformed ones are left out.
fn all_versions(replies: &VecMap<NodeId, Value>) -> VecMap<(String, String), Value> {
    let mut all = VecMap::new();
    for version in replies.values().filter_map(|answer| answer["versions"].as_array()).flatten() {
        let dot = version["dot"].as_str().filter(|dot| parse_dot(dot).is_some());
        if let (Some(place), Some(dot)) = (version["place"].as_str(), dot) {
            all.insert((place.to_owned(), dot.to_owned()), version.clone());
        }
    }
    all
}

/// The state of a version at one owner.
fn state(
    answer: Option<&Value>,
    version: &Value,
    applied: Option<&Value>,
    index: usize,
) -> VersionState {
    let Some(answer) = answer else { return VersionState::Silent };
    let is_same = |one: &Value| one["dot"] == version["dot"] && one["place"] == version["place"];
    if answer["versions"].as_array().is_some_and(|all| all.iter().any(is_same)) {
        return VersionState::Live;
    }
    match applied.and_then(|applied| applied[index].as_bool()) {
        Some(true) => VersionState::Gone,
        Some(false) => VersionState::Missing,
        None => VersionState::Silent,
    }
}

fn version(version: &node::TracedVersion) -> LiveVersion {
    LiveVersion {
        place: place(&version.column),
        dot: text::dot(version.dot),
        node: version.dot.actor.node().0,
        time_ms: version.time.millis().0,
        expires_ms: version.expiry.map(|expiry| expiry.0),
        value: version.value.clone().into(),
    }
}

/// A readable name for one of a key's cells.
fn place(column: &[u8]) -> String {
    let (family, subkey) =
        column.split_first().map_or((0, &[][..]), |(first, rest)| (*first, rest));
    let name = match Family::from_byte(family) {
        Some(Family::Register) => "string",
        Some(Family::Patch) => "patch",
        Some(Family::KeyExpiry) => "expiry",
        Some(Family::SetMember | Family::ZsetMember) => "member",
        Some(Family::MapField) => "field",
        Some(Family::ListItem) => "item",
        Some(Family::Text) => "character",
        Some(Family::Sketch) => "sketch",
        Some(Family::Chunk) => "chunk",
        Some(Family::StreamEntry | Family::StreamState | Family::StreamMark) => {
            return cells::types::stream::name_cell(column)
                .unwrap_or_else(|| hexadecimal::encode(column));
        }
        Some(Family::JsonRoot | Family::JsonValue | Family::JsonPack | Family::JsonSum) => {
            return json::name_cell(column);
        }
        Some(Family::Generation) => return "generation".to_owned(),
        Some(Family::Account) => {
            let datacenter = cells::types::bounded::datacenter_of(subkey);
            return format!("account of {}", String::from_utf8_lossy(datacenter));
        }
        Some(Family::Clear) | None => "other",
    };
    let subkey = element(column).unwrap_or(subkey);
    match (subkey.is_empty(), std::str::from_utf8(subkey)) {
        (true, _) => name.to_owned(),
        (false, Ok(text)) if !text.chars().any(char::is_control) => format!("{name} {text}"),
        (false, _) => format!("{name} {}", hexadecimal::encode(subkey)),
    }
}

/// The field of a map, or the member of a sorted set, that a cell belongs to.
fn element(column: &[u8]) -> Option<&[u8]> {
    map::field_of(column).or_else(|| zset::member_of(column))
}

fn ids(value: &Value) -> Vec<NodeId> {
    let numbers = value.as_array().into_iter().flatten().filter_map(Value::as_u64);
    numbers.filter_map(|number| u32::try_from(number).ok()).map(NodeId).collect()
}

/// Reads a dot as [`text::dot`] writes it.
fn parse_dot(text: &str) -> Option<Dot> {
    let (actor, counter) = text.split_once(':')?;
    let (node, incarnation) = actor.split_once('.')?;
    let (incarnation, tag) = incarnation.split_once('.').unwrap_or((incarnation, "0"));
    let actor = Actor::new(NodeId(node.parse().ok()?), Incarnation(incarnation.parse().ok()?))
        .with_tag(causality::Tag(u16::from_str_radix(tag, 16).ok()?));
    let counter = counter.parse().ok().filter(|counter| (1..1 << 48).contains(counter))?;
    Some(Dot::new(actor, counter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peer_encoding_round_trips() {
        let dot = Dot::new(Actor::new(NodeId(3), Incarnation(7)).with_tag(causality::Tag(26)), 12);
        assert_eq!(parse_dot(&text::dot(dot)), Some(dot));
        for wrong in ["", "1:2", "1.2:0", "1.2:x", "a.b:1", "1.2:999999999999999"] {
            assert_eq!(parse_dot(wrong), None, "{wrong}");
        }
        assert_eq!(
            hexadecimal::parse(&hexadecimal::encode(b"\0key\xff")).as_deref(),
            Some(&b"\0key\xff"[..])
        );
        assert_eq!((hexadecimal::parse("abc"), hexadecimal::parse("zz")), (None, None));
    }

    #[test]
    fn columns_have_readable_names() {
        assert_eq!(place(&Family::Register.column(b"")), "string");
        assert_eq!(place(&Family::MapField.column(b"\x04item")), "field item");
        assert_eq!(place(&Family::SetMember.column(b"\x01")), "member 01");
    }

    #[test]
    fn an_unreachable_owner_is_not_reported_as_lacking_a_version() {
        let version = json!({ "place": "string", "dot": "1.1:1" });
        let (has, lacks) = (json!({ "versions": [version.clone()] }), json!({ "versions": [] }));
        let applied = |is: bool| json!([is]);
        assert_eq!(state(None, &version, Some(&applied(true)), 0), VersionState::Silent);
        assert_eq!(state(Some(&has), &version, None, 0), VersionState::Live);
        assert_eq!(state(Some(&lacks), &version, Some(&applied(true)), 0), VersionState::Gone);
        assert_eq!(state(Some(&lacks), &version, Some(&applied(false)), 0), VersionState::Missing);
        assert_eq!(state(Some(&lacks), &version, Some(&Value::Null), 0), VersionState::Silent);
    }

    #[test]
    fn malformed_versions_of_a_peer_are_ignored() {
        let sound = json!({ "place": "string", "dot": "1.1:1" });
        let (no_dot, bad_dot) = (json!({ "place": "a" }), json!({ "place": "a", "dot": "x" }));
        let answer = json!({ "versions": [null, [], "text", 7, no_dot, bad_dot, sound] });
        let versions = all_versions(&[(NodeId(2), answer)].into());
        assert_eq!(versions.into_values().collect::<Vec<_>>(), [sound]);
    }
}
