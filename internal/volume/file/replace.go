package file

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Many programs replace the content of a file without fsync. Names and sizes are durable as soon
// as the masters have them, and data is not. So a power loss would leave zeros in place of
// both the old and the new content. As ext4 does with auto_da_alloc, the two usual ways
// of replacing a file sync the new data first:
//
//   - A rename over an existing name syncs the renamed file before the name changes.
//   - A file that was truncated to zero is synced at close, before its size is committed.

// renameAfterSync is Tree.Rename that first syncs a file that takes the place of another.
func (fs *FS) renameAfterSync(ctx context.Context, cred ashlar.Cred, m *wire.Rename) (moved, gone ashlar.Attr, err error) {
	exchange := m.Flags&wire.RenameExchange != 0
	if m.Flags&wire.RenameNoReplace != 0 || !exchange && fs.knownWithoutData(m.OldParent, m.OldName) {
		return fs.Tree.Rename(ctx, cred, m)
	}
	if target, _ := fs.CachedName(m.NewParent, m.NewName); target == 0 && !exchange {
		// Most renames replace nothing. The leader decides that, so no other client can come between.
		try := *m
		try.Flags |= wire.RenameNoReplace
		if moved, gone, err = fs.Tree.Rename(ctx, cred, &try); !errors.Is(err, ashlar.Exist) {
			return moved, gone, err
		}
	}
	err = fs.syncNamed(ctx, cred, m.OldParent, m.OldName)
	if err == nil && exchange {
		err = fs.syncNamed(ctx, cred, m.NewParent, m.NewName)
	}
	if err != nil {
		return moved, gone, err
	}
	return fs.Tree.Rename(ctx, cred, m)
}

// knownWithoutData tells whether a name is known here to lead to an inode that has no data.
func (fs *FS) knownWithoutData(parent ashlar.Inode, name string) bool {
	ino, _ := fs.CachedName(parent, name)
	a, known := fs.Known(ino)
	return known && !hasData(&a)
}

func hasData(a *ashlar.Attr) bool { return a.Type == ashlar.TypeFile && a.Size > 0 }

// syncNamed syncs the data of the file that a name leads to, whichever client wrote it.
func (fs *FS) syncNamed(ctx context.Context, cred ashlar.Cred, parent ashlar.Inode, name string) error {
	a, err := fs.Lookup(ctx, cred, parent, name)
	if err != nil || !hasData(&a) {
		return err
	}
	i, err := fs.hold(ctx, a.Inode, Direct)
	if err != nil {
		return err
	}
	defer i.letGo(Direct)
	if e, ok := fs.OpenKnown(i.id, false); ok {
		i.merge(&e, false)
	} else {
		err = i.refresh(ctx)
	}
	if err == nil {
		h := fs.handle(i, Direct)
		h.uncount() // no program gets this handle
		err = h.syncData(ctx, false)
	}
	if errors.Is(err, ashlar.Stale) { // the rename reports what became of the name
		return nil
	}
	return fs.unlessNoGrant(err)
}

// unlessNoGrant drops the error of a sync that chunkservers refuse because the client's key may
// neither read nor write the file. Such a key may still rename the file, or own it as a clone.
func (fs *FS) unlessNoGrant(err error) error {
	if fs.o.Rights.Squash && errors.Is(err, ashlar.Permission) {
		return nil
	}
	return err
}

// truncated notes that a file was cut from one size to another.
func (i *inode) truncated(from, to uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stored.rewriting = i.stored.rewriting || from > 0 && to == 0
}

// syncsAtClose tells whether closing a handle that wrote has to sync the file.
func (i *inode) syncsAtClose() bool {
	i.mu.Lock()
	rewriting := i.stored.rewriting
	i.mu.Unlock()
	return rewriting || i.fs.unsynced.full()
}

// writeOutAtClose writes and commits the buffered data of a file that is being closed.
func (i *inode) writeOutAtClose(ctx context.Context) error {
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	if i.syncsAtClose() {
		if err := i.syncOwnWrites(ctx); err != nil {
			return errors.Join(err, i.commit(ctx))
		}
		i.mu.Lock()
		// A shell closes one descriptor of a redirection before the command writes through another.
		i.stored.rewriting = i.stored.rewriting && i.size() == 0
		i.mu.Unlock()
	}
	return i.commit(ctx)
}
