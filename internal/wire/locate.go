package wire

import "github.com/ashlarfs/ashlar"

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
