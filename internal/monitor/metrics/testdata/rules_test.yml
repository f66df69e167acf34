# For "promtool test rules": each rule is silent at first, and then fires for what is wrong and not for its neighbour.
rule_files: [../rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'ashlar_health{cluster="a",instance="n1",state="unknown"}', values: 1x300}
      - {series: 'ashlar_health{cluster="b",instance="n1",state="unknown"}', values: 1x300}
      - {series: 'ashlar_health{cluster="b",instance="n2",state="unknown"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarNoLeader, eval_time: 0m}
      - alertname: AshlarNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations: {summary: "The masters have no leader. The cluster serves no requests.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/master-recovery.md"}
  - interval: 1m
    input_series:
      - {series: 'up{job="ashlar-cluster",cluster="a",instance="n1"}', values: 0x300}
      - {series: 'up{job="ashlar-cluster",cluster="b",instance="n1"}', values: 0x300}
      - {series: 'up{job="ashlar-cluster",cluster="b",instance="n2"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarUnreachable, eval_time: 1m}
      - alertname: AshlarUnreachable
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations: {summary: "Prometheus cannot scrape the cluster's metrics from any node.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_groups{pool="a",state="read_only"}', values: 2x300}
      - {series: 'ashlar_groups{pool="b",state="unavailable"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarDataUnavailable, eval_time: 0m}
      - alertname: AshlarDataUnavailable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, pool: a}
            exp_annotations: {summary: "Some data in pool a is unavailable for reading or writing.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_problem{kind="groups_one_copy",subject="a",runbook="operations/lose-a-node.md"}', values: 1x300}
      - {series: 'ashlar_problem{kind="groups_degraded",subject="b",runbook="operations/lose-a-node.md"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarOneCopyLeft, eval_time: 14m}
      - alertname: AshlarOneCopyLeft
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: critical, subject: a}
            exp_annotations: {summary: "Some data has had only one replica for 15 minutes.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_pool_usable_free_bytes{pool="a"}', values: 1000-1x300}
      - {series: 'ashlar_pool_usable_bytes{pool="a"}', values: 10000x300}
      - {series: 'ashlar_pool_usable_free_bytes{pool="b"}', values: 2000-1x300}
      - {series: 'ashlar_pool_usable_bytes{pool="b"}', values: 10000x300}
    alert_rule_test:
      - {alertname: AshlarPoolFillsUp, eval_time: 29m}
      - alertname: AshlarPoolFillsUp
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: critical, pool: a}
            exp_annotations: {summary: "Pool a will be full within a day.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/capacity.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_address_homeless{address="192.0.2.1"}', values: 1x300}
      - {series: 'ashlar_address_homeless{address="192.0.2.2"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarAddressHomeless, eval_time: 0m}
      - alertname: AshlarAddressHomeless
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, address: 192.0.2.1}
            exp_annotations: {summary: "No gateway holds the floating address 192.0.2.1.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/addresses.md#who-gets-which"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_disks{node="n1",state="stalled"}', values: 1x300}
      - {series: 'ashlar_disks{node="n2",state="ok"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarDiskFailed, eval_time: 0m}
      - alertname: AshlarDiskFailed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, node: n1}
            exp_annotations: {summary: "A disk on n1 has failed or does not respond.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/disks.md#a-disk-fails"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_problem{cluster="a",kind="blocks_lost"}', values: 1x300}
      - {series: 'ashlar_problem{cluster="b",kind="disk_damaged"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarBlocksLost, eval_time: 0m}
      - alertname: AshlarBlocksLost
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations: {summary: "Some blocks have no intact replica and cannot be read.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lost-data.md#unreadable-blocks"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_problem{cluster="a",kind="groups_stalled"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarGroupsStalled, eval_time: 0m}
      - alertname: AshlarGroupsStalled
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: a}
            exp_annotations: {summary: "Some placement groups serve no requests, although their primaries are up.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/troubleshoot/problems.md#groups_stalled"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_disk_errors_total{instance="n1",path="/a"}', values: 0 1x300}
      - {series: 'ashlar_disk_errors_total{instance="n1",path="/b"}', values: 5x300}
    alert_rule_test:
      - {alertname: AshlarDiskErrors, eval_time: 0m}
      - alertname: AshlarDiskErrors
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, path: /a}
            exp_annotations: {summary: "/a at n1 has had I/O errors in the last hour.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/disks.md#a-disk-fails"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_groups{pool="a",state="degraded"}', values: 1x300}
      - {series: 'ashlar_groups{pool="b",state="degraded"}', values: 1x30 0x270}
    alert_rule_test:
      - {alertname: AshlarDegraded, eval_time: 59m}
      - alertname: AshlarDegraded
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, pool: a}
            exp_annotations: {summary: "Pool a has been missing replicas for an hour.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_node_up{node="n1"}', values: 1x300}
      - {series: 'ashlar_master_up{node="n1"}', values: 0x300}
      - {series: 'ashlar_node_up{node="n2"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarNodeAway, eval_time: 4m}
      - alertname: AshlarNodeAway
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, node: n1}
            exp_annotations: {summary: "n1 is down or unresponsive.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/lose-a-node.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_master_term{cluster="a"}', values: 1+1x300}
      - {series: 'ashlar_master_term{cluster="b"}', values: 1 2 3x300}
    alert_rule_test:
      - {alertname: AshlarLeaderChanges, eval_time: 0m}
      - alertname: AshlarLeaderChanges
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: a}
            exp_annotations: {summary: "The masters have held more than five leader elections in 30 minutes.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#slow-masters"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n1",le="0.25"}', values: 0+80x300}
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n1",le="1"}', values: 0+100x300}
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n1",le="+Inf"}', values: 0+100x300}
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n2",le="0.25"}', values: 0+95x300}
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n2",le="1"}', values: 0+100x300}
      - {series: 'ashlar_master_commit_duration_seconds_bucket{instance="n2",le="+Inf"}', values: 0+100x300}
    alert_rule_test:
      - {alertname: AshlarCommitsSlow, eval_time: 14m}
      - alertname: AshlarCommitsSlow
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "Over 10 % of the metadata commits on n1 take longer than 250 ms.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#slow-masters"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_clock_skew_seconds{instance="n1"}', values: -7+0x300}
      - {series: 'ashlar_clock_skew_seconds{instance="n2"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarClockSkew, eval_time: 9m}
      - alertname: AshlarClockSkew
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "The clock of n1 differs from the masters' clock by more than 5 s.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/troubleshoot/problems.md#clock_skew"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_certificate_expiry_timestamp_seconds{instance="n1"}', values: 1000000x300}
      - {series: 'ashlar_certificate_expiry_timestamp_seconds{instance="n2"}', values: 2000000x300}
    alert_rule_test:
      - {alertname: AshlarCertificateEnds, eval_time: 59m}
      - alertname: AshlarCertificateEnds
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "The certificate of n1 expires within 14 days.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/security.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_quota_used_bytes{volume="v",path="/a"}', values: 1x300}
      - {series: 'ashlar_quota_limit_bytes{volume="v",path="/a"}', values: 100x300}
      - {series: 'ashlar_quota_used_inodes{volume="v",path="/a"}', values: 95x300}
      - {series: 'ashlar_quota_limit_inodes{volume="v",path="/a"}', values: 100x300}
      - {series: 'ashlar_quota_used_bytes{volume="v",path="/b"}', values: 80x300}
      - {series: 'ashlar_quota_limit_bytes{volume="v",path="/b"}', values: 100x300}
    alert_rule_test:
      - {alertname: AshlarQuotaNear, eval_time: 14m}
      - alertname: AshlarQuotaNear
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, volume: v, path: /a}
            exp_annotations: {summary: "v:/a has used over 90 % of its quota.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#a-quota-is-near"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_owner_quota_used_bytes{volume="v",type="user",id="7"}', values: 95x300}
      - {series: 'ashlar_owner_quota_limit_bytes{volume="v",type="user",id="7"}', values: 100x300}
      - {series: 'ashlar_owner_quota_used_inodes{volume="v",type="group",id="7"}', values: 80x300}
      - {series: 'ashlar_owner_quota_limit_inodes{volume="v",type="group",id="7"}', values: 100x300}
    alert_rule_test:
      - {alertname: AshlarOwnerQuotaNear, eval_time: 14m}
      - alertname: AshlarOwnerQuotaNear
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, volume: v, type: user, id: "7"}
            exp_annotations: {summary: "In volume v, user 7 has used over 90 % of its quota.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/monitoring.md#a-quota-is-near"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_problem{kind="smb",subject="n1",runbook="operations/smb.md"}', values: 1x300}
      - {series: 'ashlar_problem{kind="node_down",subject="n2",runbook="operations/lose-a-node.md"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarProblem, eval_time: 9m}
      - alertname: AshlarProblem
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, kind: smb, subject: n1, runbook: operations/smb.md}
            exp_annotations: {summary: "ashlar status reports the problem smb n1.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/smb.md"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_backup_failed{name="a"}', values: 1x300}
      - {series: 'ashlar_backup_failed{name="b"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarBackupFailed, eval_time: 9m}
      - alertname: AshlarBackupFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, name: a}
            exp_annotations: {summary: "Backup job a fails.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-fails"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_backup_overdue{name="a"}', values: 1x300}
      - {series: 'ashlar_backup_overdue{name="b"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarBackupOverdue, eval_time: 9m}
      - alertname: AshlarBackupOverdue
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, name: a}
            exp_annotations: {summary: "A backup of job a is overdue.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-is-overdue"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_backup_damaged{name="a"}', values: 1x300}
      - {series: 'ashlar_backup_damaged{name="b"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarBackupDamaged, eval_time: 0m}
      - alertname: AshlarBackupDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, name: a}
            exp_annotations: {summary: "A backup of job a is damaged.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/backup.md#a-backup-is-damaged"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_tier_shard_sets{pool="a",state="unavailable"}', values: 1x300}
      - {series: 'ashlar_tier_shard_sets{pool="b",state="degraded"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarTierUnavailable, eval_time: 0m}
      - alertname: AshlarTierUnavailable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, pool: a}
            exp_annotations: {summary: "Some erasure-coded data in pool a has too few reachable shards to be read.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_problem{kind="shards_degraded",subject="a"}', values: 1x300}
      - {series: 'ashlar_tier_shard_sets{pool="a",state="rebuilding"}', values: 1x300}
      - {series: 'ashlar_tier_shard_sets{pool="b",state="rebuilding"}', values: 1x300}
    alert_rule_test:
      - {alertname: AshlarTierDegraded, eval_time: 59m}
      - alertname: AshlarTierDegraded
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, pool: a}
            exp_annotations: {summary: "Erasure-coded data in pool a has been missing shards for an hour.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"}
  - interval: 1m
    input_series:
      - {series: 'ashlar_tier_paused{pool="a"}', values: 1x300}
      - {series: 'ashlar_tier_paused{pool="b"}', values: 0x300}
    alert_rule_test:
      - {alertname: AshlarTierPaused, eval_time: 59m}
      - alertname: AshlarTierPaused
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, pool: a}
            exp_annotations: {summary: "The cold tier of pool a has been paused for an hour.", runbook_url: "https://github.com/ashlarfs/ashlar/blob/main/docs/operations/tiers.md#when-disks-fail"}
