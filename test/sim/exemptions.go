package sim

import (
	"context"
	"errors"
	"os"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// An exemption is a fault that the simulation avoids, a check that it relaxes, or an error that it
// tolerates. This file has the table of all exemptions, and each place that applies one counts it here.
// Do not add a row to make a seed pass: a failing seed is a product fault until proven otherwise.
type exemption struct {
	name, what string
	// Exactly one of rule and fault is set.
	rule  string // the quotation from docs/failure-model.md that justifies the exemption
	fault string // the known fault that the exemption hides
	// hits counts for the whole process, which makes only one run.
	hits atomic.Int64
}

// exemptions has the rows in the order of this file.
var exemptions []*exemption

func addExemption(e *exemption) *exemption {
	exemptions = append(exemptions, e)
	return e
}

// permitted adds a row that a rule of the failure model justifies.
func permitted(name, what, rule string) *exemption {
	return addExemption(&exemption{name: name, what: what, rule: rule})
}

// knownFault adds a row that must be removed together with its cause. A loss of intact data is a known
// fault even if the failure model describes it.
func knownFault(name, what, fault string) *exemption {
	return addExemption(&exemption{name: name, what: what, fault: fault})
}

// unproven is the fault of a row for which no defect of the product has been identified.
const unproven = "No rule justifies this, and the product has not been shown to pass without it."

// count records one use of the exemption. It neither allocates nor blocks, so it does not change the run.
func (e *exemption) count() { e.hits.Add(1) }

// applies counts the exemption if the condition is true, and returns the condition.
func (e *exemption) applies(condition bool) bool {
	if condition {
		e.count()
	}
	return condition
}

// tolerate counts an error that does not fail the run, and reports whether there was one.
func tolerate(err error) bool {
	return exRequestTimeout.applies(errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, ashlar.Timeout)) ||
		exIntactCopyAway.applies(errors.Is(err, ashlar.Corrupt)) || exRequestError.applies(err != nil)
}

// Known faults: damage of stored data.
var (
	exDamageNarrowed = knownFault("damage-narrowed",
		"Damage spares sectors of zeros, and stale sectors and restored disks are only seconds old.",
		unproven)
	exWrittenAlone = knownFault("written-alone",
		"A chunk may stay unreadable if a disk crashes and loses its records, and no other copy was in sync for its last change.",
		"A crash can take the content digest, and no record shows that a syncing replica has received every synced write.")
	exRestartAfterDamage = knownFault("restart-after-damage",
		"A node is restarted after damage of its master's directory, or of a disk's identity and journals.",
		"A running node does not verify all of these files, so the damage would meet the next fault.")
	exDigestUnknown = knownFault("digest-unknown",
		"Lost records need a repair by digest only if the catalog's log has it, one file of that name matches it, and no crash or further damage intervenes.",
		unproven)
	exDamagedDiskReplaced = knownFault("damaged-disk-replaced",
		"A disk that does not serve after damage of its identity or journals is replaced by an empty disk.",
		"Its intact chunks are no source for a repair.")
	exCatalogIncomplete = knownFault("catalog-incomplete",
		"The check of a catalog skips damaged chunks, and totals and changes that the catalog does not know.",
		unproven)
	exRestartAfterDiskFault = knownFault("restart-after-disk-fault",
		"A chunkserver is restarted after a disk of its node was full, read-only, failing or very slow to sync.",
		"Recovery without a restart is not checked, although it is promised for hung disks and for masters.")
	exNodeFailure = knownFault("node-failure",
		"A node may fail to start, or end itself, during other faults than damage. It is started again.",
		"A node can fail as a whole because of one full or failing disk.")
	exRequestError = knownFault("request-error",
		"While faults are injected, a client's request may fail with any error that does not report damage.",
		unproven)
)

// Known faults: recovery of the metadata.
var (
	exIdleClusterOnly = knownFault("idle-cluster-only",
		"Rollbacks of masters, lost groups, and losses during a shutdown wait until clients and merges have finished.",
		"Recovery infers the state of unfinished operations from the disks.")
	exPartialReplicaContent = knownFault("partial-replica-content",
		"After an accepted loss with a partly resynchronized replica, a file that is listed as outdated may have any content.",
		"Such a replica serves a mixture of versions.")
)

