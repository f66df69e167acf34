package meta_test

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheWriterRecordEndsWithItsFile(t *testing.T) {
	w := namespacetest.NewBucketWorld(t, 0, wire.BucketSettings{})
	w.Must(w.File("disk"))
	set := &wire.SetImageWriter{Inode: w.At("/disk"), Writer: wire.ImageWriter{ID: 7}}
	w.Must(set)
	if got := w.Must(&wire.GetImageWriter{Inode: set.Inode}).(*wire.ImageWriter); got.ID != set.Writer.ID {
		t.Errorf("got the writer %+v", got)
	}
	w.Must(&wire.Remove{Parent: w.Root, Name: "disk"})
	if _, ok := w.Mem.Get(key.ImageWriter(set.Inode)); ok {
		t.Error("the record has outlived its file")
	}
}
