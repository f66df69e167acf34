package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// replay evaluates wire.Replay. It applies the longest prefix of the changes whose preconditions
// hold (I-7).
func (o *Op) replay(m *wire.Replay) (wire.Message, error) {
	o.Name = "replay"
	if len(m.Expect) != len(m.List) {
		return nil, o.Reject(ashlar.Invalid, "a metadata change that the client resent after its session expired has no preconditions (a bug or version mismatch in the sender)")
	}
	stopped := false
	return o.applyChanges(&m.Journal, func(k int) (e *wire.Entry, err error) {
		if stopped {
			return nil, o.Reject(ashlar.Stale, "this metadata change was skipped, because an earlier change in the same batch was rejected")
		}
		if err = o.checkExpected(&m.Expect[k], m.List[k].Body); err == nil {
			e, err = o.journaled(&m.List[k])
		}
		stopped = err != nil
		return e, err
	})
}

// checkExpected fails with ashlar.Stale unless the namespace is as the client saw it.
func (o *Op) checkExpected(x *wire.Expected, change wire.Message) error {
	for _, n := range x.Names {
		var d Dentry
		if _, err := key.Load(o.Tx, key.Dentry(n.Parent, n.Name), &d); err != nil {
			return err
		}
		if d.Inode != n.Inode {
			return o.Fail(ashlar.Stale, n.Name)
		}
	}
	for k := range x.Inodes {
		i, err := o.Inode(x.Inodes[k].Inode)
		if err != nil {
			return err
		}
		if !matches(&i.Attr, &x.Inodes[k]) || mayUndoRemoval(change, x, &i.Attr, &x.Inodes[k]) {
			return o.Reject(ashlar.Stale, "another client has modified the file or directory")
		}
	}
	return nil
}

// mayUndoRemoval reports whether a change is a rename to a free name in dir, which another client
// may have made and removed since. Nothing records that, but it takes two changes of dir.
func mayUndoRemoval(change wire.Message, x *wire.Expected, dir *ashlar.Attr, want *wire.ExpectedInode) bool {
	r, ok := change.(*wire.Rename)
	return ok && r.NewParent == want.Inode && dir.Version >= want.Version+2 &&
		slices.Contains(x.Names, wire.ExpectedName{Parent: r.NewParent, Name: r.NewName})
}

// matches reports whether an inode is as expected. Any change of an entry moves a directory's
// version and ctime. A parent directory with such changes is therefore compared by the attributes
// that decide permissions and that new files inherit.
func matches(a *ashlar.Attr, want *wire.ExpectedInode) bool {
	if a.Version == want.Version {
		return a.Ctime == want.Ctime
	}
	return want.Parent && a.Nlink > 0 && a.UID == want.UID && a.GID == want.GID && a.Mode == want.Mode && a.Flags == want.Flags
}
