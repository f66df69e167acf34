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

// marking is a directory that Finish is to mark.
type marking struct {
	dir  ashlar.Inode
	sake uint32
}

// mark has a directory that has something in it marked, for the sake of a
// project.
func (dq directoryQuotas) mark(i *Inode, sake uint32) {
	if i.Entries > 0 {
		dq.op.marks = append(dq.op.marks, marking{i.Attr.Inode, sake})
	}
}

// setMarks writes the marks. A directory that is marked already is looked at from
// its first name on again.
func (dq directoryQuotas) setMarks() error {
	for _, m := range dq.op.marks {
		if err := dq.unmark(m.dir); err != nil {
			return err
		}
		dq.countMark(m.sake, 1)
		key.Store(dq.op.Tx, key.Recount(m.dir), &recount{Project: m.sake})
	}
	dq.op.marks = nil
	return nil
}

// unmark takes a mark away.
func (dq directoryQuotas) unmark(dir ashlar.Inode) error {
	var r recount
	ok, err := key.Load(dq.op.Tx, key.Recount(dir), &r)
	if err != nil || !ok {
		return err
	}
	dq.op.Tx.Delete(key.Recount(dir))
	dq.countMark(r.Project, -1)
	return nil
}

// countMark counts marks for a project, which may be gone with all that was in
// it.
func (dq directoryQuotas) countMark(sake uint32, n int64) {
	exists := slices.ContainsFunc(dq.op.accounts, func(a *account) bool { return a.project == sake })
	if !exists {
		if _, exists = dq.op.Tx.Get(key.Quota(dq.op.partition, sake)); !exists {
			return
		}
	}
	if a := dq.op.account(sake); a != nil {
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
		o := &Op{Tx: tx, Name: "recount"}
		dir, ok := o.quota().nextRecount()
		if !ok {
			return false, nil
		}
		n, err := o.quota().recountDirectory(dir, limit)
		if err == nil {
			err = o.Finish()
		}
		if err != nil {
			return false, err
		}
		limit -= n + 1
	}
	return true, nil
}

func (dq directoryQuotas) nextRecount() (dir ashlar.Inode, ok bool) {
	lo, hi := key.Range(key.VolumePartition, key.KindRecount)
	dq.op.Tx.Scan(lo, hi, func(k, _ []byte) bool {
		dir, ok = ashlar.Inode(key.Tail64(k, 0)), true
		return false
	})
	return dir, ok
}

func (dq directoryQuotas) recountDirectory(ino ashlar.Inode, limit int) (int, error) {
	dq.op.partition = ashlar.PartitionOf(ino)
	dir, err := dq.op.Inode(ino)
	if ashlar.KindOf(err) == ashlar.Stale { // it was removed
		return 0, dq.unmark(ino)
	}
	if err != nil {
		return 0, err
	}
	dq.op.UseVolumeOf(dir)
	var r recount
	if _, err := key.Load(dq.op.Tx, key.Recount(ino), &r); err != nil {
		return 0, err
	}
	var names []Listed
	var failed error
	_, hi := key.Range64(key.KindCookie, ino)
	dq.op.Tx.Scan(key.Cookie(ino, r.Cookie+1), hi, func(k, v []byte) bool {
		var l Listed
		failed = key.Decode(v, &l)
		names, r.Cookie = append(names, l), key.Tail64(k, 1)
		return failed == nil && len(names) < limit
	})
	if failed != nil {
		return 0, failed
	}
	for _, l := range names {
		i, err := dq.op.Child(l.Inode)
		if err != nil {
			return 0, err
		}
		dq.follow(i, dir.Attr.Project, r.Project)
	}
	if len(names) < limit {
		return len(names), dq.unmark(ino)
	}
	key.Store(dq.op.Tx, key.Recount(ino), &r)
	return len(names), nil
}

// follow brings an inode to its directory's project, whatever the limits. Of a
// project that seems to be within itself, a directory above has not followed yet,
// and brings all below it here again.
func (dq directoryQuotas) follow(i *Inode, project, sake uint32) {
	a := dq.quotaOf(i)
	if a == nil {
		if i.Attr.Project != project {
			dq.retag(i, project, sake)
		}
		return
	}
	if inner, _ := dq.within(project, a.project); inner || a.Parent == project {
		return
	}
	dq.op.add(a.Parent, -int64(a.Inodes), -int64(a.Bytes))
	dq.op.add(project, int64(a.Inodes), int64(a.Bytes))
	a.Parent, a.changed = project, true
}

// followHome brings a file that has one name left, after others in other
// projects perhaps, to the project of that one's directory. The caller writes it.
func (dq directoryQuotas) followHome(i *Inode) {
	home, err := dq.op.Inode(i.Parent)
	if err != nil {
		dq.op.Damage = err
		return
	}
	if p := home.Attr.Project; p != i.Attr.Project {
		dq.op.UseVolumeOf(i)
		dq.op.add(i.Attr.Project, -1, -BytesOf(i))
		dq.op.add(p, 1, BytesOf(i))
		i.Attr.Project = p
	}
}

// MarkForRecount has Recount charge the contents of a directory to its quota.
func (o *Op) MarkForRecount(dir *Inode) { o.quota().mark(dir, dir.Attr.Project) }
