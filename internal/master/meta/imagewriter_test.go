package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheWriterRecordCountsOldClientsAndEndsWithItsFile(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.must(w.file("disk"))
	set := &wire.SetImageWriter{Inode: w.at("/disk"), Writer: wire.ImageWriter{ID: 7}}
	w.expect(ashlar.Unsupported, set)
	key.StoreNumber(&w.mem, key.Capability(), uint64(wire.CapabilityImageWriters))
	w.mem.Commit()
	w.must(set)
	changedByOpen := func(old bool) bool {
		_, _, err := meta.Evaluate(&w.mem, &w.env, &wire.Operation{Session: w.session, Body: &wire.Open{Inode: set.Inode, Write: true}, OldImageWriter: old})
		w.background(err)
		return w.must(&wire.GetImageWriter{Inode: set.Inode}).(*wire.ImageWriter).ID != set.Writer.ID
	}
	if changedByOpen(true) {
		t.Error("a mount counts as the owner of an image")
	}
	w.must(&wire.SetName{Name: "image/uuid", Holder: 1, Mode: wire.EX})
	if changedByOpen(false) || !changedByOpen(true) {
		t.Error("only the open of an old owner must count as a write")
	}
	w.must(&wire.Remove{Parent: w.root, Name: "disk"})
	if _, ok := w.mem.Get(key.ImageWriter(set.Inode)); ok {
		t.Error("the record has outlived its file")
	}
}
