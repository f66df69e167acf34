package siterestore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
)

func (s *site) applyConfig(text string, o siteconfig.Options) ([]siteconfig.Change, error) {
	f, err := siteconfig.Parse("site.toml", []byte(text))
	s.Check(err)
	return siteconfig.Apply(s.Ctx, s.c, f, o)
}

// expectApplied applies a file twice. The second run must find no difference.
func (s *site) expectApplied(t *testing.T, text string) {
	t.Helper()
	for _, again := range []bool{false, true} {
		if changes, err := s.applyConfig(text, siteconfig.Options{}); err != nil || again && len(changes) > 0 {
			t.Errorf("%s: got %+v, %v", text, changes, err)
			return
		}
	}
}

func (s *site) expectInvalid(t *testing.T, text, reason string) {
	t.Helper()
	if _, err := s.applyConfig(text, siteconfig.Options{DryRun: true}); !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), reason) {
		t.Errorf("%s: got %v; want a refusal with %q", text, err, reason)
	}
}

// expectNeedsForce applies a file that is refused without Force, and then applies it with Force.
func (s *site) expectNeedsForce(t *testing.T, text string) {
	t.Helper()
	s.expectRefused(t, text, "add --force")
	_, err := s.applyConfig(text, siteconfig.Options{Force: true})
	s.Check(err)
}

func (s *site) expectRefused(t *testing.T, text, reason string) {
	t.Helper()
	if _, err := s.applyConfig(text, siteconfig.Options{}); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("%s: got %v; want a refusal with %q", text, err, reason)
	}
}

// itemsAt returns a list of items in the volume "main". Each has a path in TOML, and perhaps further settings.
func itemsAt(kind string, paths ...string) string {
	settings := map[string]string{
		"bucket": "name = 'vault', ", "directory_pool": "pool = 'default', ", "export": "rules = [{ to = '10.0.0.0/8' }], ",
		"share": "name = 's', ", "schedule": "name = 's', every = '1d', keep = '1d', ",
	}[kind]
	text := kind + " = ["
	for _, p := range paths {
		text += fmt.Sprintf("{ %svolume = 'main', path = %s },", settings, p)
	}
	return text + "]\n"
}

func TestAConfigurationReachesDirectoriesWhoseNamesAreNotUTF8(t *testing.T) {
	s := newSite(t)
	const parent, child = "{ base64 = 'L2NhZuk=' }", "{ base64 = 'L2NhZukvcQ==' }" // /caf\xe9 and /caf\xe9/q
	s.expectApplied(t, itemsAt("quota", child+", inodes = 9", parent+", inodes = 9"))
	s.expectApplied(t, itemsAt("directory_pool", child))
	const lifecycle = ", lifecycle = '<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix/>" +
		"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>'"
	s.expectRefused(t, itemsAt("bucket", parent+lifecycle), "may delete existing objects")
	s.expectApplied(t, itemsAt("bucket", child+lifecycle))
	for _, kind := range []string{"export", "share", "schedule"} { // their records cannot store such a path
		s.expectInvalid(t, itemsAt(kind, child), "path")
	}
}

func TestAConfigurationNeverFailsHalfwayAtAnInodeQuota(t *testing.T) {
	s := newSite(t)
	s.expectApplied(t, itemsAt("quota", "'/q', inodes = 1", "'/q/a', inodes = 1")+itemsAt("directory_pool", "'/q/a/z'"))
	s.expectApplied(t, itemsAt("quota", "'/r', inodes = 4"))
	s.expectInvalid(t, itemsAt("bucket", "'/r/a/b'")+itemsAt("share", "'/r/c/d'"), "inode quota of main:/r")
	s.expectApplied(t, itemsAt("bucket", "'/r/a/b'")+itemsAt("share", "'/r/a/c'"))
	s.expectInvalid(t, itemsAt("quota", "'/r', inodes = 5")+itemsAt("share", "'/r/d/e'"), "inode quota of main:/r")
	s.expectNeedsForce(t, itemsAt("quota", "'/r', inodes = 7")+itemsAt("share", "'/r/d/e'")) // because the share moves
	s.expectNeedsForce(t, itemsAt("quota", "'/r', inodes = 1")+itemsAt("share", "'/r/f'"))
	s.expectNeedsForce(t, itemsAt("quota", "'/r'", "'/unlimited'")+itemsAt("share", "'/r/g'"))
}

func TestAConfigurationChangesNothingAmongTheSnapshots(t *testing.T) {
	s := newSite(t)
	for _, kind := range []string{"directory_pool", "bucket", "export", "share"} {
		s.expectInvalid(t, itemsAt(kind, "'/.snapshots/x'"), "reserved for snapshots")
	}
	snapshot, err := s.volume("main").CreateSnapshot(client.SnapshotOptions{Name: "x"})
	s.Check(err)
	dir := "'/.snapshots/" + snapshot.Directory + "'"
	s.expectInvalid(t, itemsAt("directory_pool", dir), "reserved for snapshots")
	s.expectInvalid(t, itemsAt("quota", dir+", inodes = 9"), "reserved for snapshots")
	s.expectApplied(t, itemsAt("share", dir)+itemsAt("directory_pool", "'/a/.snapshots/x'"))
}

func TestAConfigurationWeakensADefaultRetentionOnlyWithForce(t *testing.T) {
	s := newSite(t)
	with := func(retention string) string { return itemsAt("bucket", "'/b', object_lock = true"+retention) }
	s.expectApplied(t, with(", retention = { mode = 'governance', days = 9 }"))
	s.expectApplied(t, with(", retention = { mode = 'compliance', days = 10 }"))
	for _, weaker := range []string{"", ", retention = { mode = 'compliance', days = 9 }", ", retention = { mode = 'governance', days = 11 }"} {
		s.expectRefused(t, with(weaker), "--force")
	}
	_, err := s.applyConfig(with(""), siteconfig.Options{Force: true})
	s.Check(err)
}

func TestAConfigurationNamesThePoolsWhoseLabelsMatchNoDisk(t *testing.T) {
	s := newSite(t)
	st, err := s.c.Admin().Summary(s.Ctx)
	s.Check(err)
	text := fmt.Sprintf("disk = [{ node = %q, path = %q, labels = ['ssd'] }]\n", st.Disks[0].Node, st.Disks[0].Path) +
		"pool = [{ name = 'any' }, { name = 'fast', labels = ['ssd'] }, { name = 'default', labels = ['ssd', 'nope'] }]"
	changes, err := s.applyConfig(text, siteconfig.Options{DryRun: true})
	if err != nil || len(changes) != 4 {
		t.Fatalf("got %+v, %v", changes, err)
	}
	for _, c := range changes {
		if (len(c.Notes) > 0) != (c.Name == "default") {
			t.Errorf("%s has the notes %q", c.Item(), c.Notes)
		}
	}
}
