package wire

import "github.com/ashlarfs/ashlar"

// The messages of the trash, since 0.10.0. All requests are bodies of an Operation, and only
// administrators may send them. docs/internals/protocol/trash.md describes their use.
const (
	kindSetTrash      Kind = 920
	kindListTrash     Kind = 921
	kindTrashPage     Kind = 922
	kindRestoreTrash  Kind = 923
	kindEmptyTrash    Kind = 924
	kindTrashResults  Kind = 925
	kindRestoreVolume Kind = 926
	kindEraseVolume   Kind = 927
	kindListTrashGaps Kind = 928 // since 0.12.0
	kindTrashGaps     Kind = 929
	kindListRemovals  Kind = 1800 // since 0.16.0
	kindRemovalPage   Kind = 1801
	kindLeaveInTrash  Kind = 1802
)

var (
	_ = registerChange[SetTrash]()
	_ = register[ListTrash]()
	_ = register[TrashPage]()
	_ = registerChange[RestoreTrash]()
	_ = registerChange[EmptyTrash]()
	_ = register[TrashResults]()
	_ = registerChange[RestoreVolume]()
	_ = registerChange[EraseVolume]()
	_ = register[ListTrashGaps]()
	_ = register[TrashGaps]()
	_ = register[ListRemovals]()
	_ = register[RemovalPage]()
	_ = registerChange[LeaveInTrash]()
)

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
type SetTrash struct {
	Volume    string
	Retention int64
}

// Kind implements Message.
func (*SetTrash) Kind() Kind { return kindSetTrash }

// Fields implements Message.
func (m *SetTrash) Fields(c *Codec) {
	Text(c, &m.Volume, nameMax)
	I64(c, &m.Retention)
}

// ListTrash lists the entries at or below Path, newest first. Answer: TrashPage.
type ListTrash struct {
	Volume ashlar.VolumeID
	Path   string
	// Since and Until bound the time of deletion, in nanoseconds since 1970. 0 is no bound.
	Since, Until int64
	// Before is 0 for the first page, and otherwise the Next of the previous page.
	Before uint64
}

// Kind implements Message.
func (*ListTrash) Kind() Kind { return kindListTrash }

// Fields implements Message.
func (m *ListTrash) Fields(c *Codec) {
	U32(c, &m.Volume)
	Text(c, &m.Path, trashPathMax)
	I64(c, &m.Since)
	I64(c, &m.Until)
	U64(c, &m.Before)
}

// TrashEntry is one deleted name.
type TrashEntry struct {
	ID            uint64 // rises with each deletion in the volume
	Path          string
	Inode, Parent ashlar.Inode
	Type          ashlar.FileType
	Size          uint64
	Owner         uint32
	Deleted       int64  // nanoseconds since 1970
	DeletedBy     uint32 // user ID
	// Damaged says that the file has data in a placement group that was given up.
	Damaged bool
	// Image is the value of TrashImageXattr in a pool's image volume.
	Image []byte
}

func codeTrashEntry(c *Codec, e *TrashEntry) {
	U64(c, &e.ID)
	Text(c, &e.Path, trashPathMax)
	U64(c, &e.Inode)
	U64(c, &e.Parent)
	U8(c, &e.Type)
	U64(c, &e.Size)
	U32(c, &e.Owner)
	I64(c, &e.Deleted)
	U32(c, &e.DeletedBy)
	Bool(c, &e.Damaged)
	Blob(c, &e.Image, ashlar.XattrValueMax)
}

// TrashPage is a part of a listing. It can be empty although more follows. Next is 0 after the last page.
type TrashPage struct {
	Entries []TrashEntry
	Next    uint64
}

// Kind implements Message.
func (*TrashPage) Kind() Kind { return kindTrashPage }

// Fields implements Message.
func (m *TrashPage) Fields(c *Codec) {
	List(c, &m.Entries, TrashPageMax, codeTrashEntry)
	U64(c, &m.Next)
}

// ListRemovals is ListTrash with the circumstances of each entry. Answer: RemovalPage.
type ListRemovals struct{ ListTrash }

// Kind implements Message.
func (*ListRemovals) Kind() Kind { return kindListRemovals }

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
type RemovalPage struct {
	Entries []Removal
	Next    uint64
}

// Kind implements Message.
func (*RemovalPage) Kind() Kind { return kindRemovalPage }

