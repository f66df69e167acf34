package wire

import "github.com/ashlarfs/ashlar"

// Limits of GetXattrs.
const (
	XattrsInodesMax = 64
	XattrsBytesMax  = 4 << 10 // of the names and values of one inode
)

// GetXattrs reads all extended attributes of several inodes, for a client that keeps them under its
// leases and checks permissions itself (Cred.Checked). Masters of earlier releases answer Corrupt, as
// to all that they do not know. Answer: XattrsReply.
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
