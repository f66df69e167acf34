package wire

import "github.com/ashlarfs/ashlar"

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
	// For is the tenant that it is done for, if any.
	For Tenancy
	// S3Client is nil unless an S3 gateway changes a bucket for a client.
	S3Client *S3Client
	// If is the precondition of a body that Discards data or UsesPosition (I-7). Older clients send none.
	If   *Precondition
	Body Message
	// By is not sent. The leader notes here the key that has asked, unless that administers.
	By *Holder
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
	codeTenancy(c, &m.For)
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
	case *StagedFilesIn:
		return Unnamed(body, &r.StagedFiles)
	case *StagedFiles:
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
