package rights

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The holder of a key that squashes can still call itself any other user. What it is kept from
// for sure is what only user 0 and group 0 may do.

// Permission bits as access(2) numbers them.
const (
	mayExec  = 1
	mayWrite = 2
	mayRead  = 4
)

// squash makes root nobody, and has modes checked whatever the client has.
func (c *check) squash() {
	checked := c.op.Cred.Checked
	c.op.Cred = c.op.Cred.Squashed()
	c.op.Cred.Checked = checked && c.ownsOpenFile()
}

// ownsOpenFile tells whether the operation is one on an open file, by its owner. A descriptor is
// good whatever the mode has become, and the owner could change that anyway. Servers of NFS do
// the same (RFC 1813, 4.4).
func (c *check) ownsOpenFile() bool {
	var ino ashlar.Inode
	switch m := c.op.Body.(type) {
	case *wire.Open:
		ino = m.Inode
	case *wire.SetAttr:
		if m.Valid&^(wire.SetSize|wire.SetMtimeNow|wire.SetKill) == 0 {
			ino = m.Inode
		}
	}
	i := c.inode(ino)
	return i != nil && i.Attr.UID == c.op.Cred.UID
}

// reach returns what the users of a key may do with a file, all of them together.
func reach(h *wire.Principal, a *ashlar.Attr) uint16 {
	may := uint16(mayRead | mayWrite | mayExec)
	if h.Squash && a != nil && a.UID == 0 {
		mode := a.Mode
		if a.GID != 0 || a.Flags&ashlar.HasACL != 0 { // the group's bits bound all that a list names
			mode |= mode >> 3
		}
		may &= mode
	}
	if h.ReadOnly || a != nil && a.IsWriteOnce() {
		may &^= mayWrite
	}
	return may
}

// writes is changes for what follows from having a file open for writing, and is done for no user.
func (c *check) writes(ino ashlar.Inode) {
	if c.changes(ino); !c.key.Squash {
		return
	}
	if i := c.inode(ino); i != nil && reach(c.key, &i.Attr)&mayWrite == 0 {
		c.refuse(ashlar.Permission, "maps root to nobody, and the file's permissions allow no other user to write")
	}
}

// setsAttr leaves attributes to the checks of their modes, but for what none is made of: taking
// privileges away from a file.
func (c *check) setsAttr(m *wire.SetAttr) {
	if m.Valid&(wire.SetMode|wire.SetUID|wire.SetGID|wire.SetAtime|wire.SetMtime) == 0 {
		c.writes(m.Inode)
	} else {
		c.changes(m.Inode)
	}
}

// journals is changes for those whose permission only the client checks.
func (c *check) journals(inos ...ashlar.Inode) {
	if c.changes(inos...); c.key.Squash {
		c.refuse(ashlar.Permission, "maps root to nobody, so it cannot batch metadata changes on the client")
	}
}
