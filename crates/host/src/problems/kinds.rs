//! The kinds of problems: how severe each is, what it means for clients, and what to do.
//!
//! Their order is that of the list, and of the sections of `docs/operating/runbook.md`.

use http::documents::operators::Severity::{self, Critical, Warning};

/// A kind of problem.
#[derive(Debug)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) severity: Severity,
    /// For how long it must last to be a problem: some things are normal for a moment.
    pub(super) grace_ms: u64,
    pub(super) effect: &'static str,
    pub(super) action: &'static str,
}

/// Declares the kinds. A row is a constant, a name, a severity, seconds of grace, and two texts.
macro_rules! kinds {
    ($(
        $constant:ident $name:literal $severity:ident $grace:literal
        $effect:literal $action:literal;
    )*) => {
        $(pub(super) const $constant: &Kind = &Kind {
            name: $name,
            severity: $severity,
            grace_ms: $grace * 1_000,
            effect: $effect,
            action: $action,
        };)*
        pub(super) const KINDS: &[&Kind] = &[$($constant),*];
    };
}

kinds! {
    NOT_FOUNDED "not-founded" Critical 2
        "No key of the empty shards can be read or written."
        "Start all initial members. If the cluster is new, run `starling init`. If it has served \
         before, the disks are lost or not mounted: find them, or restore a backup.";
    KEYS_UNAVAILABLE "keys-unavailable" Critical 0
        "Those commands fail. Others, or a lower consistency level, may still work."
        "Start the nodes that are down, or fix the network.";
    NO_PRIMARY "no-primary" Critical 5
        "Commands on their keys wait, and then fail."
        "No replica is winning the election: check their load, disks and logs.";
    SCRIPT_BUSY "script-busy" Critical 0
        "All other commands in that datacenter get BUSY."
        "Stop it with `SCRIPT KILL` or `FUNCTION KILL`, unless it has already written.";
    COMMAND_BUSY "command-busy" Critical 0
        "All other commands in that datacenter get BUSY."
        "Wait for it to finish. `SLOWLOG GET` then shows which client sent it.";
    NODE_STALLED "node-stalled" Critical 2
        "Its clients wait. If it is a primary, so do the commands on its keys at every node."
        "Wait, and then look for the cause with `SLOWLOG GET` on it. If it stays so, restart it.";
    DISK_LOW "disk-low" Critical 0
        "The node accepts no new data, so writes that need it fail. Reads and deletes still work."
        "Free or add space.";
    DISK_HUNG "disk-hung" Critical 0
        "The node acknowledges nothing, and its clients get no replies."
        "Check its disk. Stop the node if the disk does not recover: the others go on without it.";
    DATACENTER_DOWN "datacenter-down" Critical 0
        "Local consistency levels still work here, and writes are kept for that datacenter. In a \
         network partition, both sides accept writes and merge them later."
        "Check whether it is running. If so, fix the network; if not, send its clients here.";
    HOME_AWAY "home-away" Critical 0
        "Commands on the keyspace get TRYAGAIN in that datacenter."
        "Fix the network. If the home is permanently lost, move it with FORCE.";
    HOME_MOVING "home-moving" Critical 2
        "Commands on the keyspace wait, and then fail."
        "Bring those nodes back, or repeat the command with FORCE.";
    WRITES_SUPERSEDED "writes-superseded" Critical 0
        "Those writes were merged, so a lock, an id or a guarded balance may have been used twice."
        "Check those keys against your application's rules. The node's log names them all, in \
         the events `write_superseded`.";
    SHARDS_DAMAGED "shards-damaged" Critical 0
        "Only intact replicas serve those shards."
        "Check the node's disk. It fetches the shards again if another replica is intact. If none \
         is, you must accept the losses on one replica.";
    COPIES_DIFFER "copies-differ" Critical 0
        "Reads may return different results on different replicas."
        "Run `starling repair`. If that does not help, keep the logs and report it as a bug.";
    REQUESTS_REFUSED "requests-refused" Critical 2
        "Clients get NOREPLICAS, TRYAGAIN, OOM or BUSY, or lose their connections."
        "If no other problem explains it, run `INFO errorstats` on that node to see the errors.";
    CLIENTS_REFUSED "clients-refused" Critical 0
        "New connections to the node fail. Existing ones keep working."
        "Look for an application that leaks connections, or raise `clients_count_max`.";
    CERTIFICATE_EXPIRED "certificate-expired" Critical 0
        "Clients and peers refuse new connections to the node."
        "Replace the certificate files. They are reloaded within ten seconds.";
    NODE_DOWN "node-down" Warning 0
        "Its clients must connect to another node. Writes are kept for it."
        "Start it, or fix its network: it catches up automatically. If it is lost, replace it.";
    COPIES_MISSING "copies-missing" Warning 0
        "Commands at level `all` fail, and a further failure may make keys unavailable."
        "Bring back or replace the nodes that are down, before you stop another.";
    SINGLE_COPY "single-copy" Warning 0
        "If its disk fails, all data since the last backup is lost."
        "Add nodes. If one copy is enough, set the cluster's `replication` to 1.";
    LINK_DOWN "link-down" Warning 0
        "Writes reach them through other nodes, a little later."
        "Check the network and the firewall between them.";
    HOME_MERGING "home-merging" Warning 0
        "Both sides run the keyspace's commands, so ids and jobs may be duplicated."
        "Fix the network. If the home is permanently lost, move it with FORCE.";
    HOME_NEEDED "home-needed" Warning 0
        "Jobs run twice or are lost, and ids or locks may be handed out twice."
        "Queues, ids and locks need a single order: give the keyspace a home.";
    NODE_STARTING "node-starting" Warning 0
        "Requests to this node are held until it is ready."
        "If this persists, check whether the node can reach its peers.";
    CHANGE_STALLED "change-stalled" Warning 0
        "Keys are served, but no other change of members or settings can begin."
        "`starling node list` shows what it waits for. Bring that node back, or remove it.";
    SHARDS_FILLING "shards-filling" Warning 0
        "The other replicas serve those shards in the meantime."
        "Wait, and do not stop another node until this is done.";
    WRITES_LOST "writes-lost" Warning 0
        "Writes that no other node had are gone, and the datacenter's rights in bounded counters \
         are stranded."
        "Compare with a backup, and add the amount that is really left to bounded counters.";
    KEYS_ENDED_EARLY "keys-ended-early" Warning 0
        "Those keys are gone, although a client was told that they would live."
        "Write them again if they matter. The runbook says how to avoid each cause.";
    DELETES_UNDONE "deletes-undone" Warning 0
        "A deleted counter may show its old value again, and a session may outlive its logout."
        "Delete them again. Raise `log_size_max`, so that the logs outlast a partition.";
    ROWS_LOST "rows-lost" Warning 0
        "Reads served by that node alone may have missed those rows."
        "Check its disk and its log for the cause.";
    ORDER_SUSPENDED "order-suspended" Warning 0
        "Reads on that node may show part of a transaction, or an effect before its cause."
        "This clears automatically. If all replicas are affected, bring back or remove those that \
         are down.";
    LINK_TOO_SLOW "link-too-slow" Warning 0
        "That datacenter falls ever further behind, and commands that need it get TRYAGAIN."
        "Write less, or add bandwidth. `replication_lag_max_ms` slows writes down automatically.";
    REPLICATION_LAG "replication-lag" Warning 3
        "Reads on that node may be stale, and those writes have fewer copies."
        "Check the node's load, disk and network.";
    CALLS_PILING "calls-piling" Warning 10
        "Commands are slow, and may time out."
        "Replicas are responding slowly: check their load, their disks and the network.";
    MESSAGES_DROPPED "messages-dropped" Warning 0
        "Writes reach that node later, through anti-entropy repair."
        "If this persists, that node or the network is too slow for the load.";
    DISK_FILLING "disk-filling" Warning 0
        "No effect yet. Writes are refused once the disk is nearly full."
        "Free or add space.";
    BACKUP_DAMAGED "backup-damaged" Warning 0
        "Some restore points may be lost. The archiver takes a new base backup if the latest one \
         is affected."
        "Find what deletes or changes objects, and put them back if you can. \
         `starling backup list` shows what is left.";
    BACKUP_LATE "backup-late" Warning 0
        "Later writes cannot be restored from the backup."
        "Check the archiver's log. If you have retired the archiver, run `starling backup stop`.";
    FEED_LATE "feed-late" Warning 0
        "Readers of the feed get no newer changes, and their copies are out of date."
        "Check the archiver's log, and the free space of its scratch directory.";
    CERTIFICATE_ENDING "certificate-ending" Warning 0
        "Once it expires, clients and peers refuse new connections to the node."
        "Replace the certificate files. They are reloaded within ten seconds.";
    CLOCK_WRONG "clock-wrong" Warning 0
        "No effect: the node uses the majority's time."
        "Correct the clock, and check its time service.";
    CLOCKS_DISAGREE "clocks-disagree" Warning 0
        "Expired data is hidden, but its space is not freed."
        "Correct the clocks, and check their time service.";
    CONFLICTS "conflicts" Warning 300
        "When a string is written concurrently, clients see only one of the writes."
        "Use counters, sets or hashes for shared keys, or give the keyspace a home.";
    STALE_READS "stale-reads" Warning 300
        "Clients often read values that were already overwritten."
        "Read at a higher consistency level where it matters, and check the replication lag.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runbook_has_a_section_for_each_kind_and_no_other() {
        let runbook = include_str!("../../../../docs/operating/runbook.md");
        let sections: Vec<&str> = runbook.split("\n## ").skip(1).collect();
        assert_eq!(sections.len(), KINDS.len());
        for (section, kind) in sections.iter().zip(KINDS) {
            let start = format!("{}\n\n{}", kind.name, kind.severity.name());
            assert!(section.to_lowercase().starts_with(&start), "expected {start:?}: {section}");
        }
        assert!(KINDS.is_sorted_by_key(|kind| kind.severity));
    }
}
