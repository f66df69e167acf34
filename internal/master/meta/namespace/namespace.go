package namespace

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CookieFirst is the cookie of the first name made in a directory; those
// below it are free for "." and "..".
const CookieFirst = 3

// XattrsMax limits the extended attributes of one inode, except for uncountedXattrs.
const XattrsMax = 1024

// OpenTable tells who has a file open: the leader's memory. While it is not
// complete yet (a new leader still collecting hellos) it answers true.
type OpenTable interface {
	// IsOpen tells whether any session has the inode open.
	IsOpen(ino ashlar.Inode) bool
	// OpenElsewhere tells whether a session other than by has it open.
	OpenElsewhere(ino ashlar.Inode, by ashlar.SessionID) bool
}

// Placer chooses groups for new data of a pool: at most n, at least one
// unless it fails. The same seed and state give the same choice. If all are full it
// fails with NoSpace and returns some nevertheless.
type Placer interface {
	Choose(pool uint32, n int, seed uint64) ([]ashlar.PGID, error)
}

// Space tells a pool's space in bytes of user data.
type Space interface {
	Space(pool uint32) (total, free uint64)
	// FreeInodes returns how many more files with data the pool's disks can store, or math.MaxUint64.
	FreeInodes(pool uint32) uint64
	// Allow returns how much a session may have closed and not written, at any moment of
	// the next time.
	Allow(pool uint32, to ashlar.SessionID) (bytes uint64, d time.Duration)
}

// Env is what an evaluation knows beyond the state.
type Env struct {
	Now    int64 // time of day, in nanoseconds since 1970; goes back only if the masters' clocks were wrong
	Opens  OpenTable
	Placer Placer
	Space  Space
	// LayerChangeDone, unless nil, reports whether all groups of a layer have made the change to a generation.
	LayerChangeDone func(ashlar.LayerID, ashlar.Generation) bool
	// Together has new files lie in the same group as those that their client made before
	// them: TogetherMax at most.
	Together bool
	// Uptime is the time for which the cluster has had a leader, in nanoseconds. It never jumps forward.
	Uptime int64
	// StepsMax, unless 0, lowers the limits on the work of one operation on a bucket. Tests set it.
	StepsMax int
	// Quotas, unless nil, records quotas that disappear with their directories.
	Quotas QuotaLog
	// Summarize, unless nil, asks the leader to call the function Summarize for a directory soon.
	Summarize func(ashlar.Inode)
	// Spreader, unless nil, gives large objects more than two segments.
	Spreader Spreader
	// Outgrown, unless nil, asks the leader to call NeedLayoutLimit for a file soon.
	Outgrown func(ashlar.Inode)
	// Sealed, unless 0, is the ID of the pending snapshot that the leader has taken for the operation.
	Sealed uint64
	// TrashRetention is the retention of a new volume's trash, in nanoseconds. 0 means no trash.
	TrashRetention int64
	// PutDocument writes a configuration record in the same transaction. Only a rollback uses it.
	PutDocument func(wire.Document) error
	// Discarded, unless nil, collects the data that the operation discards.
	Discarded *Discarded
}

// TogetherMax is how many files lie together: those of one directory on a disk (internal/chunkserver/chunkstore).
const TogetherMax = 128

// Call is one operation to evaluate.
type Call struct {
	Session ashlar.SessionID
	Cred    *ashlar.Cred
	Body    wire.Message
	By      *wire.Principal // the key that asks, nil for who administers
	// Client is as in wire.Operation.
	Client ashlar.Incarnation
	// Given is the number of the inode to be made, 0 for the next one.
	Given ashlar.Inode
}

