package spool

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// FileSizeMax is the largest file that a spool keeps, in bytes.
const FileSizeMax = 1 << 20

// The layout of the storage. Records have fixed slots, so the content of a file can never pass for
// a record. No slot crosses a page, so a signal cannot interrupt its write.
const (
	formatVersion = 1
	frameSize     = 8 // checksum and length

	headerSize     = 512
	filesStart     = 4096
	fileSlots      = 2048
	fileSlotSize   = 512
	changesStart   = filesStart + fileSlots*fileSlotSize
	changeSlots    = 4096
	changeSlotSize = 2048
	dataStart      = changesStart + changeSlots*changeSlotSize
	dataMax        = 64 << 20

	bootMax = 64
	// unknownHistory matches the history of no cluster.
	unknownHistory = ^ashlar.History(0)
)

func changeOffset(number uint64) int64 {
	return changesStart + int64(number%changeSlots)*changeSlotSize
}

// record is the content of a slot.
type record interface{ fields(c *wire.Codec) }

var errTooLarge = errors.New("the record does not fit into its slot")

// encode appends a framed record to the empty buffer b.
func encode(b []byte, size int, r record) ([]byte, error) {
	c := wire.Encoder(append(b, make([]byte, frameSize)...))
	r.fields(c)
	if b = c.Bytes(); len(b) > size {
		return b, errTooLarge
	}
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)))
	binary.LittleEndian.PutUint32(b, checksum.Of(b[4:]))
	return b, c.Err()
}

// decode reports whether a slot holds a valid record.
func decode(slot []byte, r record) bool {
	n := binary.LittleEndian.Uint32(slot[4:])
	if n < frameSize || n > uint32(len(slot)) || binary.LittleEndian.Uint32(slot) != checksum.Of(slot[4:n]) {
		return false
	}
	c := wire.Decoder(slot[frameSize:n])
	r.fields(c)
	return c.Finish() == nil
}

// header says whose changes a spool holds, and how far they have come.
type header struct {
	cluster ashlar.ClusterID
	root    ashlar.Inode // of the volume
	boot    string
	history ashlar.History
	session ashlar.SessionID // that last made or sent changes
	// The masters have the changes up to done, and may have those up to sent.
	done, sent uint64
	// conflict says that a Recovery could not create or move a name.
	conflict bool
}

func (h *header) fields(c *wire.Codec) {
	version := uint8(formatVersion)
	if wire.U8(c, &version); version != formatVersion {
		c.Fail("unknown spool format %d", version)
	}
	wire.Fixed(c, h.cluster[:])
	wire.U64(c, &h.root)
	wire.Text(c, &h.boot, bootMax)
	wire.U32(c, &h.history)
	wire.U64(c, &h.session)
	wire.U64(c, &h.done)
	wire.U64(c, &h.sent)
	wire.Bool(c, &h.conflict)
}

// Change is a buffered metadata change with its preconditions. Changes are numbered from 1.
type Change struct {
	Number uint64
	wire.Journaled
	Expected wire.Expected
}

func (x *Change) fields(c *wire.Codec) {
	wire.U64(c, &x.Number)
	var m wire.Replay
	if !c.Reading() {
		m.List, m.Expect = []wire.Journaled{x.Journaled}, []wire.Expected{x.Expected}
	}
	if m.Fields(c); len(m.List) != 1 || len(m.Expect) != 1 {
		c.Fail("the slot does not hold one change")
		return
	}
	x.Journaled, x.Expected = m.List[0], m.Expect[0]
}

// Content identifies a state of a file's data.
type Content struct {
	Version, Size uint64
	Mtime         int64
}

// ContentOf returns the state that some attributes describe.
func ContentOf(a *ashlar.Attr) Content { return Content{a.Version, a.Size, a.Mtime} }

// After returns the state to which a commit leads.
func (c Content) After(m *wire.Commit) Content {
	c = Content{c.Version + 1, max(c.Size, m.Size), m.Mtime}
	if m.Set.Valid&wire.SetMtime != 0 && m.Set.Mtime != m.Mtime { // that raises the version again
		c.Version, c.Mtime = c.Version+1, m.Set.Mtime
	}
	return c
}

// Unchanged reports whether only the writer has changed a file. The writer knew it as base, and
// its last commit leads to sent.
func (c Content) Unchanged(base, sent Content) bool {
	return c == base || c == sent && c.Version > base.Version
}

func (c *Content) fields(codec *wire.Codec) {
	wire.U64(codec, &c.Version)
	wire.U64(codec, &c.Size)
	wire.I64(codec, &c.Mtime)
}

// File describes a new file that was closed before its data was written.
type File struct {
	Inode    ashlar.Inode
	Name     string // under which it was created
	UID, GID uint32
	Base     Content // as the mount last knew it from the masters
	Sent     Content // to which its last commit leads
	Mtime    int64   // of its last write
	Times    wire.DeferredTimes
	Deleted  bool  // by its own mount
	Failures uint8 // recoveries in which the chunkservers could not store it
}

// fileRecord is a File with the location of its data.
type fileRecord struct {
	File
	offset, size uint32 // from dataStart
	sum          uint32
}

func (r *fileRecord) end() uint32 { return r.offset + r.size }

func (r *fileRecord) fields(c *wire.Codec) {
	wire.U64(c, &r.Inode)
	wire.Text(c, &r.Name, ashlar.NameMax)
	wire.U32(c, &r.UID)
	wire.U32(c, &r.GID)
	r.Base.fields(c)
	r.Sent.fields(c)
	wire.I64(c, &r.Mtime)
	wire.U32(c, &r.Times.Valid)
	wire.I64(c, &r.Times.Atime)
	wire.I64(c, &r.Times.Mtime)
	wire.I64(c, &r.Times.Ctime)
	wire.Bool(c, &r.Deleted)
	wire.U8(c, &r.Failures)
	wire.U32(c, &r.offset)
	wire.U32(c, &r.size)
	wire.U32(c, &r.sum)
	if r.size > FileSizeMax || r.offset > dataMax {
		c.Fail("the data lies outside the spool")
	}
}
