package fusefs

import (
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// flagOf says by what attributes tell that there is such an extended one: the
// kernel asks for them at nearly every look at a file, and nearly none has any.
var flagOf = map[string]uint8{
	acl.Access: ashlar.HasACL, acl.Default: ashlar.HasDefaultACL,
	"security.capability": ashlar.HasCapability,
}

// hasNot tells whether attributes say that there is no such extended one. ls(1)
// asks for security.selinux of every file.
func hasNot(a *ashlar.Attr, name string) bool {
	if flag := flagOf[name]; flag != 0 {
		return a.Flags&flag == 0
	}
	return a.Flags&ashlar.NoXattrs != 0 && metacache.IsXattr(name)
}

// GetXAttr implements fuse.RawFileSystem. A dest too short gets ERANGE and the
// size, of which an empty one is told the size alone.
func (f *filesystem) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	f.below.asks(name)
	if name == durabilityXattr && h.NodeId == rootNode {
		return copyOut(dest, []byte(strings.Join(f.o.durability(), ",")))
	}
	if a, ok := f.fs.Known(f.inode(h.NodeId)); ok && hasNot(&a, name) {
		return 0, fuse.ENODATA
	}
	ctx, cancel := f.context()
	defer cancel()
	v, err := f.fs.GetXattr(ctx, f.cred(h), f.inode(h.NodeId), name)
	if err != nil {
		return 0, f.refused(h, "getxattr", err)
	}
	return copyOut(dest, v)
}

func copyOut(dest, v []byte) (uint32, fuse.Status) {
	if len(v) > len(dest) {
		return uint32(len(v)), fuse.ERANGE
	}
	copy(dest, v)
	return uint32(len(v)), fuse.OK
}

func (f *filesystem) ListXAttr(_ <-chan struct{}, h *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	if a, ok := f.fs.Known(f.inode(h.NodeId)); ok && a.Flags&ashlar.NoXattrs != 0 {
		return 0, fuse.OK
	}
	ctx, cancel := f.context()
	defer cancel()
	names, err := f.fs.ListXattr(ctx, f.cred(h), f.inode(h.NodeId))
	if err != nil {
		return 0, f.refused(h, "listxattr", err)
	}
	var b []byte
	for _, n := range names {
		b = append(append(b, n...), 0)
	}
	return copyOut(dest, b)
}

func (f *filesystem) SetXAttr(_ <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	value := append([]byte(nil), data...) // data is reused after a time-out
	flags := in.Flags
	if in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0 {
		flags |= wire.XattrKillSetgid
	}
	err := f.fs.SetXattr(ctx, f.cred(&in.InHeader), f.inode(in.NodeId), name, value, flags)
	return f.refused(&in.InHeader, "setxattr", f.altered(ctx, &in.InHeader, err))
}

func (f *filesystem) RemoveXAttr(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	ctx, cancel := f.context()
	defer cancel()
	return f.refused(h, "removexattr", f.altered(ctx, h, f.removeXattr(ctx, h, name)))
}
