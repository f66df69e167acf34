package report

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// UsageView selects how a [Usage] divides the space.
type UsageView string

// The views.
const (
	UsageByDirectory UsageView = "directory"
	UsageByOwner     UsageView = "owner"
	UsageByImage     UsageView = "image"
	UsageBySnapshot  UsageView = "snapshot"
	UsageByTrash     UsageView = "trash"
)

// UsageEntriesMax is the highest value of UsageQuery.Limit.
const UsageEntriesMax = 2000

// UsageQuery selects a report of the used space. The zero value gives the overview of the cluster.
// .
type UsageQuery struct {
	// By is the view. Empty selects UsageByDirectory.
	By UsageView
	// Volume limits the report to one volume. UsageByImage accepts none.
	Volume string
	// Path is a directory in Volume. Only UsageByDirectory accepts another one than the root.
	Path string
	// Pool limits the report to the regular files and images whose data is in one pool.
	Pool string
	// Limit is the number of largest entries to list. 0 selects UsageEntriesMax.
	Limit int
}

// UsageState says how much of a [Usage] is known. Only the first measurement of a leader is ever
// shown before it is complete.
type UsageState string

// The states.
const (
	// UsageCounting means that the stored bytes are unknown, and that the files and sizes of
	// directories and owners are still too low.
	UsageCounting UsageState = "counting"
	// UsageSizes means that only the stored bytes are unknown.
	UsageSizes UsageState = "sizes"
	// UsageComplete means that all figures are known.
	UsageComplete UsageState = "complete"
)

// UsageKind says what a [UsageEntry] counts.
type UsageKind string

// The kinds of entries. Each comment says what UsageEntry.Name is.
const (
	UsageVolume         UsageKind = "volume"          // a volume, without its snapshots and its trash
	UsageDirectory      UsageKind = "directory"       // a subdirectory, without its path
	UsageFiles          UsageKind = "files"           // none: the files directly in the directory
	UsageVersions       UsageKind = "versions"        // none: the old object versions of the bucket in the directory
	UsageUploads        UsageKind = "uploads"         // none: the unfinished multipart uploads of the volume
	UsageOpen           UsageKind = "open"            // none: the volume's files that have no name, but are open
	UsageOwner          UsageKind = "owner"           // a user ID
	UsageImages         UsageKind = "images"          // a pool
	UsageImage          UsageKind = "image"           // POOL/IMAGE
	UsageSnapshots      UsageKind = "snapshots"       // a volume, or POOL/IMAGE
	UsageImageSnapshots UsageKind = "image-snapshots" // a pool
	UsageSnapshot       UsageKind = "snapshot"        // VOLUME@NAME, or POOL/IMAGE@NAME
	UsageShared         UsageKind = "shared"          // none: the data of snapshots that no single deletion frees
	UsageTrash          UsageKind = "trash"           // a volume
	UsageImageTrash     UsageKind = "image-trash"     // a pool
	UsageDeletedVolume  UsageKind = "deleted-volume"  // a volume in the trash
	UsageErasing        UsageKind = "erasing"         // none: the rest of permanently deleted volumes
	UsageOther          UsageKind = "other"           // none: the entries beyond the limit, and directories that are gone
)

// UsageFigures are the amounts in a [Usage]. A file with several hard links counts once, at its first name.
type UsageFigures struct {
	// Files counts files, directories and symbolic links.
	Files uint64 `json:"files"`
	// Size is the sum of the logical sizes. It includes holes, and counts each clone in full.
	Size uint64 `json:"size_bytes"`
	// Stored is the data in one replica, in blocks of 4 KiB. A shared block counts once: for the oldest
	// file or image that has it, otherwise for the trash, otherwise for the snapshots.
	Stored uint64 `json:"stored_bytes"`
}

// UsageEntry is one row of a [Usage].
type UsageEntry struct {
	Kind UsageKind   `json:"kind"`           // what the entry counts
	Name ashlar.Name `json:"name,omitempty"` // depends on Kind
	UsageFigures
	// Frees is the stored data that deleting only this snapshot or emptying only this trash would free.
	// It is nil in the other views, and unless the report is complete.
	Frees *uint64 `json:"frees_bytes,omitempty"`
}

// Usage is a report of the used space.
type Usage struct {
	By    UsageView  `json:"by"`    // the view
	State UsageState `json:"state"` // which figures are known
	// Measured is the moment that the figures describe, and Age the time since then.
	Measured time.Time `json:"measured"`
	Age      float64   `json:"age_seconds"`
	// Measuring says that a measurement is in progress. Percent is its progress.
	Measuring bool `json:"measuring"`
	Percent   int  `json:"percent,omitempty"`

	Total   UsageFigures `json:"total"`   // a directory's total also counts the directory itself
	Entries []UsageEntry `json:"entries"` // the largest first

	// MissingGroups counts the placement groups that could not be measured. Stored omits their data.
	MissingGroups int `json:"missing_groups,omitempty"`
	// Sampled says that a sample was used to divide the data of large files among their snapshots or clones.
	Sampled bool `json:"sampled,omitempty"`
	// Condensed says that the cluster has too many directories to measure each. Small ones may then
	// count as files of their parent.
	Condensed bool `json:"condensed,omitempty"`
}