// Known faults: other exemptions that are wider than any rule.
var (
	exSyncAcrossOutage = knownFault("sync-across-outage",
		"Files that were replaced without a sync, and volume snapshots, rollbacks and bucket copies, are not checked if a machine lost power during their changes.",
		"The failure model requires that the data survives or that the sync fails.")
	exSinglePowerLoss = knownFault("single-power-loss",
		"Unsynced data may be lost when one machine loses power, even in a fully redundant cluster, except with the feature lone.",
		unproven)
	exChecksEndAtOutage = knownFault("checks-end-at-outage",
		"After any power loss, the standby's state, NFS change attributes, delegated reads and the ETags of shared files are not checked again.",
		"The failure model permits only stale caches of the unsynced data that was lost.")
	exErrorsAfterDiskFault = knownFault("errors-after-disk-fault",
		"After any disk has failed or was full, private files and unmounts may report errors, and volume rollbacks are not checked.",
		unproven)
	exSnapshotDropsAppends = knownFault("snapshot-drops-appends",
		"A mount whose session expired may lose buffered appends to a private file if a snapshot was taken meanwhile.",
		"No other client has changed the file. The failure model was extended to describe this loss.")
	exActionsWithoutDamage = knownFault("actions-without-damage",
		"A run with an administrator has no damage, restored masters, forced quorum or absent node.",
		unproven)
	exActionsAwaitQuiet = knownFault("actions-await-quiet",
		"Disks are moved and removed only when no server has a fault.",
		unproven)
	exActionAbandoned = knownFault("action-abandoned",
		"The masters may refuse a drain or a pool setting, and a drain is cancelled after 30 s.",
		unproven)
	exWriteMinUndone = knownFault("write-min-undone",
		"The pool setting write-min 2 is undone before the next fault begins.",
		unproven)
	exLargeWithoutS3 = knownFault("large-without-s3",
		"A run with S3 clients does not grow S3 objects over several segments.",
		unproven)
	exTrashEntryMissing = knownFault("trash-entry-missing",
		"A deleted file may be missing from the trash or fail to be restored, even if the trash was not full.",
		unproven)
	exSlowRepair = knownFault("slow-repair",
		"Between two faults, repairs on hard disks get another minute if their last minute has completed a replica.",
		"Clients that saturate hard disks slow down a resynchronization.")
	exClockOnlyAhead = knownFault("clock-only-ahead",
		"Wall clocks are only set ahead, and by less than half an hour.",
		unproven)
	exClockSkipsS3Checks = knownFault("clock-skips-s3-checks",
		"After a clock has jumped, leaks of S3 files and short retention periods are not checked.",
		"The failure model says that the cluster ignores the wrong clocks of a minority.")
	exMountETagChanges = knownFault("mount-etag-changes",
		"If-Match may fail for an unchanged object that a mount has written.",
		unproven)
)

// Permitted: faults.
var (
	exOneLossAtATime = permitted("one-loss-at-a-time",
		"The loss or rollback of a disk, and damage of its journals or of a master, overlap with no outage of another server.",
		"The guarantee requires that the cluster was fully redundant before the failure")
	exOneDamagedMaster = permitted("one-damaged-master",
		"A run damages at most one master.",
		"that affects one process, one disk or one node")
	exLonePowerLoss = permitted("lone-power-loss",
		"A run with the feature lone drops all faults but one power loss, and must then lose no unsynced data.",
		"The data then survives any single failure and a crash of all nodes.")
	exRedundancyKept = permitted("redundancy-kept",
		"The administrator keeps three masters and chunkservers, uses one replica only between faults, and finally resets the pool.",
		"with at least three masters and at least two in-sync (up-to-date) replicas of the data")
	exDisasterAwaitsQuiet = permitted("disaster-awaits-quiet",
		"A disaster waits until the masters have had time to notice all faults.",
		"The guarantee requires that the cluster was fully redundant before the failure")
	exDisasterSkipped = permitted("disaster-skipped",
		"A disaster is skipped unless the status says ok within 20 s.",
		"The guarantee requires that the cluster was fully redundant before the failure")
	exOldMasterImages = permitted("old-master-images",
		"The images that replace all masters' directories are at least two seconds old.",
		"They can fail to notice the restore if the backup is less than a second old.")
	exMastersPutBack = permitted("masters-put-back",
		"Restored or emptied masters need not serve, and get their own directories back.",
		"nothing can be changed until one of the missing masters returns")
	exUncleanStop = permitted("unclean-stop",
		"A stop during the faults may report an error, and is ended by a kill if it takes too long.",
		"A process can stop at any instruction")
)

