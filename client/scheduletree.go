package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SnapshotsDir is the directory in the root of a volume that lists the volume's snapshots. Each
// snapshot is a subdirectory that is named after its time, and mirrors the volume's root. Samba's
// vfs_shadow_copy2(8) expects this layout by default, for any shared directory. Listings of the root
// omit it, unless the volume's [report.Snapdir] is visible.
const SnapshotsDir = ".snapshots"

const (
	// versionLayout is the name of such a directory: an @GMT token of [MS-SMB] 2.2.1.1.1.
	versionLayout = "@GMT-2006.01.02-15.04.05"
	// markXattr is its attribute that has a mark. Only root sees and sets it.
	markXattr = wire.ScheduleXattr
)

// mark says whose a snapshot is.
type mark struct {
	Schedule string       `json:"schedule"` // its ID
	Taken    time.Time    `json:"taken"`
	Inode    ashlar.Inode `json:"inode"` // of the directory: a copy of that is nobody's
}

// treeSeries is the cloned trees that a schedule has in SnapshotsDir. Releases before 0.16.0 have stored
// them, and they expire like snapshots. A tree is deleted by a rename into the schedule's work directory,
// which only root may enter, so that no user sees an incomplete tree.
type treeSeries struct {
	v *Volume
	s *admin.Schedule
}

func (t treeSeries) workDirName() string { return snapshotPrefix + t.s.ID }

// checkSource fails unless the source exists, and its path has no symbolic link.
func (t treeSeries) checkSource(v *Volume) error {
	names, err := split(Clean(t.s.Path))
	var a ashlar.Attr
	if err == nil {
		a, err = v.fs.GetAttr(v.ctx, v.cred, v.root)
	}
	for i := 0; i < len(names) && err == nil; i++ {
		if a, err = v.fs.Lookup(v.ctx, v.cred, a.Inode, names[i]); err == nil && a.Type == ashlar.TypeSymlink {
			err = ashlar.E("", ashlar.Invalid, names[i], errors.New("the path contains a symbolic link; specify the target of the link instead"))
		}
	}
	return pathError("snapshot", t.s.Source(), err)
}

// home finds SnapshotsDir. One in which others could put their own trees in place of snapshots is
// refused as ashlar.NotOwner.
func (t treeSeries) home(v *Volume) (ashlar.Inode, error) {
	a, err := v.fs.Lookup(v.ctx, v.cred, v.root, SnapshotsDir)
	if err == nil && (a.Type != ashlar.TypeDir || a.UID != 0 || a.Mode&0o022 != 0) {
		err = ashlar.E("", ashlar.NotOwner, "", errors.New("the snapshot directory must be a directory that is owned by root and writable only by root; fix its owner and mode, or rename it"))
	}
	return a.Inode, pathError("open snapshot directory", t.s.Volume+":/"+SnapshotsDir, err)
}

// plainDir makes a directory if there is none, and has it pass on no access control list.
func (v *Volume) plainDir(at entry, mode uint16) (ashlar.Inode, error) {
	a, err := v.makeDir(at, mode)
	if errors.Is(err, ashlar.Exist) {
		a, err = v.fs.Lookup(v.ctx, v.cred, at.dir, at.name)
	}
	if err == nil {
		err = v.fs.RemoveXattr(v.ctx, v.cred, a.Inode, acl.Default)
	}
	if errors.Is(err, ashlar.NoAttr) {
		err = nil
	}
	return a.Inode, pathError("mkdir", at.name, err)
}

func (t treeSeries) usable(ctx context.Context) error {
	v := t.v.WithContext(ctx)
	if _, err := t.home(v); err != nil && !isGone(err) {
		return err
	}
	return t.checkSource(v)
}

func (t treeSeries) cleanUp(ctx context.Context) error {
	v, name := t.v.WithContext(ctx), path.Join(SnapshotsDir, t.workDirName())
	home, err := t.home(v)
	if err != nil {
		return removeError(name, err)
	}
	workDir, err := v.fs.Lookup(ctx, v.cred, home, t.workDirName())
	if err != nil {
		return removeError(name, err)
	}
	list, err := v.list(workDir.Inode)
	if err != nil {
		return removeError(name, err)
	}
	for _, d := range list {
		// Its maker may only have been paused. Under another name it can not show what is left of it.
		doomed := entry{workDir.Inode, newTag()}
		if err = v.move(entry{workDir.Inode, d.Name()}, doomed); err == nil {
			err = v.removeTree(doomed, path.Join(name, doomed.name))
		}
		if err := removeError(name, err); err != nil {
			return err
		}
	}
	_, err = v.fs.Remove(ctx, v.cred, home, t.workDirName(), true)
	return removeError(name, err)
}

func (t treeSeries) list(ctx context.Context) (out []ScheduledSnapshot, err error) {
	v := t.v.WithContext(ctx)
	home, err := t.home(v)
	if isGone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	list, err := v.list(home)
	for _, d := range list {
		if wire.InSnapshot(d.(*dirEntry).d.Inode) {
			continue
		}
		m, err := t.own(v, entry{home, d.Name()})
		if err != nil {
			return nil, err
		}
		if m != nil {
			name := t.s.Volume + ":" + path.Join("/", SnapshotsDir, d.Name(), t.s.Path)
			out = append(out, ScheduledSnapshot{Name: name, Taken: m.Taken, top: d.Name()})
		}
	}
	return out, err
}

// own returns the mark of one of the schedule's snapshots, nil for anything else. One that was given
// another kind of name is not the schedule's any more.
func (t treeSeries) own(v *Volume, at entry) (*mark, error) {
	if when, _ := time.Parse(versionLayout, at.name); when.Format(versionLayout) != at.name {
		return nil, nil
	}
	var value []byte
	a, err := v.fs.Lookup(v.ctx, v.cred, at.dir, at.name)
	if err == nil {
		value, err = v.fs.GetXattr(v.ctx, v.cred, a.Inode, markXattr)
	}
	if err != nil && !isGone(err) && !errors.Is(err, ashlar.NoAttr) {
		return nil, err
	}
	if m := new(mark); json.Unmarshal(value, m) == nil && m.Schedule == t.s.ID && m.Inode == a.Inode {
		return m, nil
	}
	return nil, nil
}

func (t treeSeries) remove(ctx context.Context, s ScheduledSnapshot) error {
	v := t.v.WithContext(ctx)
	home, err := t.home(v)
	if err != nil {
		return err
	}
	tree := entry{home, s.top}
	if m, err := t.own(v, tree); m == nil { // it may have been replaced since it was listed
		return err
	}
	work, err := v.plainDir(entry{home, t.workDirName()}, 0o700)
	if err != nil {
		return err
	}
	err = pathError("remove", s.Name, v.move(tree, entry{work, newTag()}))
	return cmp.Or(err, t.cleanUp(ctx))
}
