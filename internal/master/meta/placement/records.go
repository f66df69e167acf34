package placement

import (
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The records; each begins with its version and holds the fields that its
// Fields method codes, in that order. docs/internals/format/metadata.md repeats them.
const (
	recordV1 = 1
	nodeV2   = 2
	poolV2   = 2
	diskV3   = 3
)

const (
	textMax  = 4096
	slotsMax = 2 * ashlar.ReplicasMax
)

// Pool is a class of storage: which disks, how many replicas, how far apart.
type Pool struct {
	ID       uint32
	Name     string
	Replicas uint8
	WriteMin uint8
	Domain   ashlar.Domain
	Labels   []string // every one must be on a disk for it to be used
	// RepairBytes bounds what each chunkserver sends for repair, bytes a
	// second; 0 means RepairBytesDefault. RepairAfter is how long a disk may be
	// away, nanoseconds; 0 means the masters' configuration.
	RepairBytes uint64
	RepairAfter int64
	Paused      bool // nothing is repaired or moved

	Choice Choice // a record of its own
}

func (p *Pool) Fields(c *wire.Codec) {
	key.Version(c, poolV2)
	wire.U32(c, &p.ID)
	wire.Text(c, &p.Name, ashlar.NameMax)
	wire.U8(c, &p.Replicas)
	wire.U8(c, &p.WriteMin)
	wire.U8(c, &p.Domain)
	codeLabels(c, &p.Labels)
	wire.U64(c, &p.RepairBytes)
	wire.I64(c, &p.RepairAfter)
	wire.Bool(c, &p.Paused)
}

func codeLabels(c *wire.Codec, l *[]string) {
	wire.List(c, l, wire.LabelsMax, func(c *wire.Codec, s *string) { wire.Text(c, s, textMax) })
}

// Node is a chunkserver. Up says that Incarnation holds a session; it turns
// false only when the lease of that incarnation is surely over (I-6).
type Node struct {
	ID          ashlar.NodeID
	Name        string
	UUID        wire.UUID
	Addr        string
	Rack        string
	Incarnation ashlar.Incarnation
	Process     ashlar.Incarnation // that serves the incarnation, 0 if it has no liveness connection
	Session     ashlar.SessionID
	Up          bool
	Since       int64 // when Up last changed
	Drain       bool
	Fenced      uint64 // it has acknowledged every fence up to this revision (I-7)
}

func (n *Node) Fields(c *wire.Codec) {
	key.Version(c, nodeV2)
	wire.U32(c, &n.ID)
	wire.Text(c, &n.Name, ashlar.NameMax)
	wire.Fixed(c, n.UUID[:])
	wire.Text(c, &n.Addr, textMax)
	wire.Text(c, &n.Rack, textMax)
	wire.U64(c, &n.Incarnation)
	wire.U64(c, &n.Session)
	wire.Bool(c, &n.Up)
	wire.I64(c, &n.Since)
	wire.Bool(c, &n.Drain)
	wire.U64(c, &n.Fenced)
	wire.U64(c, &n.Process)
}

// Disk is one disk of a chunkserver. It serves if it is Attached and its node
// is Up.
type Disk struct {
	ID        ashlar.DiskID
	UUID      wire.UUID
	Node      ashlar.NodeID
	Path      string
	Owner     uint64 // times it was opened, as last registered
	Labels    []string
	Relabeled bool // Labels were set by an operator and outlive registration
	Attached  bool
	Failed    string // why it is lost, "" if it is not
	Drain     bool
	Added     int64 // when it was first seen
	Away      int64 // since when it does not serve; 0 while it does
	// Damaged is how many damaged blocks had been found when the disk was last
	// drained for them; Why says why it is drained, "" if an operator asked.
	Damaged uint64
	Why     string
	Life    wire.Life // its last registration
	// Accepted is an operator's word that what the disk has is to be gone on with
	// when it comes next, although it had more, and nobody else has that.
	Accepted bool
}

// older tells whether a disk that comes lacks what was written since it was registered
// last, or before: it was put back to what it had been, as from an image, or is a copy. It
// may be ahead of the masters, if they were put back.
func (d *Disk) older(in *wire.DiskInfo) bool {
	if d.Life == (wire.Life{}) {
		return in.Owner < d.Owner
	}
	return in.Life != d.Life && in.Life.N <= d.Life.N
}

// Stalled tells that the disk is lost for as long as it does not answer.
func (d *Disk) Stalled() bool { return strings.HasPrefix(d.Failed, wire.StalledPrefix) }

func (d *Disk) Fields(c *wire.Codec) {
	key.Version(c, diskV3)
	wire.U32(c, &d.ID)
	wire.Fixed(c, d.UUID[:])
	wire.U32(c, &d.Node)
	wire.Text(c, &d.Path, ashlar.PathMax)
	wire.U64(c, &d.Owner)
	codeLabels(c, &d.Labels)
	wire.Bool(c, &d.Relabeled)
	wire.Bool(c, &d.Attached)
	wire.Text(c, &d.Failed, textMax)
	wire.Bool(c, &d.Drain)
	wire.I64(c, &d.Added)
	wire.I64(c, &d.Away)
	wire.U64(c, &d.Damaged)
	wire.Text(c, &d.Why, textMax)
	d.Life.Fields(c)
	wire.Bool(c, &d.Accepted)
}

// Group is a placement group with what only the masters keep of it: Seats
// runs parallel to Members.
type Group struct {
	ashlar.Group
	Slots []Slot
}

// On tells whether the group has a slot on a node.
func (g *Group) On(id ashlar.NodeID) bool {
	return slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return m.Node == id })
}

// clone returns a copy that can be edited.
func (g *Group) clone() *Group {
	out := *g
	out.Members, out.Slots = slices.Clone(g.Members), slices.Clone(g.Slots)
	return &out
}

// Slot is the masters' record of one replica of a group.
type Slot struct {
	// Since is when its state last changed; of one that failed while it was
	// in-sync, when it had become that: how often it may fail is bounded.
	Since    int64
	Failures uint8 // in a row
	Leave    bool  // to be dropped once enough others are in-sync
}

func (g *Group) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &g.ID)
	wire.U32(c, &g.Pool)
	wire.U64(c, &g.Epoch)
	wire.List(c, &g.Members, slotsMax, func(c *wire.Codec, m *ashlar.Member) {
		wire.U32(c, &m.Disk)
		wire.U32(c, &m.Node)
		wire.U8(c, &m.State)
	})
	wire.List(c, &g.Slots, slotsMax, func(c *wire.Codec, s *Slot) {
		wire.I64(c, &s.Since)
		wire.U8(c, &s.Failures)
		wire.Bool(c, &s.Leave)
	})
	wire.Bool(c, &g.LastCopy)
	if c.Reading() && len(g.Slots) != len(g.Members) {
		c.Fail("placement group %d has %d replica slots but %d members", g.ID, len(g.Slots), len(g.Members))
	}
}
