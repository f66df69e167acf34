package siterestore

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

func TestARestoredImageHasItsLimits(t *testing.T) {
	s := newSite(t)
	s.Ashlar("image", "create", "disk", "--size", "1MiB")
	s.Check(s.c.SnapshotImage(s.Ctx, "disk@s"))
	src, err := stream.OpenImage(s.Ctx, s.c, "disk", "", "s")
	s.Check(err)
	b, err := s.options.Repository.Member("key").Write(s.Ctx, src, s.write)
	s.Check(errors.Join(err, src.Close(s.Ctx), s.c.DeleteImage(s.Ctx, "disk", true)))
	s.backUpSite("image = [{ name = 'default/disk', size = 1048576, limits = { iops = 77 } }]", repository.Member{Name: "default/disk", Key: "key", Backup: b.ID})
	_, err = s.restore(s.Ctx, func(siteconfig.Change) {})
	s.Check(err)
	if info, err := s.c.Image(s.Ctx, "disk"); err != nil || info.Limits.IOPS != 77 {
		t.Errorf("got %+v, %v", info, err)
	}
}
