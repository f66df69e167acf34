package wire

import "github.com/ashlarfs/ashlar"

const (
	kindGetXattrs   Kind = 400
	kindXattrsReply Kind = 401
)

var (
	_ = register[GetXattrs]()
	_ = register[XattrsReply]()
)

// Limits of GetXattrs.
const (
	XattrsInodesMax = 64
	XattrsBytesMax  = 4 << 10 // of the names and values of one inode
)

// GetXattrs reads all extended attributes of several inodes, for a client that keeps them under its
// leases and checks permissions itself (Cred.Checked). Masters of earlier releases answer Corrupt, as
// to all that they do not know. Answer: XattrsReply.
type GetXattrs struct {
	Inodes []ashlar.Inode
}

// Kind implements Message.
func (*GetXattrs) Kind() Kind { return kindGetXattrs }

// Fields implements Message.
func (m *GetXattrs) Fields(c *Codec) { U64s(c, &m.Inodes, XattrsInodesMax) }

// XattrsReply has the inodes that were asked for, in their order, but for those that are
// gone or have more than XattrsBytesMax.
type XattrsReply struct {
	List []Xattrs
}

// Xattrs is all extended attributes of an inode.
type Xattrs struct {
	Inode ashlar.Inode
	List  []Xattr
}

// Xattr is one of them.
type Xattr struct {
	Name  string
	Value []byte
}

// Kind implements Message.
func (*XattrsReply) Kind() Kind { return kindXattrsReply }

// Fields implements Message.
func (m *XattrsReply) Fields(c *Codec) {
	List(c, &m.List, XattrsInodesMax, func(c *Codec, of *Xattrs) {
		U64(c, &of.Inode)
		List(c, &of.List, xattrsMax, func(c *Codec, x *Xattr) {
			Text(c, &x.Name, ashlar.XattrNameMax)
			Blob(c, &x.Value, XattrsBytesMax)
		})
	})
}
