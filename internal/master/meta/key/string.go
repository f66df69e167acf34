package key

import (
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
)

// shape tells how the parts of a kind's keys are written: 8 and 4 are
// integers of as many bytes, 1 a byte, x the ID of a key, u a uuid, o the key of an object,
// s the rest as a string.
type shape struct{ name, parts string }

var shapes = map[Kind]shape{
	KindCluster: {"cluster", ""}, KindCounter: {"counter", "1"}, KindTime: {"time", ""}, KindTerm: {"term", "8"}, KindPositions: {"positions", ""},
	KindBackup: {"backup", ""}, KindRestore: {"restore", ""}, KindChanged: {"changed", "8"},
	KindLogArchive: {"log-archive", ""}, KindCleanupHold: {"cleanup-hold", ""},
	KindMaster: {"master", "8"}, KindSession: {"session", "8"}, KindSessionNonce: {"session-nonce", "88"},
	KindResult: {"result", "88"}, KindFence: {"fence", "8"}, KindSessionEnd: {"session-end", "8"},
	KindPool: {"pool", "4"}, KindPoolName: {"pool-name", "s"}, KindNode: {"node", "4"},
	KindNodeName: {"node-name", "s"}, KindDisk: {"disk", "4"}, KindDiskUUID: {"disk-uuid", "u"},
	KindGroup: {"group", "4"}, KindDiskGroup: {"disk-group", "44"}, KindPoolGroup: {"pool-group", "44"},
	KindPoolVolume: {"pool-volume", "44"}, KindNodeUUID: {"node-uuid", "u"}, KindNodeDisk: {"node-disk", "44"},
	KindDevices:   {"devices", "4"},
	KindGrowth:    {"growth", "4"},
	KindPlacement: {"placement", "1"}, KindVolume: {"volume", "4"}, KindVolumeName: {"volume-name", "s"},
	KindUsage: {"usage", "4"}, KindInode: {"inode", "8"}, KindDentry: {"dentry", "8s"},
	KindCookie: {"cookie", "88"}, KindLink: {"link", "888"}, KindXattr: {"xattr", "8s"},
	KindOrphan: {"orphan", "8"}, KindDeletion: {"deletion", "8"}, KindLayerChange: {"cut", "8"},
	KindReaping: {"reaping", "8"}, KindLock: {"lock", "8188"}, KindLocker: {"locker", "88"},
	KindQuota: {"quota", "4"}, KindRecount: {"recount", "8"}, KindLayer: {"layer", "8"}, KindMerge: {"merge", "8"}, KindBase: {"base", "8"},
	KindEvents: {"events", ""}, KindEvent: {"event", "8"}, KindSource: {"source", "8"},
	KindSourceEvent: {"source-event", "88"}, KindCondition: {"condition", "s"},
	KindName: {"name", "s"}, KindNamer: {"namer", "8s"}, KindSessionKey: {"session-key", "8"}, KindReserved: {"reserved", "x8"},
	KindAuthority: {"authority", ""}, KindPrincipal: {"holder", "x"}, KindPrincipalName: {"holder-name", "s"}, KindKeyDetails: {"key-details", "s"},
	KindNFSClient: {"tenant", "8"}, KindNFSClientName: {"tenant-name", "s"}, KindNFSEntry: {"note", "88"}, KindShare: {"share", "8"}, KindLeaseExpiry: {"lapse", "8"},
	KindDelegations: {"delegations", "8"}, KindDelegating: {"delegating", ""},
	KindScrubSettings: {"scrub-settings", ""}, KindScrub: {"scrub", "4"}, KindLoss: {"loss", "4"}, KindLostFile: {"lost-file", "48x"}, KindLostGroup: {"lost-group", "4"},
	KindMerged: {"merged", "8"}, KindUnlisted: {"unlisted", ""},
	KindDeletedLayers: {"deleted-layers", "4"}, KindAmbiguous: {"ambiguous", "8"},
	KindUpToDate: {"up-to-date", "4"}, KindTracking: {"tracking", "4"},
	KindDocument: {"document", "s"}, KindDocuments: {"documents", ""}, KindExpiredLock: {"expired-lock", "8"}, KindLockTerms: {"lock-terms", ""},
	KindBucket: {"bucket", "s"}, KindUptime: {"uptime", ""}, KindProtection: {"hold", "8"}, KindUnmapped: {"unmapped", "8o8"},
	KindVersion: {"version", "8o8"}, KindVersionID: {"version-id", "8o8"}, KindUpload: {"upload", "8o8"},
	KindPart: {"part", "84"}, KindEndedUpload: {"ended-upload", "8"}, KindSummary: {"summary", "8s"},
	KindVersionSummary: {"version-summary", "8o8"}, KindSummarized: {"summarized", "8"}, KindBackfill: {"backfill", "8"},
	KindTrash: {"trash", "4"}, KindTrashEntry: {"trash-entry", "48"}, KindTrashed: {"trashed", "8"},
	KindDeletedVolume: {"deleted-volume", "4"}, KindTrashClock: {"trash-clock", ""},
	KindSummaryTerms: {"summary-terms", ""},

	KindDirectoryPool: {"directory-pool", "48"}, KindVolumePools: {"volume-pools", "4"}, KindPoolChoice: {"pool-choice", "4"},

	KindSnapshotSupport: {"snapshot-support", ""}, KindSnapshotting: {"snapshotting", ""}, KindSnapshotState: {"snapshot-state", "4"},
	KindSnapshot: {"snapshot", "44"}, KindSnapshotWork: {"snapshot-work", "44"}, KindRollback: {"rollback", "4"},
	KindSaved: {"saved", "81s"}, KindSavedIndex: {"saved-index", "4881s"}, KindRetained: {"retained", "8"},
	KindSharedData: {"shared-data", "8"}, KindLeftXattrs: {"left-xattrs", "8"}, KindSnapdirVisible: {"snapdir-visible", "4"},
	KindBucketSnapshots: {"bucket-snapshots", ""}, KindBucketCopy: {"bucket-copy", "881"}, KindVolumeWatch: {"volume-watch", "4"},

	KindCapability: {"capability", ""}, KindMigrations: {"migrations", ""}, KindNodeBuild: {"node-build", "s"}, KindImageWriter: {"image-writer", "8"},
	KindRemovedDisk: {"removed-disk", "u"}, KindReplacement: {"replacement", "4"}, KindSlowDrain: {"slow-drain", "4"},
	KindTrashGaps: {"trash-gaps", "4"}, KindRecovery: {"recovery", "4"},

	KindRetireSecret: {"retire-secret", ""}, KindRenewal: {"renewal", "x"},

	KindTier: {"tier", "4"}, KindShardSet: {"shard-set", "x"},

	KindOwnerTable: {"owner-table", "4"}, KindOwnerUsage: {"owner-usage", "414"}, KindOwnerWork: {"owner-work", "4"},
}

