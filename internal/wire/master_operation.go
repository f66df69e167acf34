package wire

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// Limits of lists in this conversation. nameMax is above ashlar.NameMax so
// that a name too long is refused with its own error by the masters.
const (
	ReaddirMax  = 4096 // entries in one answer
	ReleaseMax  = 4096
	AccessedMax = 1024
	CommitsMax  = 64
	segmentsMax = 4096
	xattrsMax   = 4096
	nameMax     = ashlar.PathMax
	GroupsMax   = 4096
)

// Operation carries one request of a session to the leader and is answered
// with the reply that its body documents. Seq is zero for reads; for changes
// it rises by one, and stays the same when the operation is retried (I-3).
// Lowest is the lowest sequence the session still waits for.
//
//wire:message 32
type Operation struct {
	Session    ashlar.SessionID
	Generation uint64 // of the connection
	Seq        uint64
	Lowest     uint64
	Cred       ashlar.Cred
	// Leases asks for leases on the inodes that the answer shows.
	Leases bool
	// For is the NFS client for which the operation is done, if any.
	For OnBehalf
	// S3Client is nil unless an S3 gateway changes a bucket for a client.
	S3Client *S3Client
	// If is the precondition of a body that Discards data or UsesPosition (I-7).
	If   *Precondition
	Body Message
	// By is not sent. The leader notes here the key that has asked, unless that administers.
	By *Principal
	// Client is not sent. The leader notes here the incarnation of the peer, which outlasts its sessions.
	Client ashlar.Incarnation
}

func (m *Operation) Fields(c *Codec) {
	U64(c, &m.Session)
	U64(c, &m.Generation)
	U64(c, &m.Seq)
	U64(c, &m.Lowest)
	U32(c, &m.Cred.UID)
	U32(c, &m.Cred.GID)
	U32s(c, &m.Cred.Groups, ashlar.GroupsMax)
	Bool(c, &m.Cred.Checked)
	Bool(c, &m.Leases)
	codeOnBehalf(c, &m.For)
	codeS3Client(c, &m.S3Client)
	codePrecondition(c, &m.If)
	if _, nested := m.Body.(*Operation); nested {
		c.Fail("an operation cannot contain another operation")
		return
	}
	Any(c, &m.Body)
}

// Unnamed returns the files without names that an operation has created and opened.
func Unnamed(body, reply Message) (inodes []ashlar.Inode) {
	switch r := reply.(type) {
	case *Entry:
		if m, ok := body.(*Make); ok && m.Unnamed {
			inodes = append(inodes, r.Attr.Inode)
		} else if _, ok := body.(*CloneTemporary); ok && r.Attr.Inode != 0 {
			inodes = append(inodes, r.Attr.Inode)
		}
	case *StageFilesReply:
		for _, f := range r.Files {
			inodes = append(inodes, f.Inode)
		}
	}
	return inodes
}

// Outlives tells whether the outcome of a change must be found out after its session is lost:
// the application has been told that the change is made.
func Outlives(m Message) bool { return JournalOf(m) != nil }

// CodeAttr codes an attribute record.
func CodeAttr(c *Codec, a *ashlar.Attr) {
	U64(c, &a.Inode)
	U32(c, &a.Gen)
	U8(c, &a.Type)
	U16(c, &a.Mode)
	U8(c, &a.Flags)
	U32(c, &a.Nlink)
	U32(c, &a.UID)
	U32(c, &a.GID)
	U32(c, &a.Rdev)
	U64(c, &a.Size)
	U64(c, &a.Blocks)
	I64(c, &a.Atime)
	I64(c, &a.Mtime)
	I64(c, &a.Ctime)
	I64(c, &a.Btime)
	U32(c, &a.Project)
	U64(c, &a.Version)
}

// CodeLayout codes a layout and checks that its arithmetic is safe.
func CodeLayout(c *Codec, l *ashlar.Layout) {
	U32(c, &l.ChunkSize)
	U32(c, &l.Limit)
	List(c, &l.Segments, segmentsMax, func(c *Codec, s *ashlar.Segment) {
		U32(c, &s.First)
		U32(c, &s.StripeUnit)
		U32s(c, &s.Groups, ashlar.StripeWidthMax)
	})
	if c.reading && c.err == nil {
		checkLayout(c, l)
	}
}

