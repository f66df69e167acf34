package rights

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-13
func TestAKeyGetsNoWriteGrantForAStagedOrLockedFile(t *testing.T) {
	w, keyRing := newWorld(t), trusttest.New(t, nil).Node("n1")
	h, ref := w.key(wire.Rights{}), wire.BucketRef{Name: "b", ID: 1}
	w.must(nil, &wire.CreateBucket{BucketRef: ref, Volume: "ours", Settings: wire.BucketSettings{Versioning: wire.VersioningEnabled, ObjectLock: true}})
	files := w.must(nil, &wire.StageFiles{BucketRef: ref, Count: 2}).(*wire.StageFilesReply).Files
	locked, staged := files[0].Inode, files[1].Inode
	w.must(nil, &wire.PutObject{BucketRef: ref, Key: "locked", Inode: locked, Size: 5, Lock: wire.ObjectLock{LegalHold: wire.LegalHoldOn}})
	for _, m := range []wire.Message{
		&wire.GetAttr{Inode: staged}, &wire.Open{Inode: staged}, &wire.GetAttr{Inode: locked}, &wire.Open{Inode: locked},
		&wire.AcquireLease{Inode: locked, Mode: wire.LeaseShared}, &wire.Lookup{Parent: w.ours.Root, Name: "locked"},
		&wire.Make{Parent: w.ours.Root, Name: "locked", Type: ashlar.TypeFile, Open: true}, &wire.Readdir{Inode: w.ours.Root, Plus: true},
	} {
		reply, seen := w.must(h, m), false
		if err := Show(w, keyRing, h, &wire.Operation{Session: w.session, Body: m}, reply); err != nil {
			t.Fatal(err)
		}
		wire.EachObject(reply, func(o *wire.Object, a *ashlar.Attr) {
			terms, err := keyRing.Granted(h.ID, o.Layer, o.Grant)
			if seen = true; err != nil || terms.Write != (a.Inode == w.ours.file) {
				t.Errorf("%T%+v: the grant for %d is %+v, %v", m, m, a.Inode, terms, err)
			}
		})
		if !seen {
			t.Errorf("%T%+v shows no file", m, m)
		}
	}
	for _, ino := range []ashlar.Inode{staged, locked} {
		for _, m := range []wire.Message{&wire.Open{Inode: ino, Write: true}, &wire.AcquireLease{Inode: ino, Mode: wire.LeaseExclusive}, &wire.Grow{Inode: ino}} {
			if _, err := w.do(h, m); !errors.Is(err, ashlar.NotOwner) {
				t.Errorf("%T%+v: %v", m, m, err)
			}
		}
	}
}
