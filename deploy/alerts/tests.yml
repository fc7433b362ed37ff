# Each rule fires when it should, and not before.
rule_files: [starling.rules.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - series: 'up{job="starling", instance="a"}'
        values: "1 1 1 1 0x20"
      - series: 'starling_link_up{instance="a", peer="2"}'
        values: "1x8 0x20"
      - series: 'starling_replication_lag_seconds{instance="a", peer="2"}'
        values: "0 5x4 6x20"
      - series: 'starling_replication_lag_seconds{instance="a", peer="3"}'
        values: "5x40"
      - series: 'starling_calls_waiting{instance="a"}'
        values: "10000x8 10001x20"
      - series: 'starling_disk_low{instance="a"}'
        values: "0x8 1x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: StarlingDiskLow
        exp_alerts: []
      - eval_time: 4m
        alertname: StarlingDiskLow
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: "a refuses writes: its disk is nearly full"
              action: "Free or add space. Reads, removals and repair continue."
      - eval_time: 45s
        alertname: StarlingNodeDown
        exp_alerts: []
      - eval_time: 2m
        alertname: StarlingNodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: starling, instance: a }
            exp_annotations:
              summary: "a does not answer"
              action: "Check that its process is running. It catches up automatically."
      - eval_time: 2m
        alertname: StarlingLinkDown
        exp_alerts: []
      - eval_time: 5m
        alertname: StarlingLinkDown
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, peer: "2" }
            exp_annotations:
              summary: "a has no link to node 2"
              action: "Check the network between them; see the dashboard for other broken links."
      - eval_time: 1m
        alertname: StarlingReplicationLag
        exp_alerts: []
      - eval_time: 3m
        alertname: StarlingReplicationLag
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, peer: "2" }
            exp_annotations:
              summary: "node 2 lacks writes of a for 6 s"
              action: "Check the peer and the network; writes continue, and reach it when it is back."
      - eval_time: 2m
        alertname: StarlingCallsPileUp
        exp_alerts: []
      - eval_time: 4m
        alertname: StarlingCallsPileUp
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "10001 calls wait for other owners at a"
              action: "Owners answer slowly: check the lag, their disks and the network."
  - interval: 1m
    input_series:
      - series: 'starling_disk_lasts_seconds{instance="a"}'
        values: "90000x20 7200x40"
      - series: 'starling_shards_unavailable{instance="a", level="local_quorum"}'
        values: "0x20 12x40"
      - series: 'starling_shards_under_replicated{instance="a"}'
        values: "0x20 30x40"
    alert_rule_test:
      - eval_time: 20m
        alertname: StarlingDiskSoonFull
        exp_alerts: []
      - eval_time: 35m
        alertname: StarlingDiskSoonFull
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "the disk of a will be nearly full in 2h 0m 0s"
              action: "Free or add space. Writes are refused when it is nearly full."
      - eval_time: 20m
        alertname: StarlingShardsUnavailable
        exp_alerts: []
      - eval_time: 23m
        alertname: StarlingShardsUnavailable
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, level: local_quorum }
            exp_annotations:
              summary: "12 shards cannot be read or written at LOCAL_QUORUM, seen from a"
              action: "Too few of their owners can be reached: bring nodes back."
      - eval_time: 35m
        alertname: StarlingCopiesMissing
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "30 shards have fewer copies than they should, seen from a"
              action: "Restart the nodes that are down, or replace those that are lost."
  - interval: 1m
    input_series:
      - series: 'starling_minted_total{instance="busy"}'
        values: "0+6000x30"
      - series: 'starling_conflicts_total{instance="busy"}'
        values: "0+120x30"
      - series: 'starling_minted_total{instance="calm"}'
        values: "0+6000x30"
      - series: 'starling_conflicts_total{instance="calm"}'
        values: "0+30x30"
      - series: 'starling_minted_total{instance="idle"}'
        values: "0x30"
      - series: 'starling_conflicts_total{instance="idle"}'
        values: "0x30"
      - series: 'starling_reads_compared_total{instance="busy"}'
        values: "0+100x30"
      - series: 'starling_stale_reads_total{instance="busy"}'
        values: "0+11x30"
      - series: 'starling_reads_compared_total{instance="calm"}'
        values: "0+100x30"
      - series: 'starling_stale_reads_total{instance="calm"}'
        values: "0+9x30"
      - series: 'starling_home_unavailable{instance="busy", keyspace="db1"}'
        values: "0x9 1x30"
      - series: 'starling_home_unavailable{instance="calm", keyspace="db1"}'
        values: "0x19 1 0x9"
      - series: 'starling_taken_twice_total{instance="busy", keyspace="db0"}'
        values: "_x9 3x30"
      - series: 'starling_taken_twice_total{instance="calm", keyspace="db1"}'
        values: "0x30"
      - series: 'starling_restored_versions_total{instance="busy"}'
        values: "0x9 4x30"
      - series: 'starling_verifications_total{instance="busy", result="unrepaired"}'
        values: "0x9 1x30"
      - series: 'starling_verifications_total{instance="busy", result="equal"}'
        values: "0+3x30"
      - series: 'starling_damaged_shards{instance="busy"}'
        values: "0x9 3x30"
      - series: 'starling_link_dropped_messages_total{instance="busy", peer="2"}'
        values: "0x5 0+7x25"
      - series: 'starling_clock_ahead_seconds{instance="busy"}'
        values: "0.1x9 -60x30"
      - series: 'starling_time_certain{instance="busy"}'
        values: "1 0x30"
    alert_rule_test:
      - eval_time: 20m
        alertname: StarlingConflicts
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy }
            exp_annotations:
              summary: "more than 1 % of the writes at busy conflicted"
              action: "Several writers share keys: use counters, sets or maps, or resolve siblings."
      - eval_time: 20m
        alertname: StarlingStaleReads
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy }
            exp_annotations:
              summary: "more than 10 % of the compared reads at busy were stale"
              action: "Read at a higher level where it matters, and check the replication lag."
      - eval_time: 20m
        alertname: StarlingHomeUnavailable
        exp_alerts:
          - exp_labels: { severity: critical, instance: busy, keyspace: db1 }
            exp_annotations:
              summary: "busy cannot use the home of db1"
              action: "Its calls are refused, or merge. `starling status` says which, and why."
      - eval_time: 20m
        alertname: StarlingHomeNeeded
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy, keyspace: db0 }
            exp_annotations:
              summary: "two datacenters have taken the same element in db0"
              action: "Queues, ids and locks need one order: give the keyspace a home."
      - eval_time: 2m
        alertname: StarlingRowsLost
        exp_alerts: []
      - eval_time: 20m
        alertname: StarlingRowsLost
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy }
            exp_annotations:
              summary: "busy had lost rows, now restored from other owners"
              action: "Check its disk and its log for the cause."
      - eval_time: 5m
        alertname: StarlingClockWrong
        exp_alerts: []
      - eval_time: 20m
        alertname: StarlingClockWrong
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy }
            exp_annotations:
              summary: "the clock of busy is 60 s away from most members'"
              action: "Correct it, and check its time service. The node uses cluster time."
      - eval_time: 10m
        alertname: StarlingTimeUncertain
        exp_alerts: []
      - eval_time: 20m
        alertname: StarlingTimeUncertain
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy }
            exp_annotations:
              summary: "busy is not removing expired data: cluster time is unconfirmed"
              action: "Check the clocks of all members, and whether a majority can be reached."
      - eval_time: 2m
        alertname: StarlingShardsDamaged
        exp_alerts: []
      - eval_time: 20m
        alertname: StarlingShardsDamaged
        exp_alerts:
          - exp_labels: { severity: critical, instance: busy }
            exp_annotations:
              summary: "3 shards of busy are damaged and quarantined"
              action: "Check its disk. The other owners serve; replace the node if it does not recover."
      - eval_time: 20m
        alertname: StarlingUnrepaired
        exp_alerts:
          - exp_labels: { severity: critical, instance: busy, result: unrepaired }
            exp_annotations:
              summary: "busy differs from another owner, and repair did not help"
              action: "Keep the logs of both nodes and report it: this must not happen."
      - eval_time: 5m
        alertname: StarlingMessagesDropped
        exp_alerts: []
      - eval_time: 20m
        alertname: StarlingMessagesDropped
        exp_alerts:
          - exp_labels: { severity: warning, instance: busy, peer: "2" }
            exp_annotations:
              summary: "busy drops messages to node 2"
              action: "The peer or the network is too slow for the load. Exchange repairs it."
  - interval: 1m
    input_series:
      - { series: 'starling_backup_age_seconds{job="a", instance="cut"}', values: "900+60x20" }
      - { series: 'starling_backup_age_seconds{job="a", instance="read"}', values: "0x5 60+60x15" }
    alert_rule_test:
      - eval_time: 9m
        alertname: StarlingBackupLate
        exp_alerts: []
      - eval_time: 15m
        alertname: StarlingBackupLate
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations:
              summary: "the newest moment that can be restored is 10m 0s old"
              action: "Read the archiver's log, and `starling backup list`. `starling backup stop` ends this for good."
