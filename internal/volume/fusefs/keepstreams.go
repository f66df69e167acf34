package fusefs

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Samba stores alternate data streams in extended attributes, and removes them just before it deletes
// a file (delete_all_streams in source3/smbd/close.c). With Options.KeepStreams the mount remembers
// the removed streams, and sets them again before the deletion, so that they enter the trash too.

const (
	// streamPrefix begins the name of the extended attribute of a stream.
	streamPrefix = "user.DosStream."
	// streamRetention is the longest time from the removal of a stream to the deletion of its file.
	streamRetention = 10 * time.Second
)

// removedStreams holds the streams that each thread has removed from one file.
type removedStreams struct {
	mu       sync.Mutex
	byThread map[uint32]streamSet
}

type streamSet struct {
	inode   ashlar.Inode
	values  map[string][]byte // by the name of the extended attribute
	expires time.Time
}

func (r *removedStreams) add(now time.Time, thread uint32, ino ashlar.Inode, name string, value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byThread == nil {
		r.byThread = map[uint32]streamSet{}
	}
	maps.DeleteFunc(r.byThread, func(_ uint32, s streamSet) bool { return now.After(s.expires) })
	s := r.byThread[thread]
	if s.inode != ino {
		s = streamSet{inode: ino, values: map[string][]byte{}}
	}
	s.values[name], s.expires = value, now.Add(streamRetention)
	r.byThread[thread] = s
}

func (r *removedStreams) get(now time.Time, thread uint32) (streamSet, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.byThread[thread]
	return s, ok && !now.After(s.expires)
}

// removeXattr removes an extended attribute, and remembers it if it is a stream.
func (f *filesystem) removeXattr(ctx context.Context, by *fuse.InHeader, name string) error {
	cred, ino := f.cred(by), f.inode(by.NodeId)
	if !f.o.KeepStreams || !strings.HasPrefix(name, streamPrefix) {
		return f.fs.RemoveXattr(ctx, cred, ino, name)
	}
	value, readErr := f.fs.GetXattr(ctx, cred, ino, name)
	err := f.fs.RemoveXattr(ctx, cred, ino, name)
	if err == nil && readErr == nil {
		f.streams.add(time.Now(), by.Pid, ino, name, value)
	}
	return err
}

// removeName deletes a name. If that is the last name of a file whose streams the thread has just
// removed, the file gets its streams back first. A file that continues to exist does not, because
// the user may have deleted the streams deliberately.
func (f *filesystem) removeName(ctx context.Context, by *fuse.InHeader, name string, isDir bool) (ashlar.Attr, error) {
	cred, parent := f.cred(by), f.inode(by.NodeId)
	var restored []string
	s, ok := f.streams.get(time.Now(), by.Pid)
	if ok {
		a, err := f.fs.Lookup(ctx, cred, parent, name)
		if err == nil && a.Inode == s.inode && (isDir || a.Nlink == 1) {
			restored = f.restoreStreams(ctx, cred, s)
		}
	}
	a, err := f.fs.Remove(metacache.WithDeleter(ctx, f.deleters.of(by.Pid, parent, name)), cred, parent, name, isDir)
	if err != nil {
		for _, stream := range restored {
			_ = f.fs.RemoveXattr(ctx, cred, s.inode, stream) // the caller gets the error of the deletion
		}
	}
	return a, err
}

// restoreStreams returns the names of the streams that it has set. It leaves a newer stream of the same name.
func (f *filesystem) restoreStreams(ctx context.Context, cred ashlar.Cred, s streamSet) (restored []string) {
	for name, value := range s.values {
		switch err := f.fs.SetXattr(ctx, cred, s.inode, name, value, wire.XattrCreate); {
		case err == nil:
			restored = append(restored, name)
		case !errors.Is(err, ashlar.Exist):
			f.o.Logger.Warn("cannot keep an alternate data stream of a deleted file in the trash", "inode", s.inode, "stream", name, "err", err)
		}
	}
	return restored
}
