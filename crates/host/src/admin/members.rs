//! The membership subcommands of `STARLING NODE`.
//!
//! ```text
//! LIST                                  the members, and this node's transfer progress
//! INIT                                  founds a new cluster, once all founders have met
//! PLAN LEAVE | REMOVE | SET | ADMIT ... a dry run
//! LEAVE id     REMOVE id [FORCE]        begins
//! SET name value [name value ...]       begins to change the cluster's settings
//! ADMIT json proof                      a node asks to join; it knows the cluster's secret
//! ```
//!
//! Answers are JSON. Nothing is decided here: the node checks, forecasts and refuses.

use core::net::IpAddr;

use api::{hexadecimal, keyspace_name};
use causality::{ContextKey, Incarnation, NodeId};
use codec::Coded;
use http::documents::members::{
    DatacenterPlan, ListedMember, LostHome, MemberList, Membership, NodePlan, Plan, Transfers,
};
use node::{Admission, ChangeError, Event, Forecast, Loss, MemberChange, MemberStatus, Wait};
use placement::PrimaryMode;
use redis::ClientHub;
use serde::Deserialize;
use serde_json::{Value, json};
use sorted::{CompactSort as _, VecMap};
use tracing::warn;
use wire::{ProtocolRange, ProtocolVersion};

use super::peer_queries::REPORT_TIMEOUT;
use super::query::PeerQuery;
use super::settings;
use crate::shared::Shared;

/// The assumed transfer rate for estimates.
const BYTES_PER_SECOND: u64 = 20_000_000;

/// The minimum duration of a change, which must reach every member twice.
const SECONDS_MIN: u64 = 5;

/// The error code of a temporary refusal.
pub const TRY_AGAIN: &str = "TRYAGAIN";

/// A join request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    /// The oldest and the newest protocol version that it speaks.
    protocol: Option<[u8; 2]>,
    /// The cluster to join.
    #[serde(default)]
    cluster: Option<String>,
    id: u32,
    incarnation: u32,
    datacenter: String,
    rack: String,
    weight: u32,
    redis: String,
    peers: String,
    replaces: Option<u32>,
    /// The cluster's settings that its configuration states.
    #[serde(default)]
    settings: VecMap<String, String>,
}

impl Request {
    /// Refuses a node that would become a member to which no link can be made.
    fn check_protocol(&self) -> Result<(), String> {
        let stated = match self.protocol {
            Some([oldest, newest]) => {
                ProtocolRange::stated(ProtocolVersion(oldest), ProtocolVersion(newest))
            }
            None => Some(ProtocolRange::FIRST),
        };
        let stated = stated.ok_or("ERR its `protocol` is not a range of versions")?;
        // The joining node prints the refusal, so that is "this node" in it.
        stated.agree(ProtocolRange::SUPPORTED).map(drop).map_err(|error| format!("ERR {error}"))
    }
}

/// The cluster's name as it appears in a join request.
#[must_use]
pub fn cluster_name(cluster: u64) -> String {
    format!("{cluster:016x}")
}

/// Proves that the sender of a request knows the cluster's secret.
#[must_use]
pub fn proof(key: &ContextKey, request: &str) -> String {
    format!("{:016x}", key.mac("admit", request.as_bytes()))
}

