package wire

import "github.com/ashlarfs/ashlar"

// These messages let the masters know which replicas outside the in-sync set
// have missed no change. See docs/internals/protocol/cluster.md, "Up-to-date replicas".
const (
	kindTrackChanges Kind = 187
	kindReportChange Kind = 188
	kindCheckReplica Kind = 189

	kindTrackRebuilds Kind = 1198
)

var (
	_ = register[TrackChanges]()
	_ = register[ReportChange]()
	_ = register[CheckReplica]()
	_ = register[TrackRebuilds]()
)

// TrackChanges is a chunkserver's promise that one of its incarnations sends
// ReportChange. The chunkserver sends it before Register, and again to each new
// leader. With Incarnation 0 it promises nothing and only tests whether the leader
// knows the message. Answer: Empty.
type TrackChanges struct {
	Node        UUID // of the data directory
	Incarnation ashlar.Incarnation
	// Unclean lists, before Register, the disks that may have lost writes. The
	// leader delays its answer briefly so that clean replicas register first.
	Unclean []UUID
}

// Kind implements Message.
func (*TrackChanges) Kind() Kind { return kindTrackChanges }

// Fields implements Message.
func (m *TrackChanges) Fields(c *Codec) {
	Fixed(c, m.Node[:])
	U64(c, &m.Incarnation)
	List(c, &m.Unclean, DisksMax, func(c *Codec, u *UUID) { Fixed(c, u[:]) })
}

// TrackRebuilds follows TrackChanges, and lists the disks that have rebuilt their catalogs. The leader
// delays its answer briefly so that the other unclean replicas register first. Since 0.14.0. Answer: Empty.
type TrackRebuilds struct {
	Node  UUID // of the data directory
	Disks []UUID
}

// Kind implements Message.
func (*TrackRebuilds) Kind() Kind { return kindTrackRebuilds }

// Fields implements Message.
func (m *TrackRebuilds) Fields(c *Codec) {
	Fixed(c, m.Node[:])
	List(c, &m.Disks, DisksMax, func(c *Codec, u *UUID) { Fixed(c, u[:]) })
}

// ReportChange says that a primary is making the first change of an epoch in
// which some member is not in-sync, or that a catch-up is about to modify the
// sender's replica. The change completes only after the answer.
// Answer: Empty, or WrongEpoch if the group has a later epoch.
type ReportChange struct {
	Session ashlar.SessionID
	Group   ashlar.PGID
	Epoch   ashlar.Epoch
}

// Kind implements Message.
func (*ReportChange) Kind() Kind { return kindReportChange }

// Fields implements Message.
func (m *ReportChange) Fields(c *Codec) {
	U64(c, &m.Session)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}

// CheckReplica is the leader's question to a member that missed no change: does it
// still hold everything that it held when it left the in-sync set? Answer: Empty if
// it does, Stale if it may not.
type CheckReplica struct {
	Disk  ashlar.DiskID
	Group ashlar.PGID
	Epoch ashlar.Epoch
}

// Kind implements Message.
func (*CheckReplica) Kind() Kind { return kindCheckReplica }

// Fields implements Message.
func (m *CheckReplica) Fields(c *Codec) {
	U32(c, &m.Disk)
	U32(c, &m.Group)
	U64(c, &m.Epoch)
}