func checkLayout(c *Codec, l *ashlar.Layout) {
	if len(l.Segments) == 0 {
		return
	}
	cs := l.ChunkSize
	if cs < ashlar.ChunkSizeMin || cs > ashlar.ChunkSizeMax || cs&(cs-1) != 0 {
		c.Fail("invalid layout: chunk size %d", cs)
		return
	}
	for i, s := range l.Segments {
		u := s.StripeUnit
		switch {
		case len(s.Groups) == 0:
			c.Fail("invalid layout: segment %d has no placement groups", i)
		case u == 0 || u > cs || u&(u-1) != 0:
			c.Fail("invalid layout: stripe unit %d", u)
		case i == 0 && s.First != 0:
			c.Fail("invalid layout: the first segment starts at chunk %d instead of 0", s.First)
		case i > 0 && s.First <= l.Segments[i-1].First:
			c.Fail("invalid layout: segment %d starts at chunk %d, which is not after the previous segment", i, s.First)
		}
	}
}

// Object names the data of a file: the head layer, the generation that every
// data request must carry (I-10), and where its chunks are.
type Object struct {
	Layer  ashlar.LayerID
	Gen    ashlar.Generation
	Layout ashlar.Layout
	Grant  Grant `wire:"-"`
}

// Entry answers every operation that yields an inode. Created tells for Make
// and Open whether it was made just now. Object is set for regular files.
//
//wire:message 33
type Entry struct {
	Attr    ashlar.Attr
	Created bool
	Object  Object
	// Hint is the file's present "volume:/path", at most HintMax bytes from its
	// end; only in answers to what begins writing (Make, Open, Grow).
	Hint string `wire:"HintMax"`
	// Lease is what the session holds of the inode from now on, at least; none
	// also while it is being recalled.
	Lease LeaseMode
	// Unsettled says that a change of the inode is under way, for which the
	// leader gives no lease.
	Unsettled bool
	// Also is the attributes of the other inodes that were changed, or of the
	// directory that a Lookup was made in.
	Also []Leased `wire:"alsoMax"`
}

// Leased is the attributes of an inode, and a lease as in Entry.
type Leased struct {
	Attr  ashlar.Attr
	Lease LeaseMode
}

// alsoMax is the most inodes changed by one operation beside the one that it
// answers with: of a rename two directories, what was replaced, and a whiteout.
const alsoMax = 4

// HintMax is how much of a path goes into a hint, in bytes.
const HintMax = 1016

const kindPrecondition Kind = 1490 // not a message, see codePrecondition

// Precondition names the version of a file whose data an operation may discard.
// The zero value matches no file. If the operation UsesPosition, the fields hold a position instead.
type Precondition struct {
	Inode   ashlar.Inode
	Version uint64
}

// codePrecondition codes the optional precondition before the body of an Operation.
func codePrecondition(c *Codec, p **Precondition) {
	if c.reading {
		var next Kind
		if U16(new(*c), &next); next == kindPrecondition {
			*p = new(Precondition)
		}
	}
	if p := *p; p != nil {
		U16(c, new(kindPrecondition))
		U64(c, &p.Inode)
		U64(c, &p.Version)
	}
}

// Discards reports whether an operation sets a file's size, replaces its data, or removes its name.
// It also returns that file: either its inode, or its directory and name.
func Discards(body Message) (ino ashlar.Inode, name string, ok bool) {
	switch m := body.(type) {
	case *SetAttr:
		return m.Inode, "", m.Valid&SetSize != 0
	case *Open:
		return m.Inode, "", m.Truncate
	case *CloneInto:
		return m.Target, "", true
	case *Clone:
		return m.Parent, m.Name, m.Replace
	case *Remove:
		return m.Parent, m.Name, !m.Dir
	case *Rename:
		return m.NewParent, m.NewName, m.Flags&(RenameNoReplace|RenameExchange) == 0
	}
	return 0, "", false
}

// UsesPosition reports whether an operation discards data whose versions its client cannot know. Its
// precondition is a position in the leader's changes, since which the data must be unchanged.
func UsesPosition(body Message) bool {
	switch m := body.(type) {
	case *PutObject, *DeleteObject, *RestoreObject, *SetObject, *SetObjectACL, *CommitPart, *AbortUpload, *DeleteBucket, *EraseVolume:
		return true
	case *DeleteVolume:
		return m.Force
	}
	return false
}

// AtPosition returns the precondition for a position in a leader's term. It is opaque to clients.
func AtPosition(term, position uint64) Precondition {
	return Precondition{Inode: ashlar.Inode(term), Version: position}
}

// Position returns the arguments of AtPosition.
func (p Precondition) Position() (term, position uint64) { return uint64(p.Inode), p.Version }

// These strings are part of the protocol.
const (
	preconditionOp      = "check file version"
	preconditionSubject = "inode %d version %d"
)

// PreconditionFailed returns the error that refuses an attempt and reports the current version.
func PreconditionFailed(current Precondition) error {
	return ashlar.E(preconditionOp, ashlar.NotReady, fmt.Sprintf(preconditionSubject, current.Inode, current.Version), nil)
}

