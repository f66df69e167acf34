package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Inode is the record of an inode. Attr.Inode is its key; Attr.Blocks, and
// the size of what is not a regular file, are computed.
type Inode struct {
	Attr   ashlar.Attr
	Volume ashlar.VolumeID
	// Parent and Cookie are its home: the directory and the cookie of its
	// first name. The root's parent is itself.
	Parent ashlar.Inode
	Cookie uint64
	Xattrs uint32 // how many extended attributes

	// Of a directory.
	Entries    uint64 // names in it
	NextCookie uint64

	// Of a regular file. LayerChanging says that a layer change of its layer is pending.
	Object        wire.Object
	LayerChanging bool

	Target string // of a symbolic link

	stored uint64 // the content version in the store
}

func (i *Inode) Fields(c *wire.Codec) {
	key.Version(c, 2)
	a := &i.Attr
	wire.U8(c, &a.Type)
	wire.U16(c, &a.Mode)
	wire.U8(c, &a.Flags)
	wire.U32(c, &a.Nlink)
	wire.U32(c, &a.UID)
	wire.U32(c, &a.GID)
	wire.U32(c, &a.Rdev)
	wire.U32(c, &a.Gen)
	wire.U32(c, &a.Project)
	wire.I64(c, &a.Atime)
	wire.I64(c, &a.Mtime)
	wire.I64(c, &a.Ctime)
	wire.I64(c, &a.Btime)
	wire.U64(c, &a.Version)
	wire.U32(c, &i.Volume)
	wire.U64(c, &i.Parent)
	wire.U64(c, &i.Cookie)
	wire.U32(c, &i.Xattrs)
	switch a.Type {
	case ashlar.TypeDir:
		wire.U64(c, &i.Entries)
		wire.U64(c, &i.NextCookie)
		a.Size = ashlar.DirectorySize
	case ashlar.TypeFile:
		wire.U64(c, &a.Size)
		i.Object.Fields(c)
		wire.Bool(c, &i.LayerChanging)
	case ashlar.TypeSymlink:
		wire.Text(c, &i.Target, ashlar.SymlinkMax)
		a.Size = uint64(len(i.Target))
	default:
		if !a.Type.Valid() {
			c.Fail("unknown inode type %d", a.Type)
		}
	}
}

// Dentry is the record of a name: what it leads to, and its cookie.
type Dentry struct {
	Inode  ashlar.Inode
	Type   ashlar.FileType
	Cookie uint64
}

func (d *Dentry) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &d.Inode)
	wire.U8(c, &d.Type)
	wire.U64(c, &d.Cookie)
}

// Listed is the record of a name by its cookie.
type Listed struct {
	Inode ashlar.Inode
	Type  ashlar.FileType
	Name  string
}

func (l *Listed) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &l.Inode)
	wire.U8(c, &l.Type)
	wire.Text(c, &l.Name, ashlar.NameMax)
}

// Xattr is the record of an extended attribute.
type Xattr struct {
	Value []byte
}

func (x *Xattr) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Blob(c, &x.Value, ashlar.XattrValueMax)
}

// Volume is the record of a volume.
type Volume struct {
	Name     string
	Pool     uint32 // for new files, unless a directory has another
	PoolName string
	Policy   ashlar.Policy
	Root     ashlar.Inode
	Created  int64
}

func (v *Volume) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &v.Name, ashlar.NameMax)
	wire.U32(c, &v.Pool)
	wire.Text(c, &v.PoolName, ashlar.PathMax)
	wire.CodePolicy(c, &v.Policy)
	wire.U64(c, &v.Root)
	wire.I64(c, &v.Created)
}

// Usage is the record of what a volume holds, and of its quota.
type Usage struct {
	Inodes uint64
	Bytes  uint64 // sum of the sizes of regular files, holes included
	// The most there may be, 0 without a limit.
	InodesLimit uint64
	BytesLimit  uint64
	// OwnerTable is the number of a volume's table of user and group quotas, or 0.
	OwnerTable uint32
}

// Fields implements key.Record. Version 2 has no owner table.
func (u *Usage) Fields(c *wire.Codec) {
	v := key.VersionSince(c, 2, 3)
	wire.U64(c, &u.InodesLimit)
	wire.U64(c, &u.BytesLimit)
	wire.U64(c, &u.Inodes)
	wire.U64(c, &u.Bytes)
	if v >= 3 {
		wire.U32(c, &u.OwnerTable)
	}
}

// groupsMax is the most groups that the layers of one file can name.
const groupsMax = 4096 * ashlar.StripeWidthMax

// Deletion names a layer and the groups that may still hold chunks of it. In
// the store, Layer is the key.
type Deletion struct {
	Layer  ashlar.LayerID
	Groups []ashlar.PGID
}

func (d *Deletion) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U32s(c, &d.Groups, groupsMax)
}

// layerChange is the record of a truncation or freeze in progress.
type layerChange struct {
	Inode ashlar.Inode
	Gen   ashlar.Generation // the new generation of the layer
	Size  uint64
	// Op is the encoded operation that waits for the change, or empty. Any leader can then complete it (I-3).
	Op []byte
	// Tops are the layers that will lie over this one if it is frozen.
	Tops []ashlar.LayerID
	// KeepsVersion is as in NeedLayerChange.
	KeepsVersion bool
}

// waitingOpMax bounds the operation in a layerChange, in bytes.
const waitingOpMax = 64 << 10

// Fields implements key.Record. Version 3 has no KeepsVersion.
func (r *layerChange) Fields(c *wire.Codec) {
	v := key.VersionSince(c, 3, 4)
	wire.U64(c, &r.Inode)
	wire.U64(c, &r.Gen)
	wire.U64(c, &r.Size)
	wire.Blob(c, &r.Op, waitingOpMax)
	wire.U64s(c, &r.Tops, wire.HeadsMax)
	if v >= 4 {
		wire.Bool(c, &r.KeepsVersion)
	}
}

// operation is what Op holds, nil if that is nothing.
func (r *layerChange) operation() *wire.Operation {
	o := new(wire.Operation)
	if len(r.Op) == 0 || wire.Decode(r.Op, o) != nil {
		return nil
	}
	return o
}
