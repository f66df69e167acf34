package file

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
)

// opens is who has a file open. files.mu guards it.
type opens struct {
	n          int  // handles, and what else needs the file's state
	writes     int  // handles open for writing
	paged      int  // of those, those that pages of a cache above may be written through
	registered bool // the leader knows that it is open
	resent     bool // it was opened with Resent

	closing int    // of n, closed and waiting to be written
	heard   uint64 // failures that all who closed it were told of, while closing
}

// count counts a handle by what it is for.
func (o *opens) count(flags Flags, n int) {
	o.n += n
	o.resent = o.resent || flags&Resent != 0
	if flags&Write != 0 {
		o.writes += n
		if flags&Direct == 0 {
			o.paged += n
		}
	}
}

// hold returns the state of an inode with one more open, so that it is not
// released. The caller opens it at the leader; letGo follows in any case.
func (fs *FS) hold(ctx context.Context, ino ashlar.Inode, flags Flags) (*inode, error) {
	for {
		fs.files.mu.Lock()
		gone := fs.releases.telling[ino]
		if gone == nil {
			break
		}
		fs.files.mu.Unlock() // a release on its way must not overtake the open
		select {
		case <-gone:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer fs.files.mu.Unlock()
	i := fs.files.m[ino]
	if i == nil {
		i = &inode{fs: fs, id: ino, dirtyLimit: semaphore.NewWeighted(FileDirtyMax), writebacks: writebacks{m: map[uint64][]*writeback{}}}
		i.known.unsynced = fs.unsynced.writesOf(ino)
		fs.files.m[ino] = i
		if err := fs.files.unreported[ino]; err != nil {
			i.failed = failed{n: 1, last: err, unreported: true, reported: 1} // unsyncedFiles has it for FS.Sync
			delete(fs.files.unreported, ino)
		}
		for k, r := range fs.releases.list {
			if r == ino {
				fs.releases.list = append(fs.releases.list[:k], fs.releases.list[k+1:]...)
				i.opens.registered = true
				break
			}
		}
	}
	i.opens.count(flags, 1)
	return i, nil
}

// letGo undoes hold. The last one schedules the release, and gives back the
// lease on a file that has no name any more: the leader keeps the file for it.
// Times that were set while its data was being committed are committed first.
func (i *inode) letGo(flags Flags) {
	fs := i.fs
	nameless := i.nameless()
	fs.files.mu.Lock()
	defer fs.files.mu.Unlock()
	if i.opens.n == 1 && fs.files.m[i.id] == i && fs.work.Base.Err() == nil && i.setHere() {
		i.queueClosed(flags, i.failures())
		return
	}
	i.opens.count(flags, -1)
	if i.opens.n > 0 || fs.files.m[i.id] != i {
		return
	}
	delete(fs.files.m, i.id)
	i.mu.Lock()
	i.releaseSpace()
	i.abandonSpooled()
	fs.unsynced.keep(i)
	i.mu.Unlock()
	fs.files.keepUnreported(i)
	if i.opens.registered {
		fs.releases.list = append(fs.releases.list, i.id)
		fs.releases.schedule()
	}
	if nameless {
		fs.work.Go(func() { fs.GiveBack([]ashlar.Inode{i.id}) })
	}
}

// isClosed tells whether all handles of a file are closed and wait for its data.
func (i *inode) isClosed() bool {
	i.fs.files.mu.Lock()
	defer i.fs.files.mu.Unlock()
	return i.opens.closing > 0 && i.opens.closing == i.opens.n
}

// nameless tells whether the file is known to have lost its last name.
func (i *inode) nameless() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.known.valid && i.known.attr.Nlink == 0
}
