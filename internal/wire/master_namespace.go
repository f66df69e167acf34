package wire

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// Lookup finds a name in a directory, "." and ".." included. Answer: Entry.
//
//wire:message 34
type Lookup struct {
	Parent ashlar.Inode
	Name   string `wire:"nameMax"`
}

// GetAttr returns the Entry of an inode, also of one unlinked but open.
//
//wire:message 35
type GetAttr struct {
	Inode ashlar.Inode
}

// Bits of SetAttr.Valid.
const (
	SetMode     = 1 << 0
	SetUID      = 1 << 1
	SetGID      = 1 << 2
	SetSize     = 1 << 3
	SetAtime    = 1 << 4
	SetMtime    = 1 << 5
	SetAtimeNow = 1 << 6 // the leader's clock
	SetMtimeNow = 1 << 7
	SetCtime    = 1 << 8
	// SetKill takes setuid, setgid and capabilities away from a file, as a
	// change of its owner or its data does.
	SetKill = 1 << 9
)

// SetAttr changes attributes. A change of size is answered after every group
// of the layout has recorded the raised generation and cut (I-10). Answer:
// Entry.
//
//wire:message 36 change
type SetAttr struct {
	Inode ashlar.Inode
	Valid uint32
	Mode  uint16
	UID   uint32
	GID   uint32
	Size  uint64
	Atime int64
	Mtime int64
	Ctime int64
}

// Make creates a file, directory, symbolic link or special file. Without
// Exclusive an existing regular file is returned with Created false. Open
// also registers it as open by the session. Umask is taken from Mode unless
// the directory has a default access control list. Unnamed makes a regular
// file without a name, open, to which Link can give one unless Exclusive.
// Answer: Entry.
//
//wire:message 37 change
type Make struct {
	Parent    ashlar.Inode
	Name      string `wire:"nameMax"`
	Type      ashlar.FileType
	Mode      uint16
	Rdev      uint32
	Target    string `wire:"nameMax"` // of a symbolic link; of a regular file see SetTimes
	Exclusive bool
	Open      bool
	Umask     uint16
	Unnamed   bool
}

// SetTimes gives a new regular file these times instead of the current time. Target carries them.
func (m *Make) SetTimes(atime, mtime int64) {
	m.Target = string(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(atime)), uint64(mtime)))
}

// Times returns what SetTimes has set.
func (m *Make) Times() (atime, mtime int64, ok bool) {
	b := []byte(m.Target)
	if m.Type != ashlar.TypeFile || len(b) != 16 {
		return 0, 0, false
	}
	return int64(binary.LittleEndian.Uint64(b)), int64(binary.LittleEndian.Uint64(b[8:])), true
}

// Link gives an inode another name. Answer: Entry.
//
//wire:message 38 change
type Link struct {
	Inode  ashlar.Inode
	Parent ashlar.Inode
	Name   string `wire:"nameMax"`
}

// Remove takes a name away: unlink, or rmdir with Dir. Answer: Entry of what
// the name was, with its new link count. Closed, if set, is what the session
// believes the name to be: it has not got that open, and gives its lease on it
// back if this was the last name.
//
//wire:message 39 change
type Remove struct {
	Parent ashlar.Inode
	Name   string
	Dir    bool
	Closed ashlar.Inode
	// Deleter, unless 0, identifies the process or the call that removes the name. The trash records it.
	Deleter uint32
}

// The flags in the encoding of a Remove.
const (
	removeDir     uint8 = 1 << iota
	removeDeleter       // the field Deleter follows
)

func (m *Remove) Fields(c *Codec) {
	U64(c, &m.Parent)
	Text(c, &m.Name, nameMax)
	var flags uint8
	if m.Dir {
		flags |= removeDir
	}
	if m.Deleter != 0 {
		flags |= removeDeleter
	}
	U8(c, &flags)
	U64(c, &m.Closed)
	if flags&removeDeleter != 0 {
		U32(c, &m.Deleter)
	}
	if !c.reading {
		return
	}
	if m.Dir = flags&removeDir != 0; flags > removeDir|removeDeleter || flags&removeDeleter != 0 && m.Deleter == 0 {
		c.Fail("a removal has the invalid flags %#x", flags)
	}
}

// Flags of Rename, as renameat2(2) numbers them.
const (
	RenameNoReplace = 1 << 0
	RenameExchange  = 1 << 1
	// RenameWhiteout leaves a character device 0,0 under the old name.
	RenameWhiteout = 1 << 2
)

// RenameAcrossQuotas is a flag of Rename that renameat2(2) does not have. It allows a move between quotas that would
// otherwise fail with ashlar.CrossVolume.
const RenameAcrossQuotas = 1 << 16

// Rename moves a name. Answer: Entry of the inode moved.
//
//wire:message 40 change
type Rename struct {
	OldParent ashlar.Inode
	OldName   string `wire:"nameMax"`
	NewParent ashlar.Inode
	NewName   string `wire:"nameMax"`
	Flags     uint32
}

// Readlink reads a symbolic link. Answer: ReadlinkReply.
//
//wire:message 41
type Readlink struct {
	Inode ashlar.Inode
}

// ReadlinkReply is the target of a symbolic link.
//
//wire:message 42
type ReadlinkReply struct {
	Target string `wire:"nameMax"`
}

// CookieLast as the cookie of a Readdir asks how far the directory goes now: the
// answer's one entry has no name, and the cookie that was given last. Masters that do
// not know it answer without entries.
const CookieLast = 1<<64 - 1

