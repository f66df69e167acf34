package wire

import (
	"time"

	"github.com/ashlarfs/ashlar"
)

// Limits of lists in this conversation.
const (
	DisksMax     = 256 // of one chunkserver
	LabelsMax    = 32
	FencesMax    = 16384
	PoolsMax     = 1024
	LayersMax    = 4096 // in one DeleteLayers
	cutsMax      = 4 * ashlar.StripeWidthMax
	nodeGroups   = 8192 // of one chunkserver
	labelTextMax = 255
)

// UUID identifies a disk or a data directory for life.
type UUID = [16]byte

// StalledPrefix begins DiskInfo.Error and ReportDisk.Reason of a disk that does not
// answer. It is taken back when it does.
const StalledPrefix = "stalled: "

// Life numbers a registration of a disk, and parts of one: N is one above that of the
// last which the masters answered. Nonce is random, so that two that follow the same
// one, of a disk and of an image of it, differ.
type Life struct{ N, Nonce uint32 }

// DiskInfo is what a chunkserver tells of a disk. Owner counts the times the
// disk was opened. Life exposes a disk that was copied, or put back to what it had been.
type DiskInfo struct {
	UUID   UUID
	Path   string `wire:"ashlar.PathMax"`
	Total  uint64
	Free   uint64 // for new data, the reserve taken off
	Chunks uint64
	Owner  uint64
	Life   Life
	Labels []string `wire:"LabelsMax,labelTextMax"`
	Error  string   `wire:"textMax"` // why the disk is detached, "" if it serves
	// Damaged counts blocks found with a bad checksum, Repaired those mended.
	Damaged, Repaired uint64
	// Inherited is how many of the damaged came so from another disk: no copy was good.
	Inherited uint64
}

// Register announces a new incarnation of a chunkserver (logged). UUID is
// that of its data directory: a second process under the same name with
// another UUID is refused while the first lives, and a newer incarnation of
// the same UUID proves the older one dead, because the directory is locked.
//
//wire:message 128
type Register struct {
	Name        string `wire:"ashlar.NameMax"`
	UUID        UUID
	Addr        string `wire:"textMax"`
	Rack        string `wire:"labelTextMax"`
	Incarnation ashlar.Incarnation
	// Process is the incarnation that the process names in its handshakes,
	// liveness connections included; 0 if there are none.
	Process ashlar.Incarnation
	Disks   []DiskInfo `wire:"DisksMax"`
}

// RegisterReply gives the chunkserver its node number, session and lease, and
// its disks their numbers, in the order of Register.Disks. The chunkserver
// holds the fence list in Fences before it serves anybody.
//
//wire:message 129
type RegisterReply struct {
	Node    ashlar.NodeID
	Session ashlar.SessionID
	LeaseMs uint32
	DeadMs  uint32
	RenewMs uint32
	Term    uint64
	Time    int64 // masters' time, nanoseconds since 1970
	History ashlar.History
	Disks   []ashlar.DiskID `wire:"DisksMax"`
	// Lives are the last registrations that the masters know of these disks. One that
	// is not what was told is of a disk that is older than it was: what it has counts
	// for nothing, and it goes on from that number.
	Lives  []Life     `wire:"DisksMax"`
	Fences []Fence    `wire:"FencesMax"`
	Watch  WatchReply // the groups it belongs to now
}

// Fence names a session that is lost: none of its requests may be applied.
type Fence struct {
	Session ashlar.SessionID
	// Revision orders fences; an acknowledgement covers all up to one.
	Revision uint64
}

// SyncProgress tells how far the catch-up of one member is.
type SyncProgress struct {
	Group ashlar.PGID
	Disk  ashlar.DiskID
	Bytes uint64 // sent since the catch-up began
	Left  uint64 // estimate of bytes to go
}

// Silence tells for how long a member was not reached by its primary.
type Silence struct {
	Group ashlar.PGID
	Disk  ashlar.DiskID
	Ms    uint64
}

// GroupSize is how many bytes the chunkserver has of a group, measured some
// time ago.
type GroupSize struct {
	Group ashlar.PGID
	Bytes uint64
}

// SizesMax is the most sizes in one ServerRenew; they take turns.
const SizesMax = 64

// ServerRenew is the heartbeat of a chunkserver; not logged. Synced is the
// total of bytes it has sent to syncing members since it started.
//
//wire:message 130
type ServerRenew struct {
	Session     ashlar.SessionID
	Incarnation ashlar.Incarnation
	Disks       []DiskInfo     `wire:"DisksMax"`
	Progress    []SyncProgress `wire:"nodeGroups"`
	Sizes       []GroupSize    `wire:"SizesMax"`
	Synced      uint64
	// EndMs is how long it will take, once the last byte was sent, until the members
	// that are brought up to date from here are in-sync, in milliseconds: an estimate.
	EndMs uint32
	Wall  int64 // its time of day, nanoseconds since 1970
	// Silent are the members of groups led there that are not reached.
	Silent []Silence `wire:"nodeGroups"`
	// Total and Free are of the file system with the node's data directory; 0 if that
	// is not known.
	Total, Free uint64
}

// ClockSkewMax is how far two times of day may differ before one of them counts as wrong.
// Leases do not depend on it.
const ClockSkewMax = time.Minute

