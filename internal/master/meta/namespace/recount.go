package namespace

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// recount is the record of a directory that has come to another project with
// something in it: its names up to Cookie have followed. It is done for the sake
// of Project, whose quota counts these marks.
type recount struct {
	Project uint32
	Cookie  uint64
}

func (r *recount) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U32(c, &r.Project)
	wire.U64(c, &r.Cookie)
}

// marking is a directory that settle is to mark.
type marking struct {
	dir  ashlar.Inode
	sake uint32
}

// mark has a directory that has something in it marked, for the sake of a
// project.
func (o quotaOp) mark(i *Inode, sake uint32) {
	if i.Entries > 0 {
		o.marks = append(o.marks, marking{i.Attr.Inode, sake})
	}
}

// setMarks writes the marks. A directory that is marked already is looked at from
// its first name on again.
func (o quotaOp) setMarks() error {
	for _, m := range o.marks {
		if err := o.unmark(m.dir); err != nil {
			return err
		}
		o.countMark(m.sake, 1)
		key.Store(o.tx, key.Recount(m.dir), &recount{Project: m.sake})
	}
	o.marks = nil
	return nil
}

// unmark takes a mark away.
func (o quotaOp) unmark(dir ashlar.Inode) error {
	var r recount
	ok, err := key.Load(o.tx, key.Recount(dir), &r)
	if err != nil || !ok {
		return err
	}
	o.tx.Delete(key.Recount(dir))
	o.countMark(r.Project, -1)
	return nil
}

// countMark counts marks for a project, which may be gone with all that was in
// it.
func (o quotaOp) countMark(sake uint32, n int64) {
	known := slices.ContainsFunc(o.accounts, func(a *account) bool { return a.project == sake })
	if !known {
		if _, known = o.tx.Get(key.Quota(o.partition, sake)); !known {
			return
		}
	}
	if a := o.account(sake); a != nil {
		a.Recounts += uint64(n)
		a.changed = true
	}
}

// Recount looks at up to about limit names of marked directories, and tells
// whether there are more: what is in a directory comes to count towards its
// project.
func Recount(tx key.Tx, limit int) (more bool, err error) {
	if len(Rollbacks(tx)) > 0 { // entries may lead to inodes that are not restored yet
		return false, nil
	}
	for limit > 0 {
		o := &op{tx: tx, name: "recount"}
		dir, ok := o.quota().nextRecount()
		if !ok {
			return false, nil
		}
		n, err := o.quota().recountDirectory(dir, limit)
		if err == nil {
			err = o.settle()
		}
		if err != nil {
			return false, err
		}
		limit -= n + 1
	}
	return true, nil
}

func (o quotaOp) nextRecount() (dir ashlar.Inode, ok bool) {
	lo, hi := key.Range(key.VolumePartition, key.KindRecount)
	o.tx.Scan(lo, hi, func(k, _ []byte) bool {
		dir, ok = ashlar.Inode(key.Tail64(k, 0)), true
		return false
	})
	return dir, ok
}

func (o quotaOp) recountDirectory(ino ashlar.Inode, limit int) (int, error) {
	o.partition = ashlar.PartitionOf(ino)
	dir, err := o.inode(ino)
	if ashlar.KindOf(err) == ashlar.Stale { // it was removed
		return 0, o.unmark(ino)
	}
	if err != nil {
		return 0, err
	}
	o.in(dir)
	var r recount
	if _, err := key.Load(o.tx, key.Recount(ino), &r); err != nil {
		return 0, err
	}
	var names []Listed
	var failed error
	_, hi := key.Range64(key.KindCookie, ino)
	o.tx.Scan(key.Cookie(ino, r.Cookie+1), hi, func(k, v []byte) bool {
		var l Listed
		failed = key.Decode(v, &l)
		names, r.Cookie = append(names, l), key.Tail64(k, 1)
		return failed == nil && len(names) < limit
	})
	if failed != nil {
		return 0, failed
	}
	for _, l := range names {
		i, err := o.child(&Dentry{Inode: l.Inode})
		if err != nil {
			return 0, err
		}
		o.follow(i, dir.Attr.Project, r.Project)
	}
	if len(names) < limit {
		return len(names), o.unmark(ino)
	}
	key.Store(o.tx, key.Recount(ino), &r)
	return len(names), nil
}

// follow brings an inode to its directory's project, whatever the limits. Of a
// project that seems to be within itself, a directory above has not followed yet,
// and brings all below it here again.
func (o quotaOp) follow(i *Inode, project, sake uint32) {
	a := o.heads(i)
	if a == nil {
		if i.Attr.Project != project {
			o.retag(i, project, sake)
		}
		return
	}
	if inner, _ := o.within(project, a.project); inner || a.Parent == project {
		return
	}
	o.add(a.Parent, -int64(a.Inodes), -int64(a.Bytes))
	o.add(project, int64(a.Inodes), int64(a.Bytes))
	a.Parent, a.changed = project, true
}

// followHome brings a file that has one name left, after others in other
// projects perhaps, to the project of that one's directory. The caller writes it.
func (o quotaOp) followHome(i *Inode) {
	home, err := o.inode(i.Parent)
	if err != nil {
		o.damage = err
		return
	}
	if p := home.Attr.Project; p != i.Attr.Project {
		o.in(i)
		o.add(i.Attr.Project, -1, -bytesOf(i))
		o.add(p, 1, bytesOf(i))
		i.Attr.Project = p
	}
}
