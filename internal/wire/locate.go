package wire

import "github.com/ashlarfs/ashlar"

const (
	kindLocateInodes   Kind = 980
	kindInodeLocations Kind = 981
)

var (
	_ = register[LocateInodes]()
	_ = register[InodeLocations]()
)

// LocateMax is the maximum number of inodes in a LocateInodes.
const LocateMax = 1024

// LocateInodes asks for the directory and the name of live inodes, or of inodes of snapshots. It needs
// an administrator key. Answer: InodeLocations.
type LocateInodes struct {
	Inodes []ashlar.Inode
}

// Kind implements Message.
func (*LocateInodes) Kind() Kind { return kindLocateInodes }

// Fields implements Message.
func (m *LocateInodes) Fields(c *Codec) { U64s(c, &m.Inodes, LocateMax) }

// Location is one of the names of an inode. It is zero if the inode has no name.
type Location struct {
	Parent ashlar.Inode
	Name   string
}

// InodeLocations has a location for each inode of a LocateInodes.
type InodeLocations struct {
	List []Location
}

// Kind implements Message.
func (*InodeLocations) Kind() Kind { return kindInodeLocations }

// Fields implements Message.
func (m *InodeLocations) Fields(c *Codec) {
	List(c, &m.List, LocateMax, func(c *Codec, l *Location) {
		U64(c, &l.Parent)
		Text(c, &l.Name, ashlar.NameMax)
	})
}
