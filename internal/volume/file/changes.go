package file

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SetAttr changes attributes. Data written here before a change of size or
// times is in the object before it.
func (fs *FS) SetAttr(ctx context.Context, cred ashlar.Cred, m *wire.SetAttr) (ashlar.Attr, error) {
	const data = wire.SetSize | wire.SetMtime | wire.SetMtimeNow
	set := func() (*wire.Entry, error) {
		e := new(wire.Entry)
		err := fs.Do(ctx, cred, m, e)
		if m.Valid&wire.SetSize != 0 {
			err = fs.truncations.guard(ctx, m.Inode, err)
		}
		return e, err
	}
	i := fs.files.state(m.Inode)
	if m.Valid&wire.SetSize != 0 {
		if i != nil {
			i.caches.sizing.Add(1)
			defer i.caches.sizing.Add(-1)
		}
		done, err := fs.lengthen(ctx, cred, m)
		if err != nil {
			return ashlar.Attr{}, err
		}
		defer done()
	}
	if i != nil {
		if err := i.resumed(ctx); err != nil {
			return ashlar.Attr{}, err
		}
	}
	mayBuffer, err := fs.prepareChown(ctx, &cred, i, m)
	if err != nil {
		return ashlar.Attr{}, err
	}
	if i == nil && mayBuffer {
		if a, ok := fs.SetAttrHere(&cred, m); ok {
			return a, nil
		}
	}
	if i != nil {
		if done, err := fs.bufferTimes(ctx, i, m); done || err != nil {
			return i.view(), err
		}
		if fs.keepSize(&cred, i, m) {
			return i.view(), nil
		}
	}
	if i != nil && m.Valid&(data|wire.SetAtime|wire.SetAtimeNow|wire.SetCtime) != 0 {
		if err := i.setFirst(ctx); err != nil {
			return ashlar.Attr{}, err
		}
	}
	// Where root is squashed a commit that came later would take these bits away.
	setid := fs.o.Rights.Squash && m.Valid&wire.SetMode != 0 && m.Mode&(ashlar.ModeSetuid|ashlar.ModeSetgid) != 0
	if i != nil && (m.Valid&data != 0 || setid) {
		if m.Valid&wire.SetSize != 0 {
			if err := i.truncate(ctx, m.Size, set); err != nil {
				return ashlar.Attr{}, err
			}
			return i.view(), nil
		}
		if err := i.flush(ctx, false); err != nil {
			return ashlar.Attr{}, err
		}
		if err := i.commit(ctx); err != nil {
			return ashlar.Attr{}, err
		}
	}
	if mayBuffer {
		if a, ok := fs.SetAttrHere(&cred, m); ok {
			return a, nil
		}
	}
	e, err := set()
	if err != nil {
		return ashlar.Attr{}, err
	}
	return fs.files.Take(e, m.Valid&data != 0), nil
}

// Make creates a directory, symbolic link, special file or, not opened, a
// regular file.
func (fs *FS) Make(ctx context.Context, cred ashlar.Cred, m *wire.Make) (ashlar.Attr, error) {
	m.Open = false
	if e, ok := fs.MakeHere(&cred, m); ok {
		return e.Attr, nil
	}
	var a ashlar.Attr
	err := fs.retryAfterRemoval(ctx, func() (err error) { a, err = fs.DoEntry(ctx, cred, m); return err })
	if err == nil {
		fs.SawTime(a.Ctime)
	}
	return a, err
}

// Remove takes a name away: unlink, or rmdir with dir.
func (fs *FS) Remove(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string, dir bool) (ashlar.Attr, error) {
	a, err := fs.Tree.Remove(ctx, cred, parent, name, dir)
	if err == nil && a.Nlink == 0 {
		fs.headrooms.gone()
		fs.unsynced.drop(a.Inode)
		_ = fs.files.takeError(a.Inode) // nobody will open it
	}
	return a, err
}

// Rename moves a name. It returns what has it, and what has lost its last name for that.
func (fs *FS) Rename(ctx context.Context, cred ashlar.Cred, m *wire.Rename) (moved, gone ashlar.Attr, err error) {
	if ino, known := fs.CachedName(m.NewParent, m.NewName); known && ino == 0 { // it replaces nothing
		if a, ok := fs.ChangeHere(&cred, m); ok {
			return a, gone, nil
		}
	}
	if err := fs.flushBeforeReplace(ctx, cred, m.OldParent, m.OldName); err != nil {
		return moved, gone, err
	}
	if m.Flags&wire.RenameExchange != 0 {
		if err := fs.flushBeforeReplace(ctx, cred, m.NewParent, m.NewName); err != nil {
			return moved, gone, err
		}
	}
	moved, gone, err = fs.renameAfterSync(ctx, cred, m)
	if gone.Inode != 0 {
		fs.unsynced.drop(gone.Inode)
		fs.headrooms.gone()
		_ = fs.files.takeError(gone.Inode) // it cannot be opened again
	}
	return moved, gone, err
}

// SetXattr sets an extended attribute; flags as setxattr(2) numbers them.
func (fs *FS) SetXattr(ctx context.Context, cred ashlar.Cred, ino ashlar.Inode, name string, value []byte, flags uint32) error {
	if len(value) > ashlar.XattrValueMax {
		return ashlar.E("setxattr", ashlar.TooBig, name, nil)
	}
	if i := fs.files.state(ino); i != nil && name == metacache.Capability {
		// A commit removes the capabilities, so the earlier writes must be committed first.
		i.notBare()
		if err := i.flush(ctx, false); err != nil {
			return err
		}
		if err := i.commit(ctx); err != nil {
			return err
		}
	}
	m := &wire.SetXattr{Inode: ino, Name: name, Value: slices.Clone(value), Flags: flags}
	if _, ok := fs.ChangeHere(&cred, m); ok {
		return nil
	}
	if i := fs.files.state(ino); i != nil {
		i.notBare()
	}
	return fs.Alter(ctx, cred, ino, m)
}

// notBare notes that an extended attribute was set that is not known here.
func (i *inode) notBare() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.known.bare = false
}
