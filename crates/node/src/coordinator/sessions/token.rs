//! Session tokens: what a session has seen, in bytes that any node of the cluster accepts.
//!
//! ```text
//! format 1 B | forgotten 1 B | count varint | count x (shard varint | clock) | hash 8 B
//! ```
//!
//! The hash is keyed with the cluster's secret, because a token that named future operations would
//! make its session wait for them. Decoding never panics.

use std::cmp::Reverse;

use api::{Holders, SessionId, Token, TokenError};
use causality::{Clock, ContextKey};
use codec::{Coded, DecodeError, Reader, coded_struct};
use sorted::{CompactSort as _, VecMap, VecSet};

use super::Sessions;
use crate::cluster::levels::Owner;
use crate::context::Context;

const FORMAT: u8 = 1;
const MAC_SIZE: usize = 8;
const LABEL: &str = "session token";

/// The most shards in a token; the rest are marked as forgotten.
const SHARDS_MAX: usize = 64;

/// A decoded token.
#[derive(Debug, PartialEq, Eq)]
struct Contents {
    shards: Vec<(u16, Clock)>,
    has_forgotten: bool,
}
coded_struct!(Contents { has_forgotten, shards = read_shards });

impl Contents {
    fn seal(&self, key: &ContextKey, cluster: u64) -> Vec<u8> {
        let mut out = vec![FORMAT];
        self.put(&mut out);
        let mac = mac(key, cluster, &out);
        out.extend_from_slice(&mac.to_le_bytes());
        out
    }

    fn open(bytes: &[u8], key: &ContextKey, cluster: u64) -> Result<Self, TokenError> {
        let Some((body, given_mac)) = bytes.split_last_chunk::<MAC_SIZE>() else {
            return Err(TokenError::Malformed);
        };
        let token = Self::decode(body).map_err(|_| TokenError::Malformed)?;
        if mac(key, cluster, body) == u64::from_le_bytes(*given_mac) {
            Ok(token)
        } else {
            Err(TokenError::Foreign)
        }
    }

    fn accept(cx: &Context, token: &Token) -> Result<Self, TokenError> {
        let open = |secret| Self::open(&token.0, secret, cx.config.cluster);
        let mut opened = cx.config.accepted_secrets().map(open);
        let token = opened.find(|it| !matches!(it, Err(TokenError::Foreign)));
        token.unwrap_or(Err(TokenError::Foreign))
    }

    fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let body = body.strip_prefix(&[FORMAT]).ok_or(DecodeError::Unknown("token format"))?;
        Self::from_bytes(body)
    }
}

impl Sessions {
    /// Returns a token whose clocks take at most `size_max` bytes. Local shards that the session
    /// has used are included first, then the most recently used others.
    pub(crate) fn session_token_within(
        &self,
        cx: &Context,
        session: SessionId,
        size_max: usize,
    ) -> Token {
        let mut token = Contents { shards: Vec::new(), has_forgotten: false };
        if let Some(session) = self.open.get(&session) {
            let here = |shard: u16| {
                Some((shard, (u64::MAX, cx.finished_clock(shard, cx.replicas.get(shard)?))))
            };
            let mut shards: VecMap<_, _> = session.touched.iter().filter_map(here).collect();
            for (shard, seen) in &session.seen {
                shards.entry(*shard).or_insert((seen.last_use, Clock::new())).1.union(&seen.clock);
            }
            let mut shards: Vec<_> = shards.into_iter().collect();
            shards.compact_sort_by_key(|(_, (last_use, _))| Reverse(*last_use));
            let (count, mut bytes) = (shards.len(), Vec::new());
            let fits = |(_, clock): &(u16, Clock)| {
                clock.put(&mut bytes);
                bytes.len() <= size_max
            };
            let clocks = shards.into_iter().map(|(shard, (_, clock))| (shard, clock));
            token.shards.extend(clocks.take(SHARDS_MAX).take_while(fits));
            token.shards.sort_by_key(|(shard, _)| *shard);
            token.has_forgotten = session.has_forgotten || token.shards.len() < count;
        }
        Token(token.seal(&cx.config.secret, cx.config.cluster))
    }