// AsPreconditionFailed returns the version in an error of PreconditionFailed, which may have come over the network.
func AsPreconditionFailed(err error) (current Precondition, ok bool) {
	e, ok := errors.AsType[*ashlar.Error](err)
	if !ok || e.Op != preconditionOp {
		return current, false
	}
	_, err = fmt.Sscanf(e.Subject, preconditionSubject, &current.Inode, &current.Version)
	return current, err == nil
}

// StatFS asks for the space of the volume that an inode is in, or what quotas
// leave of it to the inode. Answer: StatFSReply.
//
//wire:message 53
type StatFS struct {
	Inode ashlar.Inode
}

// StatFSReply tells space in bytes of user data, after replication and reserves.
//
//wire:message 54
type StatFSReply struct {
	Total, Free uint64 // of the pool
	// Used and Inodes are the volume's; or of the nearest tree around the inode
	// whose quota limits them.
	Used, Inodes uint64
	// Limit is that tree's, 0 without one. Left is how many more bytes all quotas
	// allow, and InodesLeft how many inodes: math.MaxUint64 if none limits them.
	Limit, Left, InodesLeft uint64
}

// FindVolume finds a volume by name. Answer: VolumeReply.
//
//wire:message 60
type FindVolume struct {
	Name string `wire:"nameMax"`
}

// VolumeReply describes a volume.
//
//wire:message 61
type VolumeReply struct {
	ID     ashlar.VolumeID
	Name   string `wire:"nameMax"`
	Root   ashlar.Inode
	Pool   string `wire:"nameMax"`
	Policy ashlar.Policy
}

// CodePolicy codes a layout policy.
func CodePolicy(c *Codec, p *ashlar.Policy) {
	U32(c, &p.ChunkSize)
	U8(c, &p.StripeWidth)
	U32(c, &p.StripeUnit)
}

// GetGroups asks where placement groups are now; with no ids, all of them.
// After, if set, delays the answer until the first group's epoch is above it
// or half a second has passed. Answer: GroupsReply.
//
//wire:message 62
type GetGroups struct {
	Groups []ashlar.PGID `wire:"GroupsMax"`
	After  ashlar.Epoch
}

// GroupsReply is a list of placement groups with the addresses of their
// members filled in.
//
//wire:message 63
type GroupsReply struct {
	Groups []ashlar.Group `wire:"GroupsMax"`
}

// CodeGroup codes a placement group.
func CodeGroup(c *Codec, g *ashlar.Group) {
	U32(c, &g.ID)
	U32(c, &g.Pool)
	U64(c, &g.Epoch)
	List(c, &g.Members, 2*ashlar.ReplicasMax, func(c *Codec, m *ashlar.Member) {
		U32(c, &m.Disk)
		U32(c, &m.Node)
		U8(c, &m.State)
		Text(c, &m.Addr, textMax)
		U64(c, &m.Incarnation)
	})
	Bool(c, &g.LastCopy)
}

// These parts of messages are also results of the public packages. The root package defines them,
// so that other modules can name them and read their documentation.
//
//revive:disable:exported
type (
	Status       = report.Status
	Problem      = report.Problem
	MasterStatus = report.MasterStatus
	NodeStatus   = report.NodeStatus
	DiskStatus   = report.DiskStatus
	PoolStatus   = report.PoolStatus
	Repair       = report.Repair
	GroupStatus  = report.GroupStatus
	MemberStatus = report.MemberStatus
	VolumeStatus = report.VolumeStatus
	ImagesStatus = report.ImagesStatus
	SessionState = report.SessionState

	Explanation = report.Explanation
	GroupWhy    = report.GroupWhy
	MoveWhy     = report.MoveWhy
	LossWhy     = report.LossWhy

	TargetSession    = report.TargetSession
	TargetConnection = report.TargetConnection
	ConnectionUse    = report.ConnectionUse
	UnitUse          = report.UnitUse

	Lock       = ashlar.FileLock
	LockClass  = ashlar.LockClass
	LockType   = ashlar.LockType
	LockMode   = ashlar.LockMode
	LockStatus = ashlar.LockStatus
)

// The values of the lock types.
const (
	NoLock = ashlar.LockNone
	NL     = ashlar.LockNL
	CR     = ashlar.LockCR
	CW     = ashlar.LockCW
	PR     = ashlar.LockPR
	PW     = ashlar.LockPW
	EX     = ashlar.LockEX

	LockPOSIX = ashlar.LockPOSIX
	LockOFD   = ashlar.LockOFD
	LockFlock = ashlar.LockFlock

	Unlocked  = ashlar.LockUnlocked
	Shared    = ashlar.LockShared
	Exclusive = ashlar.LockExclusive

	LockEnd = ashlar.LockEnd
)