// Readdir lists a directory after a cookie, 0 for its start. Cookies are
// stable: an entry keeps its own as long as it is in the directory, renamed or not,
// and removals do not disturb others. "." and ".." are not listed. Limit is in entries. Plus asks for
// attributes, and Idle for those only that no other session may be changing: it
// waits for nobody's leases on what is listed. Answer: ReaddirReply.
//
//wire:message 43
type Readdir struct {
	Inode  ashlar.Inode
	Cookie uint64
	Limit  uint32
	Plus   bool
	Idle   bool
}

// ReaddirReply is a run of entries; EOF says that there are no more. Dir is the
// directory as of then.
//
//wire:message 44
type ReaddirReply struct {
	Plus    bool
	EOF     bool
	Dir     Leased
	Parent  ashlar.Inode // what ".." is
	Entries []DirEntry
}

// DirEntry is one name. Attr and Object are set with Plus, but for what an Idle
// listing leaves out.
type DirEntry struct {
	Name   string
	Inode  ashlar.Inode
	Type   ashlar.FileType
	Cookie uint64
	Attr   ashlar.Attr
	Object Object
	Lease  LeaseMode
	// Unsettled is that of Entry.
	Unsettled bool
}

func (m *ReaddirReply) Fields(c *Codec) {
	Bool(c, &m.Plus)
	Bool(c, &m.EOF)
	CodeAttr(c, &m.Dir.Attr)
	m.Dir.Lease.Fields(c)
	U64(c, &m.Parent)
	List(c, &m.Entries, ReaddirMax, func(c *Codec, e *DirEntry) {
		Text(c, &e.Name, nameMax)
		U64(c, &e.Inode)
		U8(c, &e.Type)
		U64(c, &e.Cookie)
		if m.Plus {
			CodeAttr(c, &e.Attr)
			e.Object.Fields(c)
			e.Lease.Fields(c)
			Bool(c, &e.Unsettled)
		}
	})
}

// Access checks permission for the credential: Mask as access(2), 4 read, 2
// write, 1 execute. Answer: Empty.
//
//wire:message 59
type Access struct {
	Inode ashlar.Inode
	Mask  uint8
}

// GetXattr reads an extended attribute. Answer: XattrReply.
//
//wire:message 47
type GetXattr struct {
	Inode ashlar.Inode
	Name  string `wire:"nameMax"`
}

// XattrReply is the value of an extended attribute.
//
//wire:message 48
type XattrReply struct {
	Value []byte `wire:"ashlar.XattrValueMax"`
}

// Flags of SetXattr, as setxattr(2) numbers them.
const (
	XattrCreate  = 1
	XattrReplace = 2
	// XattrKillSetgid, beyond those, clears setgid with an access control list:
	// whoever sets it is not in the group.
	XattrKillSetgid = 1 << 8
)

// SetXattr sets an extended attribute. Answer: Empty.
//
//wire:message 49 change
type SetXattr struct {
	Inode ashlar.Inode
	Name  string `wire:"nameMax"`
	Value []byte `wire:"2*ashlar.XattrValueMax"` // a value above the limit gets its own error
	Flags uint32
}

// ListXattr lists the names of extended attributes. Answer: ListXattrReply.
//
//wire:message 50
type ListXattr struct {
	Inode ashlar.Inode
}

// ListXattrReply names the extended attributes of an inode.
//
//wire:message 51
type ListXattrReply struct {
	Names []string `wire:"xattrsMax,nameMax"`
}

// RemoveXattr removes an extended attribute. Answer: Empty.
//
//wire:message 52 change
type RemoveXattr struct {
	Inode ashlar.Inode
	Name  string `wire:"nameMax"`
}

// Limits of GetXattrs.
const (
	XattrsInodesMax = 64
	XattrsBytesMax  = 4 << 10 // of the names and values of one inode
)

// GetXattrs reads all extended attributes of several inodes, for a client that keeps them under its
// leases and checks permissions itself (Cred.Checked). Answer: XattrsReply.
//
//wire:message 400
type GetXattrs struct {
	Inodes []ashlar.Inode `wire:"XattrsInodesMax"`
}

// XattrsReply has the inodes that were asked for, in their order, but for those that are
// gone or have more than XattrsBytesMax.
//
//wire:message 401
type XattrsReply struct {
	List []Xattrs `wire:"XattrsInodesMax"`
}

// Xattrs is all extended attributes of an inode.
type Xattrs struct {
	Inode ashlar.Inode
	List  []Xattr `wire:"xattrsMax"`
}

// Xattr is one of them.
type Xattr struct {
	Name  string `wire:"ashlar.XattrNameMax"`
	Value []byte `wire:"XattrsBytesMax"`
}

// FindPath asks for the present path of an inode. It fails as NotExist or Stale if the inode was deleted.
// Answer: FoundPath.
//
//wire:message 1940
type FindPath struct{ Inode ashlar.Inode }

// FoundPath is an absolute path in a volume. It is empty if the path is longer than ashlar.PathMax.
//
//wire:message 1941
type FoundPath struct {
	Path string `wire:"ashlar.PathMax"`
}

// LocateMax is the maximum number of inodes in a LocateInodes.
const LocateMax = 1024

// LocateInodes asks for the directory and the name of live inodes, or of inodes of snapshots. It needs
// an administrator key. Answer: InodeLocations.
//
//wire:message 980
type LocateInodes struct {
	Inodes []ashlar.Inode `wire:"LocateMax"`
}

// Location is one of the names of an inode. It is zero if the inode has no name.
type Location struct {
	Parent ashlar.Inode
	Name   string `wire:"ashlar.NameMax"`
}

// InodeLocations has a location for each inode of a LocateInodes.
//
//wire:message 981
type InodeLocations struct {
	List []Location `wire:"LocateMax"`
}
