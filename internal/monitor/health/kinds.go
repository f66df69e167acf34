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
	wire.ProblemNoLeader:          "operations/master-recovery.md",
	wire.ProblemMasterDown:        "operations/lose-a-node.md",
	wire.ProblemMasterStopped:     "operations/lose-a-node.md",
	wire.ProblemMasterStuck:       "operations/lose-a-node.md",
	wire.ProblemMasterDamaged:     "operations/master-recovery.md#a-master-is-damaged",
	wire.ProblemMasterRepaired:    "operations/master-recovery.md#a-master-is-damaged",
	wire.ProblemMasterWaiting:     "operations/master-recovery.md#a-master-waits",
	wire.ProblemMastersBehind:     "operations/master-recovery.md#the-masters-are-behind-the-disks",
	wire.ProblemMastersNoSpare:    "operations/master-recovery.md",
	wire.ProblemMastersCount:      "operations/nodes.md#add-a-master",
	wire.ProblemMastersShareRack:  "operations/failure-domains.md#masters-share-a-rack",
	wire.ProblemBackupFailed:      "operations/metadata-backup.md#a-backup-fails",
	wire.ProblemArchiveGap:        "operations/metadata-backup.md#a-backup-fails",
	wire.ProblemCleanupHeld:       "operations/metadata-backup.md#after-an-inexact-restore",
	wire.ProblemBackupOverdue:     "operations/metadata-backup.md#a-backup-fails",
	wire.ProblemNodeDown:          "operations/lose-a-node.md",
	wire.ProblemNodeSilent:        "operations/lose-a-node.md",
	wire.ProblemNodeUnreached:     "operations/lose-a-node.md",
	wire.ProblemNodeOutdated:      "troubleshoot/problems.md#node_outdated",
	wire.ProblemTaskFailing:       "troubleshoot/problems.md#task_failing",
	wire.ProblemUpgradeUnfinished: "troubleshoot/problems.md#upgrade_unfinished",
	wire.ProblemSecretAccepted:    "operations/security.md#retire-the-secret",
	wire.ProblemRotationPending:   "operations/security.md#replace-the-certificate-authority",
	wire.ProblemLinkSlow:          "operations/slow.md#a-slow-link",
	wire.ProblemNodeSpace:         "troubleshoot/problems.md#node_room",
	wire.ProblemClockSkew:         "troubleshoot/problems.md#clock_skew",
	wire.ProblemDiskFailed:        "operations/disks.md#a-disk-fails",
	wire.ProblemDiskStalled:       "operations/disks.md#a-disk-does-not-answer",
	wire.ProblemDiskSlow:          "operations/slow.md#a-slow-disk",
	wire.ProblemDiskRefused:       "troubleshoot/problems.md#disk_refused",
	wire.ProblemDiskOffline:       "operations/disks.md#a-disk-fails",
	wire.ProblemDiskFull:          "operations/capacity.md",
	wire.ProblemDiskFilling:       "operations/capacity.md#one-disk-is-fuller-than-the-others",
	wire.ProblemDiskInodes:        "operations/capacity.md#a-disk-runs-out-of-inodes",
	wire.ProblemDiskDraining:      "operations/disks.md#take-a-disk-out",
	wire.ProblemDiskDrained:       "operations/disks.md#take-a-disk-out",
	wire.ProblemDiskDamaged:       "operations/disks.md#damage",
	wire.ProblemDiskSMART:         "operations/disks.md#drives-and-smart",
	wire.ProblemEncryptionLocked:  "troubleshoot/problems.md#encryption_locked",
	wire.ProblemEncryptionMissing: "troubleshoot/problems.md#encryption_missing",
	wire.ProblemBlocksLost:        "operations/lost-data.md#unreadable-blocks",
	wire.ProblemBlocksAmbiguous:   "operations/lost-data.md#ambiguous-blocks",
	wire.ProblemGroupsStalled:     "troubleshoot/problems.md#groups_stalled",
	wire.ProblemScrubOverdue:      "operations/scrub.md#a-scrub-is-overdue",
	wire.ProblemGroupsUnavailable: "operations/lose-a-node.md",
	wire.ProblemGroupsReadOnly:    "operations/lose-a-node.md",
	wire.ProblemGroupsOneCopy:     "operations/lose-a-node.md",
	wire.ProblemGroupsDegraded:    "operations/lose-a-node.md",
	wire.ProblemDomainShared:      "operations/failure-domains.md#replicas-share-a-failure-domain",
	wire.ProblemPoolOneReplica:    "operations/failure-domains.md#pools-with-one-replica",
	wire.ProblemPoolExposed:       "operations/failure-domains.md#exposed-pools",
	wire.ProblemPoolDomainDisk:    "operations/failure-domains.md#pools-with-the-failure-domain-disk",
	wire.ProblemPoolEmpty:         "operations/disks.md#add-a-disk",
	wire.ProblemPoolFilling:       "operations/capacity.md#get-more-space",
	wire.ProblemRepairPaused:      "operations/lose-a-node.md",
	wire.ProblemShardsUnavailable: "troubleshoot/problems.md#shards_unavailable",
	wire.ProblemShardsDegraded:    "troubleshoot/problems.md#shards_degraded",
	wire.ProblemShardsMisplaced:   "troubleshoot/problems.md#shards_misplaced",
	wire.ProblemShardsBlocked:     "troubleshoot/problems.md#shards_blocked",
	wire.ProblemTierPaused:        "troubleshoot/problems.md#tier_paused",
	wire.ProblemTierRetaining:     "troubleshoot/problems.md#tier_retaining",
	wire.ProblemTierUnconfigured:  "troubleshoot/problems.md#tier_unconfigured",
	wire.ProblemClientLost:        "troubleshoot/problems.md#client_lost",
	wire.ProblemSchedule:          "operations/snapshots.md",
	wire.ProblemBackupJobFailed:   "operations/backup.md#a-backup-fails",
	wire.ProblemBackupJobOverdue:  "operations/backup.md#a-backup-is-overdue",
	wire.ProblemBackupJobDamaged:  "operations/backup.md#a-backup-is-damaged",
	wire.ProblemGatewaySilent:     "operations/gateways.md#when-something-is-wrong",
	wire.ProblemGatewayMissing:    "troubleshoot/problems.md#gateway_missing",
	wire.ProblemGatewaysNone:      "operations/gateways.md#when-something-is-wrong",
	wire.ProblemGatewaysNoSpare:   "operations/gateways.md",
	wire.ProblemGatewayCheck:      "operations/addresses.md#your-own-checks-and-programs-that-are-told",
	wire.ProblemAddressHomeless:   "operations/addresses.md#who-gets-which",
	wire.ProblemSourceMissing:     "troubleshoot/problems.md#source_missing",
	wire.ProblemClaimsExposed:     "troubleshoot/problems.md#claims_exposed",
	wire.ProblemSMB:               "operations/smb.md",
	wire.ProblemS3:                "troubleshoot/problems.md#s3",
	wire.ProblemKeyExpiring:       "troubleshoot/problems.md#key_expiring",
	wire.ProblemS3Lifecycle:       "troubleshoot/problems.md#s3_lifecycle",
	wire.ProblemAlertUndelivered:  "operations/alerts.md#delivery",
	wire.ProblemOther:             "troubleshoot/problems.md#other",
}

// Kinds lists the kinds of problems, by name.
func Kinds() []string { return slices.Sorted(maps.Keys(runbooks)) }

func runbook(kind string) string { return cmp.Or(runbooks[kind], runbooks[wire.ProblemOther]) }

// RunbookURL is where to read about a kind of problem.
func RunbookURL(kind string) string { return DocsURL + runbook(kind) }

// label gives each problem a kind and its runbook.
func label(problems []wire.Problem) {
	for i := range problems {
		p := &problems[i]
		p.Kind = cmp.Or(p.Kind, wire.ProblemOther)
		p.Runbook = runbook(p.Kind)
	}
}
