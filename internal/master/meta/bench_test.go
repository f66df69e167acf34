package meta_test

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func BenchmarkCreate(b *testing.B) {
	w := newWorld(b)
	b.ReportAllocs()
	for n := range b.N {
		if _, err := w.Do(w.File(fmt.Sprintf("file%d", n))); err != nil {
			b.Fatal(err)
		}
	}
}

func (w *world) fill(b *testing.B, n int) {
	for n := range n {
		if _, err := w.Do(w.File(fmt.Sprintf("file%d", n))); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	b.ResetTimer()
}

func BenchmarkLookup(b *testing.B) {
	w := newWorld(b)
	w.fill(b, 10000)
	for n := range b.N {
		if _, err := w.Do(&wire.Lookup{Parent: w.Root, Name: fmt.Sprintf("file%d", n%10000)}); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkGetAttr(b *testing.B) {
	w := newWorld(b)
	w.fill(b, 1)
	ino := w.At("/file0")
	for range b.N {
		if _, err := w.Do(&wire.GetAttr{Inode: ino}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkReaddir lists 1000 names with attributes.
func BenchmarkReaddir(b *testing.B) {
	w := newWorld(b)
	w.fill(b, 1000)
	for range b.N {
		if _, err := w.Do(&wire.Readdir{Inode: w.Root, Plus: true}); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkCreateAndRemove(b *testing.B) {
	w := newWorld(b)
	b.ReportAllocs()
	for range b.N {
		r, err := w.Do(w.File("x"))
		if err != nil {
			b.Fatal(err)
		}
		e := r.(*wire.Entry)
		if _, err := w.Do(&wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 16 << 10}); err != nil {
			b.Fatal(err)
		}
		if _, err := w.Do(&wire.Remove{Parent: w.Root, Name: "x"}); err != nil {
			b.Fatal(err)
		}
	}
}