// Fields implements Message.
func (m *RemovalPage) Fields(c *Codec) {
	List(c, &m.Entries, TrashPageMax, func(c *Codec, r *Removal) {
		codeTrashEntry(c, &r.TrashEntry)
		I64(c, &r.Created)
		I64(c, &r.Removed)
		U32(c, &r.Deleter)
		U64(c, &r.Siblings)
		Bool(c, &r.Replaced)
		Bool(c, &r.ParentDeleted)
		Bool(c, &r.Left)
	})
	U64(c, &m.Next)
}

// TrashBatch names entries of one volume's trash.
type TrashBatch struct {
	Volume ashlar.VolumeID
	IDs    []uint64
	// Path and Total describe the whole job for the event log. Only its first batch has a Total.
	Path  string
	Total uint64
}

func (m *TrashBatch) fields(c *Codec) {
	U32(c, &m.Volume)
	U64s(c, &m.IDs, TrashBatchMax)
	Text(c, &m.Path, trashPathMax)
	U64(c, &m.Total)
}

// RestoreTrash gives entries their names back, in order. It also restores the deleted directories above
// them. If To is set, the first entry gets that path instead of its own. Answer: TrashResults.
type RestoreTrash struct {
	TrashBatch
	To string
}

// Kind implements Message.
func (*RestoreTrash) Kind() Kind { return kindRestoreTrash }

// Fields implements Message.
func (m *RestoreTrash) Fields(c *Codec) {
	m.fields(c)
	Text(c, &m.To, trashPathMax)
}

// EmptyTrash deletes entries permanently. Answer: TrashResults.
type EmptyTrash struct{ TrashBatch }

// Kind implements Message.
func (*EmptyTrash) Kind() Kind { return kindEmptyTrash }

// Fields implements Message.
func (m *EmptyTrash) Fields(c *Codec) { m.fields(c) }

// LeaveInTrash marks entries as older than the deletion that a restore undoes. A repeated restore
// then leaves them too. Answer: TrashResults.
type LeaveInTrash struct{ TrashBatch }

// Kind implements Message.
func (*LeaveInTrash) Kind() Kind { return kindLeaveInTrash }

// Fields implements Message.
func (m *LeaveInTrash) Fields(c *Codec) { m.fields(c) }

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
type TrashResults struct{ Results []TrashResult }

// Kind implements Message.
func (*TrashResults) Kind() Kind { return kindTrashResults }

// Fields implements Message.
func (m *TrashResults) Fields(c *Codec) {
	List(c, &m.Results, TrashBatchMax, func(c *Codec, r *TrashResult) { U8(c, r) })
}

// RestoreVolume takes a deleted volume out of the trash, and gives it a name. Answer: Empty.
type RestoreVolume struct {
	Volume ashlar.VolumeID
	Name   string
}

// Kind implements Message.
func (*RestoreVolume) Kind() Kind { return kindRestoreVolume }

// Fields implements Message.
func (m *RestoreVolume) Fields(c *Codec) {
	U32(c, &m.Volume)
	Text(c, &m.Name, nameMax)
}

// EraseVolume deletes a volume in the trash permanently. Answer: Empty.
type EraseVolume struct{ Volume ashlar.VolumeID }

// Kind implements Message.
func (*EraseVolume) Kind() Kind { return kindEraseVolume }

// Fields implements Message.
func (m *EraseVolume) Fields(c *Codec) { U32(c, &m.Volume) }

// ListTrashGaps asks for the purged entries that a restore of a selection would miss. It ignores Before.
// Answer: TrashGaps.
type ListTrashGaps struct{ ListTrash }

// Kind implements Message.
func (*ListTrashGaps) Kind() Kind { return kindListTrashGaps }

// TrashGap counts the purged entries below a directory.
type TrashGap struct {
	Dir     ashlar.Inode
	Entries uint64
}

// TrashGaps answers ListTrashGaps.
type TrashGaps struct {
	List []TrashGap
}

// Kind implements Message.
func (*TrashGaps) Kind() Kind { return kindTrashGaps }

// Fields implements Message.
func (m *TrashGaps) Fields(c *Codec) {
	List(c, &m.List, TrashGapsMax, func(c *Codec, g *TrashGap) {
		U64(c, &g.Dir)
		U64(c, &g.Entries)
	})
}