// Permitted: results.
var (
	exRequestTimeout = permitted("request-timeout",
		"While faults are injected, a request may time out. A change may then take effect or not.",
		"A write that has timed out may still be applied")
	exIntactCopyAway = permitted("intact-copy-away",
		"While faults are injected, a request for a damaged block may fail.",
		"Reading the damaged blocks fails with `EIO` until a disk with an intact copy returns")
	exTornBlockWaits = permitted("torn-block-waits",
		"If all in-sync replicas have lost power, a torn block may be unreadable until all replicas are in sync again.",
		"Reads fail until all its disks have returned or were removed.")
	exLastCopyDestroyed = permitted("last-copy-destroyed",
		"A block may stay unreadable if the faults have destroyed its last copy, or the last record that identifies it.",
		"If any disk still has a block's current content, Ashlar keeps it")
	exNoCatalog = permitted("no-catalog",
		"A chunk may stay unreadable if a disk loses its records and its catalog, and no other replica stays in sync until the repair.",
		"after a loss of the catalog")
	exAmbiguousBlock = permitted("ambiguous-block",
		"A damaged block without a valid copy may have wrong bytes if the product has reported it as either torn or damaged.",
		"The block is then accepted as it is, and `ashlar status` lists its file.")
	exTotalPowerLoss = permitted("total-power-loss",
		"Unsynced data may be lost when all machines lose power.",
		"If all nodes lose power, you can lose the data that was written within the")
	exTornWrite = permitted("torn-write",
		"After a power loss, a block may have parts of several unsynced writes.",
		"Data that was not synced can be lost or partly written (torn), block by block.")
	exOutageReported = permitted("outage-reported",
		"A private file or an unmount may report an error after a power loss.",
		"A client that kept running gets `EIO` from its next `fsync` or flush.")
	exOutOfSpace = permitted("out-of-space",
		"In a run with disk faults, an unmount or an NFS call may report a lack of space.",
		"applications get `ENOSPC`")
	exKilledClient = permitted("killed-client",
		"The unsynced changes of a killed client may be lost.",
		"The mount's buffered changes")
	exUnacknowledgedWrite = permitted("unacknowledged-write",
		"An append that was not synced may leave a hole. A mount's view of its own unconfirmed writes binds no other client.",
		"a successful `write(2)` alone is not an acknowledgement")
	exExpiredWrites = permitted("expired-writes",
		"An unmount may report that writes to shared files were lost with the session.",
		"The mount discards those writes.")
	exExpiredNames = permitted("expired-names",
		"Unsynced changes of shared names may be lost with the session.",
		"The mount discards that change and all later buffered metadata changes")
	exExpiredOrder = permitted("expired-order",
		"Changes during which the session expired need not be visible from the moment at which they returned.",
		"other clients do not see its buffered writes")
	exExpiredLock = permitted("expired-lock",
		"A lock may pass to another client when its holder's lease has ended.",
		"It lasts as long as its holder keeps its session.")
	exExpiredOrphan = permitted("expired-orphan",
		"An unlinked open file may fail after its session has expired, if the run has shortened the grace period.",
		"The mount had a deleted file open, and the pause lasted more than 10 minutes.")
	exAccessWithoutLease = permitted("access-without-lease",
		"Files that clients change are not read without a lease, and files that are written without one are not checked in snapshots.",
		"The masters keep the mounts coherent with")
	exNFSWriteResent = permitted("nfs-write-resent",
		"A resent NFS write may appear, vanish and reappear until it is acknowledged.",
		"Whether an unacknowledged change survives depends on where it is")
	exS3RequestFailed = permitted("s3-request-failed",
		"An S3 request may get no response, a server error or a transient error.",
		"The request is applied either completely or not at all")
	exS3ClockSkew = permitted("s3-clock-skew",
		"An S3 request may be refused because of its timestamp, or of a retention date in the past.",
		"a gateway refuses a signed S3 request whose timestamp differs from its clock by more than 15 minutes")
	exReplicaMoved = permitted("replica-moved",
		"A replica is not read if its disk dropped it while the cluster stopped.",
		"the node's replicas are rebuilt on other disks")
	exAcceptedLoss = permitted("accepted-loss",
		"A file that an accepted loss lists may be unreadable or outdated.",
		"All file and image data in that group.")
	exRestoreWithoutArchive = permitted("restore-without-archive",
		"After a metadata restore without a log archive, data may have another name, and only files that were written once must keep their size.",
		"File contents survive, and newer files go to `lost+found`.")
)
