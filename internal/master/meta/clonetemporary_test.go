package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTemporaryClonesAreReadOnlyLimitedAndReaped(t *testing.T) {
	w := newWorld(t)
	w.LayerChangesDone = true
	do := func(m wire.Message) (*wire.Entry, error) {
		r, err := w.Do(m)
		if n := meta.AsNeedLayerChange(err); n != nil {
			if err := namespace.BeginLayerChange(&w.Mem, n); err != nil {
				t.Fatal(err)
			}
			r, err = w.Do(m)
		}
		e, _ := r.(*wire.Entry)
		return e, err
	}
	must := func(m wire.Message) *wire.Entry {
		t.Helper()
		e, err := do(m)
		if p := namespacetest.CheckInvariants(&w.Mem); err != nil || len(p) > 0 {
			t.Fatal(err, p)
		}
		return e
	}
	refused := func(m wire.Message, want ashlar.Kind) {
		t.Helper()
		if _, err := do(m); ashlar.KindOf(err) != want {
			t.Errorf("%T: %v, want %v", m, err, want)
		}
	}
	f := must(&wire.Make{Parent: w.Root, Name: "f", Type: ashlar.TypeFile, Mode: 0o600})
	clone := &wire.CloneTemporary{Source: f.Attr.Inode}
	if e := must(clone); e.Attr.Inode != 0 {
		t.Error("a file without data has a clone, which no limit would count")
	}
	must(&wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: 1, Size: 1 << 20})
	var last ashlar.Inode
	for range namespace.TemporaryClonesMax {
		last = must(clone).Attr.Inode
	}
	refused(clone, ashlar.TooManyLinks)
	refused(&wire.CloneTemporary{Source: last}, ashlar.Invalid)
	refused(&wire.Open{Inode: last, Write: true}, ashlar.NotOwner)
	refused(&wire.Link{Inode: last, Parent: w.Root, Name: "kept"}, ashlar.NotExist)

	// A metadata restore empties a clone whose data is gone. That must not lower the usage of the volume.
	emptied := &namespace.Content{Object: must(&wire.GetAttr{Inode: last}).Object}
	if err := meta.Namespace.SetContent(&w.Mem, 1, last, emptied); err != nil {
		t.Fatal(err)
	}
	w.Mem.Commit()
	must(&wire.GetAttr{Inode: last})

	if err := namespace.Reap(&w.Mem, last); err != nil {
		t.Fatal(err)
	}
	w.Mem.Commit()
	if _, there := w.Mem.Get(key.Inode(last)); there {
		t.Error("the clone has outlived its last close")
	}
	must(clone)
	w.Cred = ashlar.Cred{UID: 7, GID: 7}
	refused(clone, ashlar.Permission)
}
