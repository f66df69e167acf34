package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The times of a new file are buffered until its first commit. Programs that copy files or unpack
// archives set the times of every file.

// bufferTimes sets the times of an open file locally, and reports whether that was possible. The file
// must be new, uncommitted, and under an exclusive lease.
func (fs *FS) bufferTimes(ctx context.Context, i *inode, m *wire.SetAttr) (bool, error) {
	const now = wire.SetAtimeNow | wire.SetMtimeNow
	if !fs.o.WriteBehind || m.Valid == 0 || m.Valid&^(wire.SetDeferredTimes|now) != 0 || fs.Holds(i.id) != wire.LeaseExclusive {
		return false, nil
	}
	t, end, err := fs.useIn(ctx, i, metacache.Demand{Mode: wire.LeaseExclusive})
	if err != nil {
		return false, err
	}
	defer end()
	if !i.io.TryRLock() { // it is being emptied: the leader knows which comes first
		return false, nil
	}
	defer i.io.RUnlock()
	fs.files.mu.Lock()
	defer fs.files.mu.Unlock()
	i.mu.Lock()
	defer i.mu.Unlock()
	if fs.files.m[i.id] != i || fs.term.Load() != t || !i.known.bare || i.known.attr.Size > 0 {
		return false, nil
	}
	i.unsaved.setTimes(m, &i.known.attr, fs.Now())
	i.spoolTimes()
	i.age()
	return true, nil
}

// keepSize gives an open file the size that it has, and tells whether that could be done here:
// under an exclusive lease it is a write of nothing. rsync and others end with it.
func (fs *FS) keepSize(cred *ashlar.Cred, i *inode, m *wire.SetAttr) bool {
	const size = wire.SetSize | wire.SetMtimeNow | wire.SetKill
	if !fs.o.WriteBehind || !cred.Checked || m.Valid&wire.SetSize == 0 || m.Valid&^size != 0 {
		return false
	}
	t := fs.term.Load()
	x := fs.UseNow(i.id, wire.LeaseExclusive) // not waited for: see isSizing
	if x == nil {
		return false
	}
	defer fs.EndUse(x)
	if !i.io.TryRLock() { // it is being cut
		return false
	}
	defer i.io.RUnlock()
	i.mu.Lock()
	defer i.mu.Unlock()
	privileged := hasPrivileges(&i.known.attr) // who writes may take that away
	if fs.term.Load() != t || i.size() != m.Size || i.unsaved.torn || privileged || fs.truncations.pending(i.id) != nil {
		return false
	}
	i.unsaved.wrote(0, i.stamp())
	i.age()
	return true
}

// setFirst has the leader know what was set here, before something else is.
func (i *inode) setFirst(ctx context.Context) error {
	if !i.setHere() {
		return nil
	}
	if err := i.flush(ctx, false); err != nil {
		return err
	}
	return i.commit(ctx)
}

// setHere tells whether times were set here and are not committed.
func (i *inode) setHere() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.unsaved.set.Valid != 0
}
