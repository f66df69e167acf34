package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheWriterRecordEndsWithItsFile(t *testing.T) {
	w := newBucketWorld(t, 0, wire.BucketSettings{})
	w.must(w.file("disk"))
	set := &wire.SetImageWriter{Inode: w.at("/disk"), Writer: wire.ImageWriter{ID: 7}}
	w.must(set)
	if got := w.must(&wire.GetImageWriter{Inode: set.Inode}).(*wire.ImageWriter); got.ID != set.Writer.ID {
		t.Errorf("got the writer %+v", got)
	}
	w.must(&wire.Remove{Parent: w.root, Name: "disk"})
	if _, ok := w.mem.Get(key.ImageWriter(set.Inode)); ok {
		t.Error("the record has outlived its file")
	}
}
