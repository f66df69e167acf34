package master

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

func TestOrphanBoundSkipsRemovedOrphansAndMissesNone(t *testing.T) {
	store, err := kv.Open(kv.Options{Dir: "/s", InMemory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var b orphanBound
	base := ashlar.InPartition[ashlar.Inode](key.VolumePartition, 1)
	set := func(ino ashlar.Inode, orphan bool) {
		ops := []kv.Op{{Key: key.Orphan(ino), Delete: !orphan}}
		if err := store.Apply(ops, store.Applied()+1); err != nil {
			t.Fatal(err)
		}
		b.applied(ops)
	}
	read := func(f func(meta.Tx) error) error { return f(&readTx{store}) }
	fail := func(func(meta.Tx) error) error { return kv.ErrClosed }
	expect := func(read func(func(meta.Tx) error) error, first, bound ashlar.Inode) {
		t.Helper()
		if got, err := b.first(read); err != nil || got != first || b.bound != bound {
			t.Fatalf("the first orphan is %d and the bound %d, want %d and %d: %v", got, b.bound, first, bound, err)
		}
	}

	set(base+5, true)
	set(base+9, true)
	b = orphanBound{} // a new term
	expect(read, base+5, base+5)
	set(base+5, false)
	expect(read, base+9, base+9)

	expect(func(f func(meta.Tx) error) error {
		defer set(base+2, true) // too late for this read
		return read(f)
	}, base+9, base+2)
	if _, err := b.first(fail); !errors.Is(err, kv.ErrClosed) {
		t.Fatalf("a failed read returned %v", err)
	}
	expect(read, base+2, base+2)

	set(base+2, false)
	set(base+9, false)
	expect(read, noOrphan, noOrphan)
	expect(fail, noOrphan, noOrphan) // without a read
	set(base, true)
	expect(read, base, base)
}
