package siterestore

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// expectProblem restores the site, and expects a text in the problem of a lost file. It returns the command's hint.
func (s *site) expectProblem(path, text string) string {
	s.T.Helper()
	result, err := s.restore(s.Ctx, func(siteconfig.Change) {})
	for _, f := range result.Members[0].Lost {
		if string(f.Path) == path && strings.Contains(f.Problem, text) {
			return cmderr.Hint(err)
		}
	}
	s.T.Fatalf("got %+v, %v; want %q for %s", result.Members, err, text, path)
	return ""
}

func TestARetryThatExceedsAQuotaAsksToRaiseIt(t *testing.T) {
	s := newSite(t)
	old, data := s.createBucket(), make([]byte, 3<<20)
	rand.Read(data)
	s.Check(errors.Join(old.Mkdir("dir", 0o755), old.WriteFile("dir/f", data, 0o600), old.Chown("dir/f", 1001, 0), old.Sync()))
	s.backUpDamaged("format = 1", true)
	s.expectProblem("/dir/f", "bytes are missing")
	s.setQuota("new:/dir", "--bytes", "4MiB")
	s.setQuota("new:/", "--user", "1001", "--bytes", "1MiB") // does not limit the retry
	s.store.damaged = nil
	if hint := s.expectProblem("/dir/f", "raise that quota"); strings.Contains(hint, "repair the store") {
		t.Errorf("the store is intact, but the hint is %q", hint)
	}
	s.setQuota("new:/dir", "--bytes", "7MiB")
	_, err := s.restore(s.Ctx, func(siteconfig.Change) {})
	s.Check(err)
	if got, err := s.volume("new").ReadFile("dir/f"); !bytes.Equal(got, data) {
		t.Errorf("the file differs: %v", err)
	}
}

func TestTheHintRestoresALostObjectWhoseKeyIsInUse(t *testing.T) {
	s := newSite(t)
	s.createBucket()
	s.backUpDamaged("format = 1", true)
	s.expectProblem("/b/key", "")
	v := s.volume("new")
	s.Check(errors.Join(v.WriteFile("b/key", []byte("friday"), 0o644), v.Sync()))
	s.store.damaged = nil
	hint := s.expectProblem("/b/key", "another file has its name")

	dir, key := filepath.Join(s.Dir, "store"), filepath.Join(s.Dir, "backup.key")
	objects, err := s.store.List(s.Ctx, "")
	s.Check(errors.Join(err, os.WriteFile(key, fmt.Appendln(nil, s.options.Identities[0]), 0o600)))
	for _, o := range objects {
		data, err := s.store.Read(s.Ctx, o.Name, 0, store.ToEnd)
		name := filepath.Join(dir, o.Name)
		s.Check(errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, data, 0o600)))
	}
	s.Check(os.WriteFile(filepath.Join(dir, "ashlar-backup-store"), nil, 0o600))
	fill := strings.NewReplacer("STORE", dir, "NEWDIR", "copy", "VOLUME", "new", "PATH", "/b/key", "FILE", key)
	s.Ashlar(strings.Fields(fill.Replace(strings.Split(hint, "`")[1]))[1:]...)
	for name, want := range map[string]string{"copy/key": "tuesday", "b/key": "friday"} {
		if got, err := v.ReadFile(name); string(got) != want {
			t.Errorf("%s has %q: %v", name, got, err)
		}
	}
}

func TestARestoreWarnsThatFilesMayHaveHadMoreReplicas(t *testing.T) {
	for pool, warns := range map[string]bool{"default": true, "safe": false} {
		t.Run(pool, func(t *testing.T) {
			s := newSite(t, "--nodes", "3")
			s.Ashlar("pool", "create", "safe", "--replicas", "2")
			s.Ashlar("volume", "create", "new", "--pool", pool)
			s.createBucket()
			s.backUpDamaged("format = 1", true)
			s.store.damaged = nil
			result, err := s.restore(s.Ctx, func(siteconfig.Change) {})
			s.Check(err)
			if got := strings.Join(result.Members[0].Warnings, ""); strings.Contains(got, "fewer replicas") != warns {
				t.Errorf("the warnings are %q", got)
			}
		})
	}
}