    /// Merges a token into a session's requirements.
    pub(crate) fn adopt_token(
        &mut self,
        cx: &Context,
        session: SessionId,
        token: &Token,
    ) -> Result<(), TokenError> {
        let token = Contents::accept(cx, token)?;
        let session = self.open.entry(session).or_default();
        session.has_forgotten |= token.has_forgotten;
        for (shard, clock) in &token.shards {
            session.saw(*shard, clock);
        }
        Ok(())
    }
}

/// See [`crate::Node::datacenters_with`].
pub(crate) fn datacenters_with(cx: &Context, token: &Token) -> Result<Holders, TokenError> {
    let token = Contents::accept(cx, token)?;
    if token.has_forgotten {
        return Err(TokenError::Incomplete);
    }
    Ok(token.shards.iter().map(|(shard, clock)| holders(cx, *shard, clock)).collect())
}

fn holders(cx: &Context, shard: u16, clock: &Clock) -> Option<VecSet<String>> {
    let replica = cx.replicas.get(shard).filter(|_| cx.is_complete(shard))?;
    let has_all = |owner: &&Owner| {
        let is_me = owner.node == cx.config.me;
        let theirs = if is_me { Some(replica.clock()) } else { replica.reported_by(owner.node) };
        clock.iter().all(|(actor, wanted)| match replica.sealed().get(actor) {
            // Every owner has what a retired actor was sealed with. The rest died with its node.
            Some(sealed) => sealed.covers(wanted),
            None => {
                wanted.highest() <= replica.confirmed_through(actor)
                    || theirs.and_then(|it| it.get(actor)).is_some_and(|it| it.covers(wanted))
            }
        })
    };
    let owners = cx.topology.owners(shard);
    let has_majority = |one: &&Owner| {
        let there = owners.iter().filter(|owner| owner.datacenter == one.datacenter);
        2 * there.clone().filter(has_all).count() > there.count()
    };
    let view = &cx.membership.roster.view;
    let members = owners.iter().filter(has_majority).filter_map(|owner| view.get(owner.node));
    Some(members.map(|member| member.datacenter.clone()).collect())
}

fn read_shards(reader: &mut Reader<'_>) -> Result<Vec<(u16, Clock)>, DecodeError> {
    let count = reader.count("shards", SHARDS_MAX)?;
    let shards: Vec<(u16, Clock)> =
        (0..count).map(|_| Coded::read(reader)).collect::<Result<_, _>>()?;
    let is_ascending = shards.is_sorted_by(|one, next| one.0 < next.0);
    if is_ascending { Ok(shards) } else { Err(DecodeError::Inconsistent("order of shards")) }
}

fn mac(key: &ContextKey, cluster: u64, body: &[u8]) -> u64 {
    let mut bound = Vec::with_capacity(body.len() + 8);
    bound.extend_from_slice(&cluster.to_le_bytes());
    bound.extend_from_slice(body);
    key.mac(LABEL, &bound)
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Dot};

    use super::*;

    fn token() -> Contents {
        let mut clock = Clock::new();
        for counter in [1, 2, 3, 9] {
            clock.insert(Dot::new(Actor::from_bits(5), counter));
        }
        Contents { shards: vec![(3, clock.clone()), (700, clock)], has_forgotten: true }
    }

    #[test]
    fn a_token_round_trips_and_any_tampering_is_rejected() {
        let key = ContextKey::new([7; 16]);
        let bytes = token().seal(&key, 1);
        assert_eq!(Contents::open(&bytes, &key, 1), Ok(token()));
        assert_eq!(Contents::open(&bytes, &key, 2), Err(TokenError::Foreign), "another cluster");
        let other = ContextKey::new([8; 16]);
        assert_eq!(Contents::open(&bytes, &other, 1), Err(TokenError::Foreign), "another secret");
        for at in 0..bytes.len() {
            assert!(Contents::open(&bytes[..at], &key, 1).is_err(), "truncated at {at}");
            for bit in 0..8 {
                let mut changed = bytes.clone();
                changed[at] ^= 1 << bit;
                assert!(Contents::open(&changed, &key, 1).is_err(), "bit {bit} of byte {at}");
            }
        }
    }
}
