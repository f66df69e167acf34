// Package placement decides where data lives: pools, nodes, disks and
// placement groups, their slots and epochs, what to create, replace, drain
// and balance, and in which order. Only it changes a group, and every change
// of a group raises its epoch (I-4).
//
// It is pure: everything it knows comes from the Tx and from Facts, everything
// it decides goes to the Tx. It sends nothing; what needs a chunkserver's
// consent is returned as a Yield for the caller to drive. A tick decides from a View
// and returns a Plan, which the caller applies in small batches.
//
// # Rules kept here
//
//   - A group never loses its last in-sync slot (I-5), unless an administrator accepts
//     the loss (loss.go).
//   - A slot is taken from a live primary only after its consent; NodesDown is
//     called only when the lease of those nodes is surely over (I-6).
//   - A new incarnation of a chunkserver leaves every in-sync set, unless it is
//     the last that has the data; then the group is marked LastCopy.
//   - A replica outside the in-sync set joins it without a catch-up only if it is
//     up to date: the group was not changed since it left (uptodate.go).
//   - Replicas that share a failure domain count as one. The spare one is dropped only
//     when its replacement is in-sync (domains.go).
//   - Ids of nodes, disks and groups are never reused.
//
// # Locks and crashes
//
// There are no locks; callers serialise. State survives as the Tx does.
package placement

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// Tx is the state.
type Tx = key.Tx

// Numbers that decide how groups are made and moved.
const (
	// GroupsPerDisk is the number of slots that each pool should have on a disk. A disk with more
	// than largeDisk bytes has GroupsPerLargeDisk, so that its groups stay small enough to copy.
	GroupsPerDisk      = 16
	GroupsPerLargeDisk = 64
	largeDisk          = 4 << 40
	// GroupsMax is the most groups of a cluster.
	GroupsMax = 65536
	// entryGroupsMax is the most groups whose records one log entry can change.
	entryGroupsMax = 4096
	// QuietTime is how long the set of disks must have been still before
	// groups are made.
	QuietTime = 500 * time.Millisecond
	// ShortTime is how long a pool waits for more failure domains before it
	// makes groups with fewer slots than it wants.
	ShortTime = 10 * time.Second
	// RetryTime is how long after a slot became in-sync, and failed on a live
	// disk, it is tried again at the earliest: clients waited for it. It is
	// doubled with each failure in a row, up to RetryMax, and begins anew with the
	// node's process.
	RetryTime = time.Second
	RetryMax  = 30 * time.Second
	// CalmTime without failure forgets a slot's earlier failures.
	CalmTime = time.Minute
	// RepairAfterDefault is how long a disk may be away before its slots are
	// given to others.
	RepairAfterDefault = 10 * time.Minute
	// RepairBytesDefault is how many bytes a second a chunkserver sends to
	// replicas that are brought up to date.
	RepairBytesDefault = 200 << 20
	// DamagedMax is how many more damaged blocks than the last time make a disk
	// be drained.
	DamagedMax = 32
	// unevenUse is by how much of their size the fullest and the emptiest disk
	// may differ in use before data is moved.
	unevenUse = 0.05
	// LevelTime is how long after a disk has received a replica its reported use counts again.
	LevelTime = 250 * time.Millisecond
	// unevenPercent is by how much the fullest disk's slots may exceed the
	// mean before one is moved.
	unevenPercent = 20
)

// Facts are what decisions need to know beside the state.
type Facts struct {
	// Now is the operation time, nanoseconds since 1970.
	Now int64
	// RepairAfter is how long a disk may be away before it is replaced; 0
	// means RepairAfterDefault.
	RepairAfter time.Duration
	// Usage tells the space of a disk as of its last report.
	Usage func(ashlar.DiskID) (Usage, bool)
	// Size tells how many bytes a group has on each disk, if that was measured;
	// nil if nobody knows.
	Size func(ashlar.PGID) (uint64, bool)
	// Damaged tells how many damaged blocks were found on a disk since it was
	// opened, but for those that were copied so from another; nil if nobody knows.
	Damaged func(ashlar.DiskID) uint64
	// Silent tells for how long a group's primary has not reached the replica on a disk,
	// 0 if it does; nil if nobody knows.
	Silent func(ashlar.PGID, ashlar.DiskID) time.Duration
	// Slow reports whether a disk, or the network link of its node, is slow; nil if nobody knows.
	Slow func(ashlar.DiskID) bool
	// Cold returns the reports about the cold tier of a pool. It may be nil.
	Cold func(pool uint32) ColdData
}

// Usage is the fill of a disk, in bytes; Free has the reserve taken off, of which Kept is
// for what clients have closed and not written. At is the operation time of the report.
type Usage struct {
	Total, Free uint64
	Kept        uint64
	At          int64
	// Reserve and Inodes are 0 until the chunkserver reports them. Inodes is also 0 if the file
	// system has no limit. Both numbers of inodes exclude their reserve.
	Reserve, Inodes, FreeInodes uint64
	// Chunks includes the chunks of replicas that the disk keeps after they were replaced.
	Chunks uint64
}

// RepairTime is how long a disk of a pool may be away before it is replaced.
func (f *Facts) RepairTime(p *Pool) time.Duration {
	switch {
	case p != nil && p.RepairAfter > 0:
		return time.Duration(p.RepairAfter)
	case f.RepairAfter > 0:
		return f.RepairAfter
	}
	return RepairAfterDefault
}

func (f *Facts) usage(d ashlar.DiskID) (Usage, bool) {
	if f.Usage == nil {
		return Usage{}, false
	}
	return f.Usage(d)
}

func (f *Facts) silent(g *Group, i int) time.Duration {
	if f.Silent == nil {
		return 0
	}
	return f.Silent(g.ID, g.Members[i].Disk)
}

// since tells whether d has passed since t.
func (f *Facts) since(t int64, d time.Duration) bool { return f.Now-t >= int64(d) }

// Yield asks for the consent of a group's live primary; when it has been
// given (or the primary's lease is over), the caller calls Rotate.
type Yield struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Node  ashlar.NodeID // of the primary
	To    ashlar.DiskID // of the next primary; 0 for any
}

func fail(op string, kind ashlar.Kind, subject, detail string) error {
	if detail == "" {
		return ashlar.E(op, kind, subject, nil)
	}
	return ashlar.E(op, kind, subject, text(detail))
}

type text string

func (t text) Error() string { return string(t) }
