package file_test

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// versionRecorder records the precondition of the last operation that discards data.
type versionRecorder struct {
	*filetest.Client
	last wire.Precondition
}

func (r *versionRecorder) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	if _, _, discards := wire.Discards(body); discards {
		r.last = masterconn.VersionOf(ctx)
	}
	return r.Client.Do(ctx, cred, body, reply)
}

// Without the version, the deletion would take a second round trip.
func TestADeletionAfterALookupNamesTheCachedVersion(t *testing.T) {
	for _, rename := range []bool{false, true} {
		c := filetest.New()
		other, _ := newFS(c)
		ok(t, syncedLog(t, other).Close(ctx))
		ok(t, create(t, other, "new").Close(ctx))
		leader := &versionRecorder{Client: c.Client()}
		fs := file.New(file.Options{Meta: leader, Data: leader, Volume: c.Volume(), Lease: leader.LeaseLeft})
		leader.Attach(fs)
		a, err := fs.Lookup(ctx, root, fs.Root(), "f")
		if ok(t, err); rename {
			_, _, err = fs.Rename(ctx, root, &wire.Rename{OldParent: fs.Root(), OldName: "new", NewParent: fs.Root(), NewName: "f"})
		} else {
			_, err = fs.Remove(ctx, root, fs.Root(), "f", false)
		}
		if want := (wire.Precondition{Inode: a.Inode, Version: a.Version}); err != nil || leader.last != want {
			t.Errorf("rename %v: the precondition is %v, want %v: %v", rename, leader.last, want, err)
		}
	}
}