func (o *Op) dispatch(body wire.Message) (wire.Message, bool, error) {
	reply, ok, err := o.read(body)
	if ok {
		return reply, true, err
	}
	switch m := body.(type) {
	case *wire.SetAttr:
		reply, err = o.setAttr(m)
	case *wire.Make:
		reply, err = o.make(m)
	case *wire.Link:
		reply, err = o.link(m)
	case *wire.CloneTogether:
		reply, err = o.cloneTogether(m)
	case *wire.Clone:
		reply, err = o.clone(m)
	case *wire.CloneInto:
		reply, err = o.cloneInto(m)
	case *wire.Remove:
		reply, err = o.remove(m)
	case *wire.Rename:
		reply, err = o.rename(m)
	case *wire.SetXattr:
		reply, err = o.setXattr(m)
	case *wire.RemoveXattr:
		reply, err = o.removeXattr(m)
	case *wire.Reserve:
		reply, err = o.reserve(m)
	case *wire.Commit:
		reply, err = o.commit(m)
	case *wire.Commits:
		reply, err = o.commits(m)
	case *wire.Grow:
		reply, err = o.grow(m)
	case *wire.Accessed:
		reply, err = o.accessed(m)
	case *wire.Journal:
		reply, err = o.journal(m)
	case *wire.JournalCommit:
		reply, err = o.journalCommit(m)
	case *wire.Replay:
		reply, err = o.replay(m)
	case *wire.ReserveInodes:
		reply, err = o.reserveInodes(m)
	case *wire.SetVolume:
		reply, err = o.setVolume(m)
	case *wire.CloneTemporary:
		reply, err = o.cloneTemporary(m)
	case *wire.LocateInodes:
		reply, err = o.locateInodes(m)
	case *wire.WatchVolume:
		reply, err = o.Snapshots().watchVolume(m)
	case *wire.AssignPool:
		reply, err = o.pools().assignPool(m)
	case *wire.GetPool:
		reply, err = o.pools().getPool(m)
	case *wire.ListDirectoryPools:
		reply, err = o.pools().listAssignments(m)
	case *wire.SetQuota:
		reply, err = o.quota().setQuota(m)
	case *wire.SetOwnerQuota:
		reply, err = o.owners().setOwnerQuota(m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// read dispatches the operations that carry no sequence.
func (o *Op) read(body wire.Message) (reply wire.Message, ok bool, err error) {
	switch m := body.(type) {
	case *wire.Lookup:
		reply, err = o.lookup(m)
	case *wire.GetAttr:
		reply, err = o.getAttr(m)
	case *wire.FindParent:
		reply, err = o.findParent(m)
	case *wire.FindPath:
		reply, err = o.findPath(m)
	case *wire.Readlink:
		reply, err = o.readlink(m)
	case *wire.Readdir:
		reply, err = o.readdir(m)
	case *wire.Open:
		reply, err = o.open(m)
	case *wire.Release:
		reply = &wire.Empty{}
	case *wire.GetXattr:
		reply, err = o.getXattr(m)
	case *wire.ListXattr:
		reply, err = o.listXattr(m)
	case *wire.GetXattrs:
		reply, err = o.getXattrs(m)
	case *wire.StatFS:
		reply, err = o.quota().statFS(m.Inode, false)
	case *wire.StatSpace:
		reply, err = o.quota().statFS(m.Inode, true)
	case *wire.GetSpaceReservation:
		reply, err = o.quota().getReservation(m)
	case *wire.GetQuotas:
		reply, err = o.quota().getQuotas(m)
	case *wire.GetOwnerQuotas:
		reply, err = o.owners().getOwnerQuotas(m)
	case *wire.GetFreeSpace:
		reply, err = o.owners().getQuotaSpace(m)
	case *wire.Access:
		reply, err = o.access(m)
	case *wire.FindVolume:
		reply, err = o.findVolume(m)
	case *wire.GetClock:
		reply = &wire.ClockReply{Cluster: o.Env.Now}
	case *wire.GetJournalKinds:
		reply = &wire.JournalKinds{Kinds: wire.JournalLinks | wire.JournalXattrs}
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// The change-log line is built by hand: it is made for every change.
