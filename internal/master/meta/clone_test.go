package meta_test

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Reading a hole asks every layer below: there is a limit to how many may be.
func TestTheDepthOfAStackIsLimited(t *testing.T) {
	w := newWorld(t)
	w.LayerChangesDone = true
	r, err := w.Do(&wire.Make{Parent: w.Root, Name: "f", Type: ashlar.TypeFile, Mode: 0o644})
	if err != nil {
		t.Fatal(err)
	}
	e := r.(*wire.Entry)
	if _, err := w.Do(&wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: 1, Size: 1}); err != nil {
		t.Fatal(err)
	}
	clone := func(name string) error {
		_, err := w.Do(&wire.Clone{Source: e.Attr.Inode, Parent: w.Root, Name: name})
		n := meta.AsNeedLayerChange(err)
		if n == nil {
			return err
		}
		if err := namespace.BeginLayerChange(&w.Mem, n); err != nil {
			return err
		}
		_, err = w.Do(&wire.Clone{Source: e.Attr.Inode, Parent: w.Root, Name: name})
		return err
	}
	for i := range namespace.StackMax {
		if err := clone(fmt.Sprint("s", i)); err != nil {
			t.Fatalf("clone %d: %v", i, err)
		}
	}
	if err := clone("last"); ashlar.KindOf(err) != ashlar.TooManyLinks {
		t.Fatalf("one more: %v", err)
	}
	if p := namespacetest.CheckInvariants(&w.Mem); len(p) > 0 {
		t.Error(p)
	}
	if _, ok := w.Mem.Get(key.Layer(e.Object.Layer)); !ok {
		t.Error("the lowest layer has no record")
	}
}

// A file grows between the look at it and the beginning of its freeze: all groups that have its
// data are asked. What one would not know of would show nowhere.
func TestACutIsMadeInEveryGroupThatTheFileHasByThen(t *testing.T) {
	w := newWorld(t)
	r, err := w.Do(&wire.Make{Parent: w.Root, Name: "f", Type: ashlar.TypeFile, Mode: 0o644})
	if err != nil {
		t.Fatal(err)
	}
	e := r.(*wire.Entry)
	if _, err := w.Do(&wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: 1, Size: 1}); err != nil {
		t.Fatal(err)
	}
	_, err = w.Do(&wire.Clone{Source: e.Attr.Inode, Parent: w.Root, Name: "clone"})
	n := meta.AsNeedLayerChange(err)
	if n == nil {
		t.Fatal(err)
	}
	if r, err = w.Do(&wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer, Chunk: 1}); err != nil {
		t.Fatal(err)
	}
	groups := r.(*wire.Entry).Object.Layout.AllGroups()
	if err := namespace.BeginLayerChange(&w.Mem, n); err != nil {
		t.Fatal(err)
	}
	if len(groups) < 2 || len(n.Cuts) != len(groups) {
		t.Errorf("%d groups are asked, and the file is in %v", len(n.Cuts), groups)
	}
}
