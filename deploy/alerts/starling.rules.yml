# Alert rules for Prometheus. `promtool check rules` and `promtool test rules tests.yml` try them.
groups:
  - name: starling
    rules:
      - alert: StarlingNodeDown
        expr: up{job="starling"} == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Check that its process is running. It catches up automatically."
      - alert: StarlingLinkDown
        expr: starling_link_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no link to node {{ $labels.peer }}"
          action: "Check the network between them; see the dashboard for other broken links."
      - alert: StarlingReplicationLag
        expr: starling_replication_lag_seconds > 5
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "node {{ $labels.peer }} lacks writes of {{ $labels.instance }} for {{ $value }} s"
          action: "Check the peer and the network; writes continue, and reach it when it is back."
      - alert: StarlingConflicts
        expr: >-
          rate(starling_conflicts_total[5m])
          > 0.01 * (rate(starling_minted_total[5m]) > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "more than 1 % of the writes at {{ $labels.instance }} conflicted"
          action: "Several writers share keys: use counters, sets or maps, or resolve siblings."
      - alert: StarlingStaleReads
        expr: >-
          rate(starling_stale_reads_total[5m])
          > 0.1 * (rate(starling_reads_compared_total[5m]) > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "more than 10 % of the compared reads at {{ $labels.instance }} were stale"
          action: "Read at a higher level where it matters, and check the replication lag."
      - alert: StarlingHomeUnavailable
        expr: starling_home_unavailable == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot use the home of {{ $labels.keyspace }}"
          action: "Its calls are refused, or merge. `starling status` says which, and why."
      - alert: StarlingHomeNeeded
        expr: starling_taken_twice_total > 0
        labels: { severity: warning }
        annotations:
          summary: "two datacenters have taken the same element in {{ $labels.keyspace }}"
          action: "Queues, ids and locks need one order: give the keyspace a home."
      - alert: StarlingMessagesDropped
        expr: rate(starling_link_dropped_messages_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops messages to node {{ $labels.peer }}"
          action: "The peer or the network is too slow for the load. Exchange repairs it."
      - alert: StarlingRowsLost
        expr: increase(starling_restored_versions_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} had lost rows, now restored from other owners"
          action: "Check its disk and its log for the cause."
      - alert: StarlingShardsDamaged
        expr: starling_damaged_shards > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards of {{ $labels.instance }} are damaged and quarantined"
          action: "Check its disk. The other owners serve; replace the node if it does not recover."
      - alert: StarlingUnrepaired
        expr: increase(starling_verifications_total{result="unrepaired"}[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} differs from another owner, and repair did not help"
          action: "Keep the logs of both nodes and report it: this must not happen."
      - alert: StarlingDiskLow
        expr: starling_disk_low == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes: its disk is nearly full"
          action: "Free or add space. Reads, removals and repair continue."
      - alert: StarlingDiskSoonFull
        expr: starling_disk_lasts_seconds < 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} will be nearly full in {{ $value | humanizeDuration }}"
          action: "Free or add space. Writes are refused when it is nearly full."
      - alert: StarlingShardsUnavailable
        expr: starling_shards_unavailable{level="local_quorum"} > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards cannot be read or written at LOCAL_QUORUM, seen from {{ $labels.instance }}"
          action: "Too few of their owners can be reached: bring nodes back."
      - alert: StarlingCopiesMissing
        expr: starling_shards_under_replicated > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} shards have fewer copies than they should, seen from {{ $labels.instance }}"
          action: "Restart the nodes that are down, or replace those that are lost."
      - alert: StarlingClockWrong
        expr: abs(starling_clock_ahead_seconds) > 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.instance }} is {{ $value }} s away from most members'"
          action: "Correct it, and check its time service. The node uses cluster time."
      - alert: StarlingTimeUncertain
        expr: starling_time_certain == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not removing expired data: cluster time is unconfirmed"
          action: "Check the clocks of all members, and whether a majority can be reached."
      - alert: StarlingCallsPileUp
        expr: starling_calls_waiting > 10000
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} calls wait for other owners at {{ $labels.instance }}"
          action: "Owners answer slowly: check the lag, their disks and the network."
      - alert: StarlingBackupLate
        # A node that the archiver does not reach has an old figure.
        expr: min without (instance) (starling_backup_age_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the newest moment that can be restored is {{ $value | humanizeDuration }} old"
          action: "Read the archiver's log, and `starling backup list`. `starling backup stop` ends this for good."