impl Shared {
    /// Runs a subcommand of `STARLING NODE`. An error starts with its code.
    pub(crate) async fn members(
        &self,
        from: IpAddr,
        args: &[String],
        hub: &ClientHub,
    ) -> Result<Value, String> {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let (verb, rest) =
            args.split_first().ok_or("ERR expected LIST, INIT, PLAN, LEAVE, REMOVE or SET")?;
        if verb.eq_ignore_ascii_case("list") && rest.is_empty() {
            return Ok(json!(self.list()));
        }
        if verb.eq_ignore_ascii_case("init") && rest.is_empty() {
            return Ok(self.init().await);
        }
        let is_plan = verb.eq_ignore_ascii_case("plan");
        let change = self.change(from, if is_plan { rest } else { &args }).await?;
        let before = self.node.borrow().settings().now;
        let after = if let MemberChange::Set(after) = change { after } else { before };
        let warnings = self.warn_of_queues(&change).await;
        let mut answer = if is_plan { self.plan(&change) } else { self.begin(&change) }?;
        // A new node keeps the roster itself, and the checkpoint may need it for a commit.
        if !is_plan && !matches!(change, MemberChange::Admit(_)) {
            self.wait_until_saved().await.map_err(|why| format!("ERR {why}"))?;
        }
        if !is_plan {
            for text in &warnings {
                warn!(event = "membership_warning", "{text}");
            }
        }
        answer.warnings = warnings;
        answer.settings_before = settings::describe(&before);
        answer.settings_after = settings::describe(&after);
        if (before.primaries, after.primaries) == (PrimaryMode::One, PrimaryMode::Spread) {
            answer.refused = Some(self.crossings(hub).await);
        }
        Ok(json!(answer))
    }

    /// If a change adds a datacenter, a warning for each keyspace that will need a home.
    async fn warn_of_queues(&self, change: &MemberChange) -> Vec<String> {
        let MemberChange::Admit(Admission { datacenter, .. }) = change else { return Vec::new() };
        if self.active_members().iter().any(|member| member.datacenter == *datacenter) {
            return Vec::new();
        }
        let mut names = self.node.borrow().queues_without_home();
        for answer in self.ask_peers(&PeerQuery::Queues, REPORT_TIMEOUT).await.values() {
            names.extend(Vec::<String>::deserialize(answer).unwrap_or_default());
        }
        names.compact_sort();
        names.dedup();
        let here = &self.config.own().datacenter;
        let warning = |name| {
            format!(
                "{name} is used as a queue, and has no home: with clients in {datacenter} too, \
                 jobs can run twice or be lost. Before they connect, run `starling keyspace {name} \
                 --home {here}`"
            )
        };
        names.into_iter().map(warning).collect()
    }

    /// Lets the shards of this node that all owners have lost begin empty. Returns whether there
    /// were any.
    pub(crate) fn give_up_lost_shards(&self) -> bool {
        let mut node = self.node.borrow_mut();
        let has_any = node.lost_shards_count() > 0;
        if has_any {
            node.found(self.platform.now());
            self.inbox.push(Event::Woken);
        }
        has_any
    }

    async fn init(&self) -> Value {
        let mut was_waiting = self.node.borrow().awaits_founding();
        // Only the owners of a shard know that it is lost.
        if !self.node.borrow().are_all_whole() {
            let answers = self.ask_peers(&PeerQuery::GiveUpLostShards, REPORT_TIMEOUT).await;
            was_waiting |= answers.values().any(|has_any| *has_any == true);
        }
        let mut node = self.node.borrow_mut();
        node.found(self.platform.now());
        self.inbox.push(Event::Woken);
        let waits_for = match node.progress().waits_for {
            Some(Wait::Founder(NodeId(id))) => Some(format!("node {id}, which does not answer")),
            _ => None,
        };
        let is_founded = !was_waiting;
        let is_complete = node.are_all_whole();
        json!({ "is_founded": is_founded, "is_complete": is_complete, "waits_for": waits_for })
    }

    async fn change(&self, from: IpAddr, args: &[&str]) -> Result<MemberChange, String> {
        let verb = args.first().map(|verb| verb.to_ascii_uppercase()).unwrap_or_default();
        match (verb.as_str(), &args[1.min(args.len())..]) {
            ("LEAVE", [id]) => Ok(MemberChange::Leave(node_id(id)?)),
            ("REMOVE", [id]) => Ok(MemberChange::Remove(node_id(id)?, Loss::Refused)),
            ("REMOVE", [id, force]) if force.eq_ignore_ascii_case("force") => {
                Ok(MemberChange::Remove(node_id(id)?, Loss::Accepted))
            }
            ("SET", words) => self.settings_with(words).map(MemberChange::Set),
            ("ADMIT", [request, proof]) => self.admission(from, request, proof).await,
            _ => Err("ERR unknown subcommand: expected LIST, INIT, PLAN, LEAVE id, \
                 REMOVE id [FORCE], SET name value or ADMIT"
                .into()),
        }
    }

