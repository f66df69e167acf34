package siterestore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

// setQuota runs `ashlar quota set`, and waits until the directory quotas have counted their files.
func (s *site) setQuota(args ...string) {
	s.Ashlar(append([]string{"quota", "set"}, args...)...)
	s.Eventually("the files are counted", func() bool {
		quotas, err := s.volume("new").Quotas()
		return err == nil && !slices.ContainsFunc(quotas, func(q client.Quota) bool { return q.Counting })
	})
}

func TestAHardLinkAcrossQuotasDoesNotEndARetry(t *testing.T) {
	s := newSite(t)
	old, data := s.createBucket(), make([]byte, 3<<20)
	rand.Read(data)
	s.Check(errors.Join(old.Mkdir("dir", 0o755), old.WriteFile("dir/f", data, 0o600), old.Link("dir/f", "link"), old.Sync()))
	s.backUpDamaged("format = 1", true)
	s.expectProblem("/link", "")
	s.setQuota("new:/dir", "--bytes", "7MiB")
	s.store.damaged = nil
	s.expectProblem("/link", "as a separate file")
	_, err := s.restore(s.Ctx, func(siteconfig.Change) {})
	s.Check(err)
	for _, name := range []string{"dir/f", "link"} {
		if got, err := s.volume("new").ReadFile(name); !bytes.Equal(got, data) {
			t.Errorf("%s differs: %v", name, err)
		}
	}
}

func TestARestoreContinuesPastAQuotaAmongTheSnapshots(t *testing.T) {
	s := newSite(t)
	s.Ashlar("snapshot", "create", "main@s")
	src, err := stream.OpenVolume(s.Ctx, s.c, "main", "", "s")
	s.Check(err)
	b, err := s.options.Repository.Member("key").Write(s.Ctx, src, s.write)
	s.Check(errors.Join(err, src.Close(s.Ctx)))
	s.backUpSite(`volume = [{ name = 'new' }]
quota = [{ volume = 'new', path = '/.snapshots/x', inodes = 9 }, { volume = 'new', path = '/a', inodes = 9 }]`,
		repository.Member{Name: "new:", Key: "key", Backup: b.ID})
	if result, err := s.restore(s.Ctx, func(siteconfig.Change) {}); err != nil {
		t.Fatalf("got %+v, %v", result, err)
	}
	_, err = s.volume("new").Stat("a")
	s.Check(err)
}
