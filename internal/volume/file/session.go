package file

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// SessionExpired is called when the session is gone, before another takes its place (I-7). Caches are
// dropped, files with buffered writes or locks are suspended (resume.go), and open files are
// opened again.
func (fs *FS) SessionExpired() {
	fs.expiring.Lock()
	defer fs.expiring.Unlock()
	fs.nextTerm()
	locked := fs.grants.suspend()
	var suspended []ashlar.Inode
	for _, i := range fs.files.all() {
		is, begins := i.suspendOrDiscard(locked[i.id])
		if is {
			suspended = append(suspended, i.id)
			delete(locked, i.id)
		}
		if begins {
			defer fs.work.Go(i.resume) // after ExpireLeases
		}
		i.leftToOthers()
	}
	for ino := range locked {
		fs.grants.endReclaim(ino, false)
	}
	fs.ExpireLeases(suspended...)
	fs.work.Go(func() {
		ctx, cancel := fs.work.Context()
		defer cancel()
		for _, i := range fs.files.all() {
			i.reopen(ctx)
		}
	})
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
		fs.o.Logger.Error("cannot reopen a file after the session expired", "inode", i.id, "err", err)
		if write && errors.Is(err, ashlar.Stale) {
			i.mu.Lock()
			i.failHandles(metacache.ErrSessionExpired)
			i.mu.Unlock()
		}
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