    async fn admission(
        &self,
        from: IpAddr,
        text: &str,
        given: &str,
    ) -> Result<MemberChange, String> {
        if !self.peers.lets_nodes_join() {
            let text = "ERR set `cluster_secret` on every node before another one joins";
            return Err(text.into());
        }
        let is_proven = || self.node.borrow().accepted_secrets().any(|it| proof(it, text) == given);
        if !self.admissions.check(from, is_proven).await {
            return Err("ERR its cluster secret does not match".into());
        }
        let request: Request =
            serde_json::from_str(text).map_err(|error| format!("ERR {error}"))?;
        request.check_protocol()?;
        if request.cluster.is_some_and(|cluster| cluster != cluster_name(self.config.node.cluster))
        {
            return Err("ERR its `cluster_id` does not match".into());
        }
        if NodeId(request.id) > NodeId::MAX {
            return Err(format!("ERR its `node_id` is above {}", NodeId::MAX.0));
        }
        self.check_stated(&request.settings)?;
        Ok(MemberChange::Admit(Admission {
            id: NodeId(request.id),
            incarnation: Incarnation(request.incarnation),
            datacenter: request.datacenter,
            rack: request.rack,
            weight: request.weight,
            redis: request.redis,
            peers: request.peers,
            replaces: request.replaces.map(NodeId),
        }))
    }

    fn plan(&self, change: &MemberChange) -> Result<Plan, String> {
        let forecast = self.node.borrow().forecast(self.platform.now(), change).map_err(refusal)?;
        Ok(self.describe_forecast(&forecast))
    }

    /// Starts a change. The node's next turn persists it and notifies the peers.
    fn begin(&self, change: &MemberChange) -> Result<Plan, String> {
        let begun = self.node.borrow_mut().change_members(self.platform.now(), change);
        let (forecast, roster) = begun.map_err(refusal)?;
        self.inbox.push(Event::Woken);
        let mut answer = self.describe_forecast(&forecast);
        if matches!(change, MemberChange::Admit(_)) {
            answer.roster = Some(hexadecimal::encode(&roster.to_bytes()));
        }
        Ok(answer)
    }

    /// The members, each with the transfers that it reports itself.
    pub(crate) async fn describe_members(&self) -> Membership {
        let mut answers = self.ask_peers(&PeerQuery::Transfers, REPORT_TIMEOUT).await;
        answers.insert(self.config.node.me, json!(self.transfers_here()));
        let mut membership = self.membership();
        for member in &mut membership.members {
            let answer = answers.get(&NodeId(member.node));
            member.progress = answer.and_then(|answer| Transfers::deserialize(answer).ok());
        }
        membership
    }

    pub(crate) fn transfers_here(&self) -> Transfers {
        let progress = self.node.borrow().progress();
        Transfers {
            shards_total: progress.shards_total,
            shards_done: progress.shards_done,
            elements_total: progress.elements_total,
            elements_done: progress.elements_done,
            bytes_done: progress.bytes_done,
            shards_to_drop: self.shards_to_hand_off(),
            eta_ms: progress.eta_ms(),
            summary: progress.is_under_way().then(|| progress.to_string()),
        }
    }

    /// A node that has left may be deleted when this is zero. A revocation that only this node
    /// holds would be deleted with it, so that counts as the shard of the users.
    pub(crate) fn shards_to_hand_off(&self) -> u64 {
        let node = self.node.borrow();
        let holds_users = node.own_state().is_out() && !self.metadata.accounts.held().is_empty();
        let count = node.progress().shards_to_drop;
        if count == 0 && holds_users {
            marks::hit!(departed_node_holds_users);
            return 1;
        }
        count
    }

