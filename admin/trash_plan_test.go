package admin

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// history records the trash entries of a simulated volume. Each step takes a millisecond.
type history struct {
	now     time.Duration
	process uint32
	live    map[string]*wire.Removal
	entries []*wire.Removal // newest first
	inodes  ashlar.Inode
}

func (h *history) step() int64 {
	h.now += time.Millisecond
	return int64(h.now)
}

// create makes files, and directories for the names that end with a slash. The file "empty" and lock files are empty.
func (h *history) create(names ...string) {
	for _, name := range names {
		h.inodes++
		e := &wire.Removal{TrashEntry: wire.TrashEntry{Path: path.Clean(name), Inode: h.inodes, Type: ashlar.TypeFile}, Created: h.step()}
		if strings.HasSuffix(name, "/") {
			e.Type = ashlar.TypeDir
		} else if !strings.HasSuffix(name, ".lock") && path.Base(name) != "empty" {
			e.Size = 1
		}
		if dir := h.live[path.Dir(e.Path)]; dir != nil {
			e.Parent = dir.Inode
		}
		h.live[e.Path] = e
	}
}

func (h *history) remove(names ...string) {
	for _, name := range names {
		e := h.live[name]
		delete(h.live, name)
		e.ID, e.Removed, e.Deleter = uint64(len(h.entries)+1), h.step(), h.process
		e.Deleted = e.Removed
		for _, other := range h.live {
			if other.Parent == e.Parent {
				e.Siblings++
			}
		}
		for _, below := range h.entries {
			below.ParentDeleted = below.ParentDeleted || below.Parent == e.Inode
		}
		h.entries = slices.Insert(h.entries, 0, e)
	}
}

// by continues after a pause with another process, or with 0 through NFS.
func (h *history) by(process uint32, pause time.Duration) *history {
	h.process, h.now = process, h.now+pause
	return h
}

// restored takes the newest entries of some paths out of the trash.
func (h *history) restored(names ...string) {
	for _, name := range names {
		n := slices.IndexFunc(h.entries, func(e *wire.Removal) bool { return e.Path == name })
		h.entries = slices.Delete(h.entries, n, n+1)
	}
}

