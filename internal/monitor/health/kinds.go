package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// DocsURL is where the pages under docs/ are published.
const DocsURL = "https://github.com/ashlarfs/ashlar/blob/main/docs/"

// runbooks has the page under docs/ for each kind of problem.
var runbooks = map[string]string{
	wire.RiskNoLeader:          "operations/master-recovery.md",
	wire.RiskMasterDown:        "operations/lose-a-node.md",
	wire.RiskMasterStopped:     "operations/lose-a-node.md",
	wire.RiskMasterStuck:       "operations/lose-a-node.md",
	wire.RiskMasterDamaged:     "operations/master-recovery.md#a-master-is-damaged",
	wire.RiskMasterRepaired:    "operations/master-recovery.md#a-master-is-damaged",
	wire.RiskMasterWaiting:     "operations/master-recovery.md#a-master-waits",
	wire.RiskMastersBehind:     "operations/master-recovery.md#the-masters-are-behind-the-disks",
	wire.RiskMastersNoSpare:    "operations/master-recovery.md",
	wire.RiskMastersCount:      "operations/nodes.md#add-a-master",
	wire.RiskMastersShareRack:  "operations/failure-domains.md#masters-share-a-rack",
	wire.RiskBackupFailed:      "operations/metadata-backup.md#a-backup-fails",
	wire.RiskArchiveGap:        "operations/metadata-backup.md#a-backup-fails",
	wire.RiskCleanupHeld:       "operations/metadata-backup.md#after-an-inexact-restore",
	wire.RiskBackupOverdue:     "operations/metadata-backup.md#a-backup-fails",
	wire.RiskNodeDown:          "operations/lose-a-node.md",
	wire.RiskNodeSilent:        "operations/lose-a-node.md",
	wire.RiskNodeUnreached:     "operations/lose-a-node.md",
	wire.RiskNodeOutdated:      "troubleshoot/problems.md#node_outdated",
	wire.RiskTaskFailing:       "troubleshoot/problems.md#task_failing",
	wire.RiskUpgradeUnfinished: "troubleshoot/problems.md#upgrade_unfinished",
	wire.RiskSecretAccepted:    "operations/security.md#retire-the-secret",
	wire.RiskRotationPending:   "operations/security.md#replace-the-certificate-authority",
	wire.RiskLinkSlow:          "operations/slow.md#a-slow-link",
	wire.RiskNodeRoom:          "troubleshoot/problems.md#node_room",
	wire.RiskClockSkew:         "troubleshoot/problems.md#clock_skew",
	wire.RiskDiskFailed:        "operations/disks.md#a-disk-fails",
	wire.RiskDiskStalled:       "operations/disks.md#a-disk-does-not-answer",
	wire.RiskDiskSlow:          "operations/slow.md#a-slow-disk",
	wire.RiskDiskRefused:       "troubleshoot/problems.md#disk_refused",
	wire.RiskDiskOffline:       "operations/disks.md#a-disk-fails",
	wire.RiskDiskFull:          "operations/capacity.md",
	wire.RiskDiskFilling:       "operations/capacity.md#one-disk-is-fuller-than-the-others",
	wire.RiskDiskInodes:        "operations/capacity.md#a-disk-runs-out-of-inodes",
	wire.RiskDiskDraining:      "operations/disks.md#take-a-disk-out",
	wire.RiskDiskDrained:       "operations/disks.md#take-a-disk-out",
	wire.RiskDiskDamaged:       "operations/disks.md#damage",
	wire.RiskDiskSMART:         "operations/disks.md#drives-and-smart",
	wire.RiskEncryptionLocked:  "troubleshoot/problems.md#encryption_locked",
	wire.RiskEncryptionMissing: "troubleshoot/problems.md#encryption_missing",
	wire.RiskBlocksLost:        "operations/lost-data.md#unreadable-blocks",
	wire.RiskBlocksAmbiguous:   "operations/lost-data.md#ambiguous-blocks",
	wire.RiskGroupsStalled:     "troubleshoot/problems.md#groups_stalled",
	wire.RiskScrubOverdue:      "operations/scrub.md#a-scrub-is-overdue",
	wire.RiskGroupsUnavailable: "operations/lose-a-node.md",
	wire.RiskGroupsReadOnly:    "operations/lose-a-node.md",
	wire.RiskGroupsOneCopy:     "operations/lose-a-node.md",
	wire.RiskGroupsDegraded:    "operations/lose-a-node.md",
	wire.RiskDomainShared:      "operations/failure-domains.md#replicas-share-a-failure-domain",
	wire.RiskPoolOneReplica:    "operations/failure-domains.md#pools-with-one-replica",
	wire.RiskPoolExposed:       "operations/failure-domains.md#exposed-pools",
	wire.RiskPoolDomainDisk:    "operations/failure-domains.md#pools-with-the-failure-domain-disk",
	wire.RiskPoolEmpty:         "operations/disks.md#add-a-disk",
	wire.RiskPoolFilling:       "operations/capacity.md#get-more-space",
	wire.RiskRepairPaused:      "operations/lose-a-node.md",
	wire.RiskShardsUnavailable: "troubleshoot/problems.md#shards_unavailable",
	wire.RiskShardsDegraded:    "troubleshoot/problems.md#shards_degraded",
	wire.RiskShardsMisplaced:   "troubleshoot/problems.md#shards_misplaced",
	wire.RiskShardsBlocked:     "troubleshoot/problems.md#shards_blocked",
	wire.RiskTierPaused:        "troubleshoot/problems.md#tier_paused",
	wire.RiskTierRetaining:     "troubleshoot/problems.md#tier_retaining",
	wire.RiskTierUnconfigured:  "troubleshoot/problems.md#tier_unconfigured",
	wire.RiskClientLost:        "troubleshoot/problems.md#client_lost",
	wire.RiskSchedule:          "operations/snapshots.md",
	wire.RiskBackupJobFailed:   "operations/backup.md#a-backup-fails",
	wire.RiskBackupJobOverdue:  "operations/backup.md#a-backup-is-overdue",
	wire.RiskBackupJobDamaged:  "operations/backup.md#a-backup-is-damaged",
	wire.RiskGatewaySilent:     "operations/gateways.md#when-something-is-wrong",
	wire.RiskGatewayMissing:    "troubleshoot/problems.md#gateway_missing",
	wire.RiskGatewaysNone:      "operations/gateways.md#when-something-is-wrong",
	wire.RiskGatewaysNoSpare:   "operations/gateways.md",
	wire.RiskGatewayCheck:      "operations/addresses.md#your-own-checks-and-programs-that-are-told",
	wire.RiskAddressHomeless:   "operations/addresses.md#who-gets-which",
	wire.RiskSourceMissing:     "troubleshoot/problems.md#source_missing",
	wire.RiskClaimsExposed:     "troubleshoot/problems.md#claims_exposed",
	wire.RiskSMB:               "operations/smb.md",
	wire.RiskS3:                "troubleshoot/problems.md#s3",
	wire.RiskKeyExpiring:       "troubleshoot/problems.md#key_expiring",
	wire.RiskS3Lifecycle:       "troubleshoot/problems.md#s3_lifecycle",
	wire.RiskAlertUndelivered:  "operations/alerts.md#delivery",
	wire.RiskOther:             "troubleshoot/problems.md#other",
}

// Kinds lists the kinds of problems, by name.
func Kinds() []string { return slices.Sorted(maps.Keys(runbooks)) }

func runbook(kind string) string { return cmp.Or(runbooks[kind], runbooks[wire.RiskOther]) }

// RunbookURL is where to read about a kind of problem.
func RunbookURL(kind string) string { return DocsURL + runbook(kind) }

// label gives each problem a kind and its runbook.
func label(problems []wire.Risk) {
	for i := range problems {
		p := &problems[i]
		p.Kind = cmp.Or(p.Kind, wire.RiskOther)
		p.Runbook = runbook(p.Kind)
	}
}
