package meta_test

import (
	"errors"
	"math"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestATreeMovesIntoAQuotaOnRequestIfItFits(t *testing.T) {
	w := newWorld(t)
	expect := func(want error, body wire.Message) {
		t.Helper()
		if _, err := w.Do(body); !errors.Is(err, want) {
			t.Fatalf("%+v: %v, want %v", body, err, want)
		}
	}
	for _, p := range []string{"/in", "/tree", "/tree/sub"} {
		dir, name := w.Split(p)
		expect(nil, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeDir})
	}
	expect(nil, &wire.Make{Parent: w.At("/tree/sub"), Name: "f", Type: ashlar.TypeFile})
	expect(nil, &wire.SetAttr{Inode: w.At("/tree/sub/f"), Valid: wire.SetSize, Size: 100})
	expect(nil, &wire.Link{Inode: w.At("/tree/sub/f"), Parent: w.At("/tree"), Name: "link"})
	limit := func(bytes, inodes uint64) {
		expect(nil, &wire.SetQuota{Inode: w.At("/in"), Set: wire.QuotaBytes | wire.QuotaInodes, Bytes: bytes, Inodes: inodes})
	}
	counts := func(bytes, inodes uint64) {
		t.Helper()
		_, err := namespace.Recount(&w.Mem, math.MaxInt32)
		w.Mem.Commit()
		var q namespace.Quota
		if _, loadErr := key.Load(&w.Mem, key.Quota(key.VolumePartition, 1), &q); errors.Join(err, loadErr) != nil || q.Bytes != bytes || q.Inodes != inodes {
			t.Fatalf("%+v, %v, %v; want %d bytes and %d inodes", q, err, loadErr, bytes, inodes)
		}
	}
	move := &wire.Rename{OldParent: w.Root, OldName: "tree", NewParent: w.At("/in"), NewName: "tree"}
	limit(99, 4)
	expect(ashlar.CrossVolume, move)
	move.Flags = wire.RenameAcrossQuotas
	expect(ashlar.Quota, move)
	limit(100, 3)
	expect(ashlar.Quota, move)
	counts(0, 1)
	limit(100, 4)
	expect(nil, move)
	counts(100, 4)
	move.OldParent, move.NewParent = move.NewParent, move.OldParent
	expect(nil, move)
	counts(0, 1)
}

func TestTheSecondOfTwoQuickMovesMustFitBesideTheFirst(t *testing.T) {
	w := newWorld(t)
	expect := func(want error, body wire.Message) {
		t.Helper()
		if _, err := w.Do(body); !errors.Is(err, want) {
			t.Fatalf("%+v: %v, want %v", body, err, want)
		}
	}
	for _, p := range []string{"/in", "/a", "/a/sub", "/b", "/b/sub"} {
		dir, name := w.Split(p)
		expect(nil, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeDir})
	}
	for _, p := range []string{"/a/sub", "/b/sub"} {
		expect(nil, &wire.Make{Parent: w.At(p), Name: "f", Type: ashlar.TypeFile})
		expect(nil, &wire.SetAttr{Inode: w.At(p + "/f"), Valid: wire.SetSize, Size: 100})
	}
	expect(nil, &wire.SetQuota{Inode: w.At("/in"), Set: wire.QuotaBytes, Bytes: 150})
	move := func(name string, flags uint32) *wire.Rename {
		return &wire.Rename{OldParent: w.Root, OldName: name, NewParent: w.At("/in"), NewName: name, Flags: flags}
	}
	expect(nil, move("a", wire.RenameAcrossQuotas))
	expect(ashlar.CrossVolume, move("b", 0)) // a mount tries this first
	expect(ashlar.Quota, move("b", wire.RenameAcrossQuotas))
}

func TestAnExchangeAcrossQuotasKeepsBothFiles(t *testing.T) {
	w := newWorld(t)
	must := func(body wire.Message) {
		t.Helper()
		if _, err := w.Do(body); err != nil {
			t.Fatalf("%+v: %v", body, err)
		}
	}
	must(&wire.Make{Parent: w.Root, Name: "in", Type: ashlar.TypeDir})
	must(&wire.SetQuota{Inode: w.At("/in"), Set: wire.QuotaInodes, Inodes: 10})
	must(&wire.Make{Parent: w.Root, Name: "a", Type: ashlar.TypeFile})
	must(&wire.Make{Parent: w.At("/in"), Name: "b", Type: ashlar.TypeFile})
	a, b := w.At("/a"), w.At("/in/b")
	must(&wire.Rename{OldParent: w.Root, OldName: "a", NewParent: w.At("/in"), NewName: "b", Flags: wire.RenameExchange | wire.RenameAcrossQuotas})
	if w.At("/a") != b || w.At("/in/b") != a {
		t.Errorf("got the inodes %d and %d, want %d and %d", w.At("/a"), w.At("/in/b"), b, a)
	}
}