func TestARestoreLeavesEarlierDeletionsInTheTrash(t *testing.T) {
	var many []string
	for n := range 200 {
		many = append(many, fmt.Sprint("d/", n))
	}
	isD := func(e *wire.Removal) bool { return e.Path == "d" }
	tree := []string{"d/a", "d/b", "d/c", "d"}
	slowly := func(h *history, nextProcess uint32) {
		for _, name := range append([]string{"d/x"}, tree...) {
			h.by(h.process+nextProcess, 3*time.Second).remove(name)
		}
	}
	for _, c := range []struct {
		name, earlier string
		run           func(*history)
	}{
		{"another process a moment before", "d/x", func(h *history) { h.by(1, 0).remove("d/x"); h.by(2, 0).remove(tree...) }},
		{"the same process a second before", "d/x", func(h *history) { h.by(1, 0).remove("d/x"); h.by(1, time.Second).remove(tree...) }},
		{"NFS a second before", "d/x", func(h *history) { h.remove("d/x"); h.by(0, time.Second).remove(tree...) }},
		{"NFS before a creation", "d/x", func(h *history) { h.remove("d/x"); h.create("d/y"); h.remove("d/y"); h.remove(tree...) }},
		{"a large deletion by another process", strings.Join(many, " "), func(h *history) {
			h.create(many...)
			h.by(1, 0).remove(many...)
			h.by(2, time.Second).remove("d/x", "d/a", "d/b", "d/c", "d")
		}},
		{"a client whose clock is ahead of the leader's", "", func(h *history) {
			h.remove("d/x")
			h.remove(tree...)
			for _, e := range h.entries[:len(tree)] {
				e.Removed += int64(time.Second)
			}
		}},
		{"rm and rmdir", "", func(h *history) { h.by(1, 0).remove("d/x", "d/a", "d/b", "d/c"); h.by(2, 0).remove("d") }},
		{"a slow deletion", "", func(h *history) { slowly(h, 0) }},
		{"a process for each file", "", func(h *history) { slowly(h, 1) }},
		{"a failover during a large deletion", "", func(h *history) {
			h.create(many...)
			h.remove(many...)
			h.by(0, 30*time.Second).remove("d/x", "d/a", "d/b", "d/c", "d")
		}},
		{"a directory that was deleted twice", "d/x d/a d/b d/c d", func(h *history) {
			h.remove("d/x")
			h.remove(tree...)
			h.create("d/", "d/y")
			h.remove("d/y", "d")
		}},
		{"an interrupted restore of such a directory", "d/x d/a d/b d/c d", func(h *history) {
			h.remove("d/x")
			h.remove(tree...)
			h.create("d/", "d/y", "d/z")
			h.remove("d/y", "d/z", "d")
			h.restored("d", "d/z")
		}},
		{"one file was restored first", "d/x", func(h *history) {
			h.remove("d/x")
			h.by(0, time.Second).remove(tree...)
			h.restored("d", "d/b")
		}},
		{"the middle of a long deletion was restored first", "", func(h *history) {
			h.create(many...)
			h.remove("d/x")
			for _, name := range many {
				h.by(0, 100*time.Millisecond).remove(name)
			}
			h.remove(tree...)
			h.restored(many...)
		}},
		{"a lock file in a directory that exists", "d/y.lock", func(h *history) {
			h.by(1, 0).remove("d/x")
			h.create("d/y.lock")
			h.by(2, 0).remove("d/y.lock")
			h.by(3, time.Hour).remove("d/a")
		}},
		{"an empty file among others", "", func(h *history) { h.create("d/y.lock"); h.remove("d/y.lock", "d/a") }},
		{"only an empty file", "", func(h *history) { h.create("d/empty"); h.remove("d/empty") }},
		{"only a lock file", "d/y.lock", func(h *history) { h.create("d/y.lock"); h.remove("d/y.lock") }},
		{"a program's lock file among its other removals", "d/y.lock", func(h *history) {
			h.create("d/y.lock")
			h.by(1, 0).remove("d/a")
			h.by(wire.DeleterOwner, 0).remove("d/y.lock")
		}},
		{"a journal before another file of a directory that exists", "d/a-journal", func(h *history) {
			h.create("d/a-journal")
			h.remove("d/a-journal", "d/b")
		}},
		{"a journal before its database in a directory that exists", "d/a-journal", func(h *history) {
			h.create("d/a-journal")
			h.by(1, time.Hour).remove("d/a-journal")
			h.by(2, 0).remove("d/a", "d/b")
		}},
		{"a journal with its database", "", func(h *history) { h.create("d/a-wal"); h.remove("d/a-wal", "d/a") }},
		{"a program that commits and deletes the directory", "d/a-journal", func(h *history) {
			h.create("d/a-journal")
			h.by(wire.DeleterOwner, 0).remove("d/a-journal")
			h.by(1, 0).remove("d/x", "d/a", "d/b", "d/c", "d")
		}},
		{"most files, and at once the rest", "", func(h *history) { h.by(1, 0).remove("d/x", "d/a", "d/b"); h.by(2, 0).remove("d/c", "d") }},
	} {
		h := &history{live: map[string]*wire.Removal{}}
		h.create("d/", "d/a", "d/b", "d/c", "d/x")
		c.run(h)
		var earlier []string
		plan := planRestore(h.entries, isD, nil, false)
		for _, e := range slices.Backward(plan.earlier) {
			earlier = append(earlier, e.Path)
		}
		if got := strings.Join(earlier, " "); got != c.earlier {
			t.Errorf("%s: the restore leaves %q, want %q", c.name, got, c.earlier)
		}
		if p := planRestore(h.entries, isD, nil, true); len(p.restore) != len(h.entries) {
			t.Errorf("%s: with All, the restore takes %d of %d entries", c.name, len(p.restore), len(h.entries))
		}
		for _, e := range plan.toMark() {
			e.Left = true
		}
		if again := planRestore(plan.earlier, isD, nil, false).restore; len(again) > 0 {
			t.Errorf("%s: a second restore takes %s", c.name, again[0].Path)
		}
	}
}
