//! The times of the failover protocol, in milliseconds. All follow from the heartbeat, the lease
//! and the distance between datacenters.
//!
//! Which writes take effect rests on none of them: see [`crate::proposals`]. That a primary's reads
//! are not stale rests on the inequalities at the end.

/// How often a primary claims its shards.
pub(crate) const CLAIM_MS: u64 = 200;

/// For how long a primary runs calls after a claim that a majority has confirmed.
pub(crate) const LEASE_MS: u64 = 3 * CLAIM_MS;

/// The longest round trip between two datacenters that does not count as a fault.
const DISTANCE_MS: u64 = 600;

/// What is allowed for clocks that run at different speeds during a lease, and for late timers.
const SLACK_MS: u64 = 50;

/// After how long without a claim an owner may vote for another node.
pub(crate) const SILENCE_MS: u64 = LEASE_MS + 2 * CLAIM_MS;

/// The same for a primary whose port refuses connections. A firewall can do that to one that lives,
/// so its lease must run out all the same.
pub(crate) const GONE_MS: u64 = LEASE_MS + SLACK_MS;

/// After how long without a confirmed claim a primary steps down.
pub(crate) const TENURE_MS: u64 = SILENCE_MS;

/// How long a restarted node neither votes nor confirms, unless all owners report their terms.
pub(crate) const FORGOTTEN_MS: u64 = TENURE_MS + CLAIM_MS;

/// After how long without a claim calls wait for the next one, or for another primary.
pub(crate) const DOUBT_MS: u64 = 2 * CLAIM_MS + SLACK_MS;

/// After how long without a claim no answer is expected from a primary, replaced or not.
pub(crate) const UNANSWERED_MS: u64 = SILENCE_MS + CLAIM_MS;

/// A primary that commits nothing of its tail for so long steps down, unless a node is busy.
pub(crate) const STUCK_MS: u64 = 2 * TENURE_MS;

/// For how long a call waits for a primary; then it runs as if there were none, if it may.
pub(crate) const FAILOVER_MS: u64 = UNANSWERED_MS + CLAIM_MS + 2 * SLACK_MS;

/// A peer that has sent nothing for this long is silent: a little less than a primary is allowed.
pub(crate) const SILENT_MS: u64 = SILENCE_MS - 2 * SLACK_MS;

/// For how long after the former primary was last heard the receipt of a write is looked for.
pub(crate) const SEARCH_MS: u64 = UNANSWERED_MS + CLAIM_MS;

/// How much longer that is in another datacenter, whose next primary must be found by a probe.
pub(crate) const AFAR_MS: u64 = 2 * CLAIM_MS + DISTANCE_MS;

/// How long a verdict on a receipt is awaited: a little longer than a primary takes to be replaced.
pub(crate) const VERDICT_MS: u64 = UNANSWERED_MS + SLACK_MS;

/// How long receipts are kept.
pub(crate) const RECEIPT_LIFETIME_MS: u64 = 5 * SILENCE_MS;

/// For how long a peer is watched after a call was forwarded to it: until the call's fate is known.
pub(crate) const WATCH_MS: u64 = RECEIPT_LIFETIME_MS;

/// For how long after a home's answer calls are sent there. Those that go into a cut have an
/// unknown end.
pub(crate) const FRESH_MS: u64 = CLAIM_MS + DISTANCE_MS + 2 * SLACK_MS;

/// After how long the next datacenter leads a linearizable keyspace. Too soon costs only time.
pub(crate) const SUCCEEDED_MS: u64 = UNANSWERED_MS + 2 * SLACK_MS;

/// After how long without an answer a home is away.
pub(crate) const AWAY_MS: u64 = 2 * FAILOVER_MS;

// Nobody votes against a primary while a lease may rest on its confirmation.
const _: () = assert!(LEASE_MS + SLACK_MS <= GONE_MS && GONE_MS < SILENCE_MS);
// A primary that a restarted voter has helped to replace has stepped down before that one counts.
const _: () = assert!(LEASE_MS < TENURE_MS && TENURE_MS < FORGOTTEN_MS);
// One lost claim costs neither the lease nor the trust of those that forward.
const _: () = assert!(2 * CLAIM_MS < DOUBT_MS && DOUBT_MS < LEASE_MS);
// A failover is taken neither for the lack of a majority nor for the absence of a home.
const _: () = assert!(SILENCE_MS < FAILOVER_MS && FAILOVER_MS + FRESH_MS < AWAY_MS);
// A receipt outlasts the questions about it.
const _: () = assert!(SEARCH_MS + AFAR_MS + VERDICT_MS < RECEIPT_LIFETIME_MS);