// partitionMask takes the partition off an id, for reading.
const partitionMask = 1<<52 - 1

// String writes a key for people: 1/dentry/5/"name". Ids are shown without
// the partition that they carry.
func String(k []byte) string {
	if len(k) < head {
		return "key " + hex.EncodeToString(k)
	}
	kind, rest := Kind(k[2]), k[head:]
	sh, ok := shapes[kind]
	if !ok {
		return "key " + hex.EncodeToString(k)
	}
	out := []string{strconv.Itoa(int(binary.BigEndian.Uint16(k))), sh.name}
	for _, p := range sh.parts {
		switch {
		case p == '8' && len(rest) >= 8:
			n := binary.BigEndian.Uint64(rest)
			if kind != KindMaster && kind != KindSessionNonce && kind != KindNFSEntry && (kind != KindLock || len(rest) > 8) {
				n &= partitionMask
			}
			out, rest = append(out, strconv.FormatUint(n, 10)), rest[8:]
		case p == 'x' && len(rest) >= 8:
			out, rest = append(out, hex.EncodeToString(rest[:8])), rest[8:]
		case p == '4' && len(rest) >= 4:
			out, rest = append(out, strconv.FormatUint(uint64(binary.BigEndian.Uint32(rest)), 10)), rest[4:]
		case p == '1' && len(rest) >= 1:
			out, rest = append(out, strconv.Itoa(int(rest[0]))), rest[1:]
		case p == 'u' && len(rest) >= 16:
			out, rest = append(out, hex.EncodeToString(rest[:16])), rest[16:]
		case p == 'o' && len(rest) >= 10:
			object, _ := IndexedParts(k)
			out, rest = append(out, strconv.Quote(object)), rest[len(rest)-8:]
		case p == 's':
			out, rest = append(out, strconv.Quote(string(rest))), nil
		default:
			return "key " + hex.EncodeToString(k)
		}
	}
	if len(rest) != 0 {
		return "key " + hex.EncodeToString(k)
	}
	return strings.Join(out, "/")
}
