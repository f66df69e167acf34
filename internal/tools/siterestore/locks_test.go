package siterestore

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness/randombucket"
)

func TestLocksSurviveLostSettingsAndALowerMaximumRetention(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		t.Run(fmt.Sprint("repaired=", repaired), func(t *testing.T) {
			s := newSite(t)
			a := s.c.Admin()
			s.Check(a.CreateVolume(s.Ctx, "old", admin.VolumeOptions{}))
			info, err := a.CreateBucket(s.Ctx, "photos", admin.BucketOptions{Volume: "old", Path: "/b", Versioning: true, ObjectLock: true})
			s.Check(err)
			do := func(m wire.Message) { s.Check(plumbing.Wire(a).Do(s.Ctx, m, new(wire.BucketObject))) }
			ref := wire.BucketRef{Name: info.Name, ID: info.ID}
			lock := wire.ObjectLock{Mode: wire.Governance, Until: time.Now().AddDate(3, 0, 0).UnixNano()}
			for _, etag := range []string{"monday", "tuesday"} { // empty objects stay intact
				do(&wire.PutObject{BucketRef: ref, Key: "intact", Info: wire.ObjectInfo{ETag: etag}, Lock: lock})
			}
			old := s.volume("old")
			s.Check(errors.Join(old.WriteFile("b/lost", []byte("data"), 0o644), old.Sync()))
			do(&wire.SetObject{BucketRef: ref, Key: "lost", SetRetention: true, Lock: lock})
			want, err := randombucket.Describe(s.Ctx, s.c, "photos")
			s.Check(err)
			s.backUpDamaged("s3.max_retention_days = 30\n"+
				"bucket = [{ name = 'photos', volume = 'new', path = '/b', object_lock = true, public_read = true }]", false)

			expect := func(succeeds bool, versions int) {
				t.Helper()
				if _, err := s.restore(s.Ctx, func(siteconfig.Change) {}); (err == nil) != succeeds {
					t.Errorf("the restore returns %v", err)
				}
				got, err := randombucket.Describe(s.Ctx, s.c, "photos")
				if diff := cmp.Diff(want.Versions[:versions], got.Versions); diff != "" {
					t.Errorf("the versions differ: %v\n%s", err, diff)
				}
			}
			expect(false, 2)
			if s.options.AcceptLoss = !repaired; repaired {
				s.store.damaged = nil
				expect(true, 3)
			} else {
				expect(true, 2)
			}
			if info, err := a.Bucket(s.Ctx, "photos"); err != nil || !info.PublicRead {
				t.Errorf("the bucket is %+v: %v", info, err)
			}
			if _, err := s.volume("new").Stat("b/.ashlar-bucket"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the state directory is left: %v", err)
			}
		})
	}
}