    fn membership(&self) -> Membership {
        let node = self.node.borrow();
        let owners = node.owners();
        let listed = |member: MemberStatus| ListedMember {
            node: member.id.0,
            state: member.state.to_string(),
            datacenter: member.datacenter,
            rack: member.rack,
            redis: member.redis,
            peers: member.peers,
            liveness: member.liveness.name().into(),
            agrees: member.agrees,
            shards: owners.iter().filter(|owners| owners.contains(&member.id)).count(),
            progress: None,
        };
        Membership {
            node: self.config.node.me.0,
            at_rest: node.is_at_rest(),
            settings: settings::describe(&node.settings().now),
            next_settings: settings::describe(&node.settings().next),
            members: node.members().into_iter().map(listed).collect(),
        }
    }

    fn list(&self) -> MemberList {
        let node = self.node.borrow();
        MemberList {
            membership: self.membership(),
            state: node.own_state().to_string(),
            view: node.view_hash().to_string(),
            epoch: node.view_epoch().0,
            primary_of: node.status().primary_count,
            view_acknowledged: node.is_view_acknowledged(),
            progress: self.transfers_here(),
        }
    }

    fn describe_forecast(&self, forecast: &Forecast) -> Plan {
        let bytes = forecast.elements * self.bytes_per_element();
        let nodes = forecast.tallies.iter().map(|(id, tally)| NodePlan {
            node: id.0,
            shards_before: tally.before,
            shards_after: tally.after,
            fetches: tally.gains,
            drops: tally.losses,
        });
        let gainers = forecast.tallies.values().filter(|tally| tally.gains > 0).count().max(1);
        // A quorum survives the loss of fewer than half of the copies.
        let may_be_down = |copies: usize| copies.saturating_sub(1) / 2;
        let datacenters = forecast.copies_in.iter().map(|(name, copies)| DatacenterPlan {
            datacenter: name.clone(),
            copies_before: copies.before,
            copies_after: copies.after,
            may_be_down_before: may_be_down(copies.before),
            may_be_down_after: may_be_down(copies.after),
            fallback_nodes_after: copies.fallbacks_after,
        });
        let lost_homes = forecast.lost_homes.iter().map(|(keyspace, home)| LostHome {
            keyspace: keyspace_name(*keyspace),
            home: home.clone(),
        });
        Plan {
            nodes: nodes.collect(),
            datacenters: datacenters.collect(),
            copies: forecast.copies,
            elements: forecast.elements,
            bytes,
            seconds: SECONDS_MIN + bytes / gainers as u64 / BYTES_PER_SECOND,
            endangered_shards: forecast.endangered.len(),
            lost_shards: forecast.lost.len(),
            idle_nodes: forecast.idle.iter().map(|id| id.0).collect(),
            absent_nodes: forecast.absent.iter().map(|id| id.0).collect(),
            lost_homes: lost_homes.collect(),
            ..Plan::default()
        }
    }

    /// The average size of a live version in this node's store.
    fn bytes_per_element(&self) -> u64 {
        let elements = self.node.borrow().status().element_count.max(1);
        let usage = self.usage();
        (usage.table_bytes + usage.rows_bytes as u64).div_ceil(elements)
    }
}

/// Formats an error reply, with `TRYAGAIN` if the cause is temporary.
#[expect(clippy::needless_pass_by_value, reason = "as errors are mapped")]
fn refusal(error: ChangeError) -> String {
    match error {
        ChangeError::UnderWay
        | ChangeError::Unsettled
        | ChangeError::Unconfirmed(_)
        | ChangeError::ReplacedNodeUp(_) => format!("{TRY_AGAIN} {error}"),
        _ => format!("ERR {error}"),
    }
}

fn node_id(text: &str) -> Result<NodeId, String> {
    text.parse().map(NodeId).map_err(|_| format!("ERR `{text}` is not a node id"))
}
