# Prometheus alerting rules for Ashlar. They identify a cluster by the label "cluster", which
# "ashlar monitoring print prometheus" sets. They work with any number of /metrics/cluster targets.
groups:
  - name: ashlar
    rules:
      - alert: AshlarNoLeader
        expr: min by (cluster) (ashlar_health{state="unknown"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The masters have no leader. The cluster serves no requests."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/master-recovery.md"
      - alert: AshlarUnreachable
        expr: max by (cluster) (up{job="ashlar-cluster"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape the cluster's metrics from any node."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md"
      - alert: AshlarDataUnavailable
        expr: max by (cluster, pool) (ashlar_groups{state=~"unavailable|read_only"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some data in pool {{ $labels.pool }} is unavailable for reading or writing."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"
      - alert: AshlarTierUnavailable
        expr: max by (cluster, pool) (ashlar_tier_shard_sets{state="unavailable"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some erasure-coded data in pool {{ $labels.pool }} has too few reachable shards to be read."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"
      - alert: AshlarGroupsStalled
        expr: max by (cluster) (ashlar_problem{kind="groups_stalled"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some placement groups serve no requests, although their primaries are up."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/troubleshoot/problems.md#groups_stalled"
      - alert: AshlarOneCopyLeft
        expr: max by (cluster, subject) (ashlar_problem{kind="groups_one_copy"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Some data has had only one replica for 15 minutes."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"
      - alert: AshlarPoolFillsUp
        expr: max by (cluster, pool) (predict_linear(ashlar_pool_usable_free_bytes[6h], 86400)) < 0 and max by (cluster, pool) (ashlar_pool_usable_free_bytes / ashlar_pool_usable_bytes) < 0.3
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} will be full within a day."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/capacity.md"
      - alert: AshlarAddressHomeless
        expr: min by (cluster, address) (ashlar_address_homeless) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No gateway holds the floating address {{ $labels.address }}."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/addresses.md#who-gets-which"
      - alert: AshlarDiskFailed
        expr: max by (cluster, node) (ashlar_disks{state=~"failed|stalled"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk on {{ $labels.node }} has failed or does not respond."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/disks.md#a-disk-fails"
      - alert: AshlarBlocksLost
        expr: max by (cluster) (ashlar_problem{kind="blocks_lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some blocks have no intact replica and cannot be read."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lost-data.md#unreadable-blocks"
      - alert: AshlarDiskErrors
        expr: sum by (cluster, instance, path) (increase(ashlar_disk_errors_total[1h])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} at {{ $labels.instance }} has had I/O errors in the last hour."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/disks.md#a-disk-fails"
      - alert: AshlarDegraded
        expr: max by (cluster, pool) (ashlar_groups{state="degraded"}) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} has been missing replicas for an hour."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"
      - alert: AshlarTierDegraded
        expr: max by (cluster, pool) (label_replace(ashlar_problem{kind="shards_degraded"}, "pool", "$1", "subject", "(.*)")) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "Erasure-coded data in pool {{ $labels.pool }} has been missing shards for an hour."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"
      - alert: AshlarTierPaused
        expr: max by (cluster, pool) (ashlar_tier_paused) > 0
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The cold tier of pool {{ $labels.pool }} has been paused for an hour."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"
      - alert: AshlarNodeAway
        expr: min by (cluster, node) ({__name__=~"ashlar_node_up|ashlar_master_up"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is down or unresponsive."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"
      - alert: AshlarLeaderChanges
        expr: max by (cluster) (changes(ashlar_master_term[30m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The masters have held more than five leader elections in 30 minutes."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#slow-masters"
      - alert: AshlarCommitsSlow
        expr: histogram_quantile(0.9, sum by (cluster, instance, le) (rate(ashlar_master_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Over 10 % of the metadata commits on {{ $labels.instance }} take longer than 250 ms."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#slow-masters"
      - alert: AshlarClockSkew
        expr: max by (cluster, instance) (abs(ashlar_clock_skew_seconds)) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the masters' clock by more than 5 s."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/troubleshoot/problems.md#clock_skew"
      - alert: AshlarCertificateEnds
        expr: min by (cluster, instance) (ashlar_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 60m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/security.md"
      - alert: AshlarQuotaNear
        expr: max by (cluster, volume, path) (ashlar_quota_used_bytes / ashlar_quota_limit_bytes > 0.9 or ashlar_quota_used_inodes / ashlar_quota_limit_inodes > 0.9)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.volume }}:{{ $labels.path }} has used over 90 % of its quota."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#a-quota-is-near"
      - alert: AshlarOwnerQuotaNear
        expr: max by (cluster, volume, type, id) (ashlar_owner_quota_used_bytes / ashlar_owner_quota_limit_bytes > 0.9 or ashlar_owner_quota_used_inodes / ashlar_owner_quota_limit_inodes > 0.9)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "In volume {{ $labels.volume }}, {{ $labels.type }} {{ $labels.id }} has used over 90 % of its quota."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#a-quota-is-near"
      - alert: AshlarBackupFailed
        expr: max by (cluster, name) (ashlar_backup_failed) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Backup job {{ $labels.name }} fails."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-fails"
      - alert: AshlarBackupOverdue
        expr: max by (cluster, name) (ashlar_backup_overdue) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A backup of job {{ $labels.name }} is overdue."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-is-overdue"
      - alert: AshlarBackupDamaged
        expr: max by (cluster, name) (ashlar_backup_damaged) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A backup of job {{ $labels.name }} is damaged."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-is-damaged"
      # Every other problem that "ashlar status" reports.
      - alert: AshlarProblem
        expr: max by (cluster, kind, subject, runbook) (ashlar_problem{kind!~"no_leader|groups_.*|address_homeless|disk_(failed|stalled|draining)|(node|master)_down|node_silent|clock_skew|blocks_lost|backup_.*|shards_(unavailable|degraded)|tier_paused"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "ashlar status reports the problem {{ $labels.kind }} {{ $labels.subject }}."
          runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/{{ $labels.runbook }}"
