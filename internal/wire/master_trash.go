package wire

import (
	"math"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The messages of the trash. All requests are bodies of an Operation, and only
// administrators may send them. docs/internals/protocol/trash.md describes their use.

// Limits of these messages.
const (
	TrashPageMax  = 4096 // entries in one TrashPage
	TrashBatchMax = 512  // entries in one TrashBatch
	TrashGapsMax  = 1024 // directories whose purged entries a volume counts
	trashPathMax  = 2 * ashlar.PathMax
)

// TrashImageXattr is the extended attribute that admits a file of a pool's image volume to the trash.
// For an image, its value is the image's document. For a snapshot, it is the image's UUID.
const TrashImageXattr = "trusted.ashlar.image"

// SetTrash sets how long a volume keeps deleted files, in nanoseconds. 0 turns its trash off. Answer: Empty.
//
//wire:message 920 change
type SetTrash struct {
	Volume    string `wire:"nameMax"`
	Retention int64
}

// ListTrash lists the entries at or below Path, newest first. Answer: TrashPage.
//
//wire:message 921
type ListTrash struct {
	Volume ashlar.VolumeID
	Path   string `wire:"trashPathMax"`
	// Since and Until bound the time of deletion, in nanoseconds since 1970. 0 is no bound.
	Since, Until int64
	// Before is 0 for the first page, and otherwise the Next of the previous page.
	Before uint64
}

// TrashEntry is one deleted name.
type TrashEntry struct {
	ID            uint64 // rises with each deletion in the volume
	Path          string `wire:"trashPathMax"`
	Inode, Parent ashlar.Inode
	Type          ashlar.FileType
	Size          uint64
	Owner         uint32
	Deleted       int64  // nanoseconds since 1970
	DeletedBy     uint32 // user ID
	// Damaged says that the file has data in a placement group that was given up.
	Damaged bool
	// Image is the value of TrashImageXattr in a pool's image volume.
	Image []byte `wire:"ashlar.XattrValueMax"`
}

// TrashPage is a part of a listing. It can be empty although more follows. Next is 0 after the last page.
//
//wire:message 922
type TrashPage struct {
	Entries []TrashEntry `wire:"TrashPageMax"`
	Next    uint64
}

// ListRemovals is ListTrash with the circumstances of each entry. Answer: RemovalPage.
//
//wire:message 1800
type ListRemovals struct{ ListTrash }

// Removal is a TrashEntry with the facts that tell one deletion of a tree from another.
type Removal struct {
	TrashEntry
	// Created and Removed are the times at which the file was created and the name was removed. Unlike
	// Deleted, they do not include the time that a client has buffered the change.
	Created, Removed int64
	Deleter          uint32 // as in Remove
	// Siblings is the number of names that the directory had afterwards.
	Siblings uint64
	// Replaced says that a rename or an upload has given the name to another file.
	Replaced bool
	// ParentDeleted says that the directory was deleted afterwards. It may have been restored since.
	ParentDeleted bool
	// Left says that a restore has left the entry in the trash. It is not set for an entry that has the
	// path of the request, if that path is free.
	Left bool
}

// RemovalPage is as TrashPage.
//
//wire:message 1801
type RemovalPage struct {
	Entries []Removal `wire:"TrashPageMax"`
	Next    uint64
}

// TrashBatch names entries of one volume's trash.
type TrashBatch struct {
	Volume ashlar.VolumeID
	IDs    []uint64 `wire:"TrashBatchMax"`
	// Path and Total describe the whole job for the event log. Only its first batch has a Total.
	Path  string `wire:"trashPathMax"`
	Total uint64
}

// RestoreTrash gives entries their names back, in order. It also restores the deleted directories above
// them. If To is set, the first entry gets that path instead of its own. Answer: TrashResults.
//
//wire:message 923 change
type RestoreTrash struct {
	TrashBatch
	To string `wire:"trashPathMax"`
}

// EmptyTrash deletes entries permanently. Answer: TrashResults.
//
//wire:message 924 change
type EmptyTrash struct{ TrashBatch }

// LeaveInTrash marks entries as older than the deletion that a restore undoes. A repeated restore
// then leaves them too. Answer: TrashResults.
//
//wire:message 1802 change
type LeaveInTrash struct{ TrashBatch }

// TrashResult is the outcome for one entry of a TrashBatch.
type TrashResult uint8

// The outcomes.
const (
	TrashDone    TrashResult = iota // the entry was restored, deleted or marked
	TrashMissing                    // the entry is not in the trash any more
	TrashTaken                      // another file has the name, or the name of a directory above it
	TrashMerged                     // a directory has the name, and receives the contents of this directory
)

// TrashResults has the outcomes for the first entries of a TrashBatch, at least one. The others did not
// fit into the commit, and must be sent again.
//
//wire:message 925
type TrashResults struct {
	Results []TrashResult `wire:"TrashBatchMax"`
}

// RestoreVolume takes a deleted volume out of the trash, and gives it a name. Answer: Empty.
//
//wire:message 926 change
type RestoreVolume struct {
	Volume ashlar.VolumeID
	Name   string `wire:"nameMax"`
}

// EraseVolume deletes a volume in the trash permanently. Answer: Empty.
//
//wire:message 927 change
type EraseVolume struct{ Volume ashlar.VolumeID }

// ListTrashGaps asks for the purged entries that a restore of a selection would miss. It ignores Before.
// Answer: TrashGaps.
//
//wire:message 928
type ListTrashGaps struct{ ListTrash }

// TrashGap counts the purged entries below a directory.
type TrashGap struct {
	Dir     ashlar.Inode
	Entries uint64
}

// TrashGaps answers ListTrashGaps.
//
//wire:message 929
type TrashGaps struct {
	List []TrashGap `wire:"TrashGapsMax"`
}

// DeleterOwner is the deleter of a journal or lock file that the process which created it has removed
// again, while nobody listed the directory. A recursive deletion lists it first.
const DeleterOwner uint32 = math.MaxUint32

// DatabaseOf returns the name of the database if name is that of an SQLite journal.
func DatabaseOf(name string) (database string, isJournal bool) {
	for _, suffix := range [...]string{"-journal", "-wal", "-shm"} {
		if database, ok := strings.CutSuffix(name, suffix); ok {
			return database, true
		}
	}
	return "", false
}

// IsLockName reports whether name is a common name of a lock file. Some ordinary files have such names too.
func IsLockName(name string) bool {
	for _, suffix := range [...]string{".lock", ".lck", ".pid", ".swp"} {
		if strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return strings.HasPrefix(name, "~$") || strings.HasPrefix(name, ".~lock.") // Microsoft Office and LibreOffice
}
