package bucket_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-13. A lock moves a folder object from its directory into a new file, which the snapshot lacks.
func TestARollbackDoesNotDuplicateAFolderThatWasLockedAfterTheSnapshot(t *testing.T) {
	for _, superseded := range []bool{false, true} {
		w := newBucketWorld(t, 1, namespacetest.WithLock)
		w.Put("dir/", 0)
		folder := w.Put("dir/", 0)
		want, id := w.versions(), w.snapshot()
		if superseded {
			w.Put("dir/", 0)
		}
		w.Must(&wire.SetObject{
			BucketRef: w.Ref, Key: "dir/", Version: folder.Version, SetTags: true, Tags: []wire.Pair{{Name: "case", Value: "7"}},
			SetLegalHold: true, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn},
		})
		w.mustRollBack(id)
		got := w.versions()
		for name, o := range got {
			o.Inode, o.Lock = want[name].Inode, wire.ObjectLock{}
			got[name] = o
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("superseded %v: the versions differ by:\n%s", superseded, diff)
		}
		w.Expect(ashlar.NotOwner, &wire.DeleteObject{BucketRef: w.Ref, Key: "dir/", Version: folder.Version, Bypass: true})
		w.At("/b/dir")
	}
}
