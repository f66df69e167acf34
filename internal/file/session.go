package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file/names"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SessionLost is called when the session is gone and another takes its place
// (I-7): data not yet written is dropped and reported as an error by the files
// it belonged to, caches are dropped, and what is open is opened again.
func (fs *FS) SessionLost() {
	fs.nextTerm()
	for _, i := range fs.files.all() {
		i.lose()
		i.leftToOthers()
		i.loseLocks()
	}
	fs.grants.lose()
	fs.LoseLeases()
	fs.work.Go(func() {
		ctx, cancel := fs.work.Context()
		defer cancel()
		for _, i := range fs.files.all() {
			i.reopen(ctx)
		}
	})
}

// lose drops what is not written.
func (i *inode) lose() {
	alone := i.isClosed()
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.unsaved.changed && i.runs.left == 0 && i.dirty.bytes == 0 && len(i.patches.list) == 0 {
		return
	}
	i.patches.set(nil)
	i.keep(alone)
	i.dirty.cutting = false
	i.sealAll(false)
	i.runs.lose()
	i.start()
	i.fail(names.ErrSessionLost)
	i.unsaved.forget()
}

// reopen registers the file under the new session.
func (i *inode) reopen(ctx context.Context) {
	fs := i.fs
	fs.files.mu.Lock()
	held, write := fs.files.m[i.id] == i, i.opens.writes > 0
	fs.files.mu.Unlock()
	if !held {
		return
	}
	var e wire.Entry
	err := fs.openAtLeader(ctx, i, i.asOpen(), &wire.Open{Inode: i.id, Write: write}, &e)
	if err != nil {
		fs.o.Logger.Error("file lost with the session", "inode", i.id, "err", err)
		return
	}
	i.merge(&e, false)
}

// Rights returns those of the client's key.
func (fs *FS) Rights() *wire.Rights { return &fs.o.Rights }

// asOpen is for whom a file is used that was opened before. Masters that squash root believe that
// of its owner; if that is root they judge by its group.
func (i *inode) asOpen() ashlar.Cred {
	if !i.fs.o.Rights.Squash {
		return ashlar.Cred{Checked: true}
	}
	a := i.view()
	return ashlar.Cred{UID: a.UID, GID: a.GID, Checked: true}
}
