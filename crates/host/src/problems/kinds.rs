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
        "No key can be read or written."
        "Start all founders. If the cluster is new, run `starling init`. If it has served before, \
         all disks are lost or not mounted: find them, or restore a backup.";
    KEYS_UNAVAILABLE "keys-unavailable" Critical 0
        "Those commands fail. Others, or those at a lower level, may still work."
        "Bring back the nodes that are down, or the network to them.";
    NO_PRIMARY "no-primary" Critical 5
        "Commands on their keys wait, and then fail."
        "Look at the owners' load, disks and logs: none of them wins an election.";
    SCRIPT_BUSY "script-busy" Critical 0
        "All other commands in that datacenter get BUSY."
        "`SCRIPT KILL` or `FUNCTION KILL` ends it, unless it has written.";
    COMMAND_BUSY "command-busy" Critical 0
        "All other commands in that datacenter get BUSY."
        "Wait for it to end. `SLOWLOG GET` then names its client.";
    DISK_LOW "disk-low" Critical 0
        "It takes no new data. Writes fail where they need it; reads and deletes go on."
        "Free or add space.";
    DATACENTER_DOWN "datacenter-down" Critical 0
        "Local levels work here, and writes are kept for it. If it is only cut off, it takes \
         writes too, and both sides merge later."
        "Find out whether it runs. If it does, repair the network; if not, send its clients here.";
    HOME_AWAY "home-away" Critical 0
        "Its commands get TRYAGAIN there."
        "Repair the network. If the home is lost for good, move it with FORCE.";
    HOME_MOVING "home-moving" Critical 2
        "Its commands wait, and then fail."
        "Bring those nodes back, or repeat the command with FORCE.";
    SHARDS_DAMAGED "shards-damaged" Critical 0
        "Only owners that are intact serve them."
        "Check its disk. It fetches them again by itself if another owner is intact. If none is, \
         the losses must be accepted at one.";
    COPIES_DIFFER "copies-differ" Critical 0
        "Reads may depend on which owner answers."
        "Run `starling repair`. If that does not help, keep the logs and report it as a bug.";
    REQUESTS_REFUSED "requests-refused" Critical 2
        "Clients get NOREPLICAS, TRYAGAIN, OOM or BUSY, or lose their connections."
        "If no other problem explains it, `INFO errorstats` at that node names the errors.";
    CLIENTS_REFUSED "clients-refused" Critical 0
        "New connections to it fail. Those that exist go on."
        "Look for an application that leaks connections, or raise `clients_count_max`.";
    CERTIFICATE_EXPIRED "certificate-expired" Critical 0
        "Clients and peers refuse new connections to it."
        "Replace its files. They are read again within ten seconds.";
    NODE_DOWN "node-down" Warning 0
        "Its clients must connect to another node. Writes are kept for it."
        "Start it, or repair its network: it catches up by itself. If it is lost, replace it.";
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
        "Both sides run its commands: ids and jobs may repeat."
        "Repair the network. If the home is lost for good, move it with FORCE.";
    HOME_NEEDED "home-needed" Warning 0
        "Jobs run twice or are lost, and ids or locks may be given twice."
        "Queues, ids and locks need one order: give the keyspace a home.";
    NODE_STARTING "node-starting" Warning 0
        "Its clients wait."
        "Wait. If it lasts, see whether it reaches its peers.";
    CHANGE_STALLED "change-stalled" Warning 0
        "Keys are served, but no other change of members or settings can begin."
        "`starling node list` shows what it waits for. Bring that node back, or remove it.";
    SHARDS_FILLING "shards-filling" Warning 0
        "The other owners serve them until they are complete."
        "Wait, and stop no other node meanwhile.";
    WRITES_LOST "writes-lost" Warning 0
        "Writes that no other node had are gone, and its rights in bounded counters are stranded."
        "Compare with a backup, and add to bounded counters what is truly left.";
    ROWS_LOST "rows-lost" Warning 0
        "Reads at that node alone may have missed them."
        "Check its disk and its log for the cause.";
    ORDER_SUSPENDED "order-suspended" Warning 0
        "Reads there may show half a transaction, or an effect before its cause."
        "It ends by itself. Only if every owner has it, bring back or remove those that are down.";
    REPLICATION_LAG "replication-lag" Warning 3
        "Reads there may be stale, and those writes have fewer copies."
        "Look at its load, its disk and its links.";
    CALLS_PILING "calls-piling" Warning 10
        "Commands are slow, and may time out."
        "Owners answer slowly: look at their load, their disks and the network.";
    MESSAGES_DROPPED "messages-dropped" Warning 0
        "Writes arrive there later, by anti-entropy."
        "If it lasts, that node or the network is too slow for the load.";
    DISK_FILLING "disk-filling" Warning 0
        "None yet. Writes are refused when it is nearly full."
        "Free or add space.";
    BACKUP_DAMAGED "backup-damaged" Warning 0
        "Some moments may not be restorable. The archiver takes a new base if the present needs it."
        "Find what deletes or changes objects, and put them back if you can. \
         `starling backup list` shows what is left.";
    BACKUP_LATE "backup-late" Warning 0
        "Later writes cannot be restored from the backup."
        "Read the archiver's log. If it is not meant to run, `starling backup stop` ends this.";
    CERTIFICATE_ENDING "certificate-ending" Warning 0
        "After that, clients and peers refuse new connections to it."
        "Replace its files. They are read again within ten seconds.";
    CLOCK_WRONG "clock-wrong" Warning 0
        "None: the node uses the time of the majority."
        "Correct it, and check its time service.";
    CLOCKS_DISAGREE "clocks-disagree" Warning 0
        "Expired data is hidden, but its space is not freed."
        "Correct them, and check their time service.";
    CONFLICTS "conflicts" Warning 300
        "Of concurrent writes to a string, clients see only one."
        "Use counters, sets or hashes for shared keys, or give the keyspace a home.";
    STALE_READS "stale-reads" Warning 300
        "Clients often read values that were already overwritten."
        "Read at a higher level where it matters, and look at the replication lag.";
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
