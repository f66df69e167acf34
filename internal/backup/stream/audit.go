package stream

import (
	"context"
	"hash/maphash"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

const (
	// auditedMax limits the memory of an audit. Beyond that many entries, it still detects a change, but names no file.
	auditedMax = 4 << 20
	// changesNamed limits the files that an audit names.
	changesNamed = 1000

	problemChanged = "another program has created or changed it during the restore"
)

// stamp is the part of an entry's attributes that shows a change.
type stamp struct {
	kind     ashlar.FileType
	mode     uint16
	uid, gid uint32
	size     uint64 // of a regular file
	mtime    int64  // 0 for a directory, whose entries are compared instead
}

func newStamp(kind ashlar.FileType, mode uint16, uid, gid uint32, size uint64, mtime int64) stamp {
	s := stamp{kind: kind, mode: mode, uid: uid, gid: gid}
	if kind == ashlar.TypeFile {
		s.size = size
	}
	if kind != ashlar.TypeDir {
		s.mtime = mtime
	}
	return s
}

// isListable reports whether the owner of a directory can look at its entries.
func (s stamp) isListable() bool { return s.kind == ashlar.TypeDir && s.mode&0o500 == 0o500 }

// audit detects the changes that other programs make in the target of a restore. The restore adds up a hash of each
// entry as it has left it. A walk of the target must then arrive at the same sum.
type audit struct {
	seed   maphash.Seed
	mu     sync.Mutex
	hashes []uint64 // at most auditedMax
}

func (a *audit) hash(name string, s stamp) uint64 {
	return maphash.Comparable(a.seed, struct {
		string
		stamp
	}{name, s})
}

// isAudited is false for the directories that a file system keeps in its root, and for their contents.
func isAudited(name string) bool {
	top, _, _ := strings.Cut(name, "/")
	return top != client.SnapshotsDir && top != lostAndFound
}

// add records a finished entry of a directory. below is the sum of its own entries.
func (a *audit) add(dir *directory, name string, s stamp, below uint64) {
	if name = path.Join(dir.path, name); !isAudited(name) {
		return
	}
	if !s.isListable() {
		below = 0
	}
	h := a.hash(name, s)
	dir.sum.Add(h + below)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.hashes) < auditedMax {
		a.hashes = append(a.hashes, h)
	}
}

// check walks the target once all tasks have ended, and records each difference as a lost file.
func (a *audit) check(ctx context.Context, root *directory, j *journal) error {
	ignored := map[string]bool{"/" + j.name: true}
	for _, f := range j.lost {
		ignored[string(f.Path)], ignored[string(f.Salvaged)] = true, true
	}
	slices.Sort(a.hashes)
	var sum uint64
	var changed []string
	err := root.node.walk(ctx, "", func(name string, s stamp) bool {
		if ignored["/"+name] || !isAudited(name) {
			return false
		}
		h := a.hash(name, s)
		sum += h
		if _, known := slices.BinarySearch(a.hashes, h); !known && len(a.hashes) < auditedMax && len(changed) < changesNamed {
			changed = append(changed, name)
		}
		return s.isListable()
	})
	if err != nil || sum == root.sum.Load() {
		return err
	}
	for _, name := range changed {
		j.lose(name, problemChanged, "")
	}
	if len(changed) == 0 {
		j.lose("", "another program has deleted or changed files below it during the restore", "")
	}
	return nil
}