// ServerRenewReply renews the lease, counted from when the renewal was sent.
//
//wire:message 131
type ServerRenewReply struct {
	LeaseMs uint32
	Term    uint64
	Time    int64
}

// Watch waits until something that concerns the chunkserver is newer than
// Revision, at most half a lease, and is answered with WatchReply. A
// chunkserver keeps one outstanding. Revisions are log indexes and so go on
// under a new leader.
//
//wire:message 132
type Watch struct {
	Session  ashlar.SessionID
	Revision uint64
}

// WatchReply carries all groups that the chunkserver has a member of, and the
// whole fence list, as of Revision. Data of any other group on its disks has
// no owner and may be deleted.
//
//wire:message 133
type WatchReply struct {
	Revision uint64
	Groups   []ashlar.Group `wire:"nodeGroups"`
	Fences   []Fence        `wire:"FencesMax"`
	// Rules names the pools whose rules are not the defaults.
	Rules []PoolRule `wire:"PoolsMax"`
}

// PoolRule is what a chunkserver has to know of a pool. Copies is how many
// in-sync members a group must have for its primary to acknowledge a write or
// a sync. RepairBytes is how many bytes a second each chunkserver may send to
// bring members up to date, 0 for the default; nothing is sent while Paused.
type PoolRule struct {
	Pool        uint32
	Copies      uint8
	RepairBytes uint64
	Paused      bool
}

// Fenced acknowledges all fences up to Revision: every request that had been
// admitted from those sessions is applied on all in-sync members or is
// certain never to be (I-7). Answer: Empty.
//
//wire:message 134
type Fenced struct {
	Session  ashlar.SessionID
	Revision uint64
}

// ReportMember is a primary's report that a member did not answer within a
// second or failed; the masters decide. Answer: Empty.
//
//wire:message 135
type ReportMember struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
	Disk    ashlar.DiskID
	Reason  string `wire:"textMax"`
}

// ReportSynced is a primary's word that a syncing member has everything and
// has made it durable: it may become in-sync. Answer: Empty.
//
//wire:message 136
type ReportSynced struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
	Disk    ashlar.DiskID
}

// ReportDisk says that a disk of the chunkserver failed and is detached.
// Answer: Empty.
//
//wire:message 137
type ReportDisk struct {
	Session ashlar.SessionID
	Disk    ashlar.DiskID
	Reason  string `wire:"textMax"`
}

// Cut raises the generation of an object in one group (I-10) and, with
// Truncate, cuts its chunks: the chunks in Cuts to their lengths, and every
// other chunk at or above From away. It is sent by the leader to the primary,
// which drains admitted requests of lower generations, has every member
// record the generation durably and cut, and answers Empty. The primary sends
// the same message on to members with Disk set. With Heads nobody writes to the
// layer any more: it is frozen, and the Heads lie over it from now on.
//
//wire:message 138
type Cut struct {
	Disk     ashlar.DiskID // 0: addressed to the primary
	Group    ashlar.PGID
	Epoch    ashlar.Epoch
	Layer    ashlar.LayerID
	Gen      ashlar.Generation
	Truncate bool
	From     uint32
	Cuts     []ChunkCut       `wire:"cutsMax"`
	Heads    []ashlar.LayerID `wire:"HeadsMax"`
	// Term is that of the leader that sends it. A chunkserver that has heard of
	// a later one refuses it: its sender was paused or cut off.
	Term uint64
}

// ChunkCut is the new length of one chunk, in bytes.
type ChunkCut struct {
	Chunk uint32
	Len   uint32
}

// DeleteLayers removes every chunk of the layers from a group for good. Sent
// by the leader to the primary, which passes it on with Disk set. Answer:
// Empty when every member that is not offline has done it.
//
//wire:message 139
type DeleteLayers struct {
	Disk   ashlar.DiskID
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Layers []ashlar.LayerID `wire:"LayersMax"`
	Term   uint64           // as in Cut
}

// Yield asks a live primary to consent to a change that takes the primary's
// seat from it: it stops admitting requests of Epoch, finishes those it
// admitted, and answers Empty. It serves again when told of a higher epoch in
// which it is primary, or when Resume is sent (the change did not happen).
//
//wire:message 140
type Yield struct {
	Group  ashlar.PGID
	Epoch  ashlar.Epoch
	Resume bool
	Term   uint64 // as in Cut
}

// Scrub asks about a manual scrub. With Start, it begins a pass over the groups that the chunkserver
// leads, unless a pass is running. If Disk is set, the pass covers only the groups with a replica on
// that disk. Answer: ScrubReply.
//
//wire:message 141
type Scrub struct {
	Start bool
	Disk  ashlar.DiskID
}

// ScrubReply tells how far the current or last pass is.
//
//wire:message 142
type ScrubReply struct {
	Running  bool
	Passes   uint64 // finished since the process started
	Chunks   uint64 // verified in this pass
	Total    uint64 // to verify in this pass
	Bytes    uint64
	Damaged  uint64 // blocks with a bad checksum, or that differ between members
	Repaired uint64
	// Skipped is how many chunks could not be compared, because their group was
	// unavailable or a replica did not answer.
	Skipped uint64
}
