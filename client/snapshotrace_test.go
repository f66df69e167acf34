package client

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// treeOf makes files that hold their own base names.
func treeOf(t *testing.T, v *Volume, names ...string) {
	t.Helper()
	for _, name := range names {
		ok(t, v.MkdirAll(path.Dir(name), 0o755))
		ok(t, v.WriteFile(name, []byte(path.Base(name)), 0o644))
	}
}

// wantContents checks that a tree has exactly one file with each of the contents.
func wantContents(t *testing.T, v *Volume, dir string, want ...string) {
	t.Helper()
	var got []string
	ok(t, fs.WalkDir(v, dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := v.ReadFile(name)
		if len(b) > 0 {
			got = append(got, string(b))
		}
		return err
	}))
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("%s has the files %q, want %q", dir, got, want)
	}
}

// beforeRequest has f called once, before a client's nth request of the given kinds.
func beforeRequest(cl *filetest.Client, n int, f func(), kinds ...string) (called *atomic.Bool) {
	var count atomic.Int64
	called = new(atomic.Bool)
	cl.SetFault(func(op string) error {
		if slices.Contains(kinds, op) && count.Add(1) == int64(n) {
			f()
			called.Store(true)
		}
		return nil
	})
	return called
}

func TestASnapshotHasWhatIsRenamedAtAnyStep(t *testing.T) {
	for _, move := range [][2]string{
		{"src/a/one", "src/a/renamed"},
		{"src/z", "src/renamed"},
		{"src/z/deep/three", "src/three"},
		{"src/z/deep", "src/a/deep"},
		{"src/a/one", "src/z/deep/one"},
		{"src/a", "src/z/deep/a"},
	} {
		t.Run(move[0]+" to "+move[1], func(t *testing.T) {
			for n := 1; ; n++ {
				c := filetest.New()
				v, cl := newVolume(c), c.Client()
				treeOf(t, v, "src/a/one", "src/z/two", "src/z/deep/three")
				var err error
				moved := beforeRequest(cl, n, func() { err = v.Rename(move[0], move[1]) }, "Lookup", "Readdir", "Make", "Clone")
				ok(t, openVolume(c, cl).Snapshot("src", "dst", nil))
				ok(t, err)
				wantContents(t, v, "dst", "one", "three", "two")
				if !moved.Load() {
					return
				}
			}
		})
	}
}

func TestSnapshotsOfABusyTreeAreComplete(t *testing.T) {
	for _, sameClient := range []bool{false, true} {
		c := filetest.New()
		v, mover := newVolume(c), newVolume(c)
		if sameClient {
			mover = v
		}
		treeOf(t, v, "src/a/one", "src/a/dir/two", "src/z/deep/three")
		var stop atomic.Bool
		var movers sync.WaitGroup
		for _, names := range [][2]string{{"src/a/one", "src/z/deep/one"}, {"src/a/dir", "src/dir"}} {
			movers.Go(func() {
				for k := 0; !stop.Load(); k++ {
					if err := mover.Rename(names[k%2], names[1-k%2]); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		var err error
		const snapshots = 20
		for k := 0; k < snapshots && err == nil; k++ {
			err = v.Snapshot("src", fmt.Sprint("dst", k), nil)
		}
		stop.Store(true)
		movers.Wait()
		ok(t, err)
		for k := range snapshots {
			wantContents(t, v, fmt.Sprint("dst", k), "one", "three", "two")
		}
	}
}
