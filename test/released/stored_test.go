//go:build integration

package released

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// superseded are the stored clusters whose release has a later one. The flag -short skips them.
var superseded = []string{
	"75950944",                         // 0.6.0
	"2e810e72",                         // 0.10.0
	"9fe2c60a", "addb3d48", "a303b5b9", // 0.12.0
	"25c12f1d",                                                 // 0.13.0
	"98b44956", "fb3df403", "1d0c2841", "47652359", "bb237444", // 0.14.0
	"8112c6a2",             // 0.15.0
	"86fac372", "9701d88f", // 0.16.0
}

// TestWhatWasStoredOpensWhole opens a copy of the directories that released commits have
// left, killed in the middle of writes, and compares everything in them with what those
// commits showed themselves.
func TestWhatWasStoredOpensWhole(t *testing.T) {
	t.Parallel()
	harness.Require(t, harness.FUSE)
	archives, err := filepath.Glob("testdata/*/cluster.tar.xz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("found no stored cluster: %v", err)
	}
	for _, archive := range archives {
		commit := filepath.Base(filepath.Dir(archive))
		if testing.Short() && slices.Contains(superseded, commit) {
			continue
		}
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			if harness.IsolateTest(t) { // The clusters may use the same ports.
				opens(t, archive)
			}
		})
	}
}

func opens(t *testing.T, archive string) {
	dir := t.TempDir()
	if err := Unpack(t.Context(), archive, dir); err != nil {
		t.Fatal(err)
	}
	backups := storedBackups(t, dir)
	c, err := Open(t.Context(), harness.Binary(), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	if c.HasKeys() { // first: a client of NFS is waited for a minute
		stillLocked(t, filepath.Join(c.MountDir, Locked))
	}
	list, err := c.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	same(t, read(t, filepath.Join(filepath.Dir(archive), "list.txt")), list)
	if t.Failed() {
		t.Logf("to investigate, unpack %s and open it with `ashlar dev up --dir`", archive)
	}
	if c.HasSiteBackup() {
		siteBackupStillWorks(t, c)
	}
	if c.HasBuckets() {
		bucketsStillWork(t, c)
	}
	features := strings.Split(read(t, filepath.Join(filepath.Dir(archive), "features.txt")), "\n")
	if slices.Contains(features, "trash restore") {
		undoStillWorks(t, c)
	}
	if c.HasBackupJob() {
		backupJobStillWorks(t, c)
	}
	if len(backups) > 0 {
		backupsStillWork(t, c, backups)
	}
	if c.HasAddedDisk() {
		addedDiskStillWorks(t, c)
	}
	if c.HasTier(t.Context()) {
		tierStillWorks(t, c, list)
	}
	if c.HasRecoveryKey() {
		recoveryKeyStillWorks(t, c)
	}
	if slices.Contains(features, "smb user add --create-account") { // these commits also record pools in backups
		smbAccountsAreStillRequested(t, c, slices.Contains(features, "share add --team"))
		backupStillAssignsPools(t, c)
	}
	if slices.Contains(features, "upgrade status") { // this release may have further capabilities
		if out, err := c.Run(t.Context(), "upgrade", "finish"); err != nil {
			t.Errorf("ashlar upgrade finish: %v\n%s", err, out)
		}
	}
	for _, setting := range []struct{ command, want string }{
		{"smb privilege list", "SeBackupPrivilege"}, {"bucket retention status", "30000"}, {"upgrade status", "the upgrade is finished"},
	} {
		if !slices.Contains(features, setting.command) {
			continue
		}
		if out, err := c.Run(t.Context(), strings.Fields(setting.command)...); err != nil || !strings.Contains(out, setting.want) {
			t.Errorf("ashlar %s lacks %q: %v\n%s", setting.command, setting.want, err, out)
		}
	}
	if slices.Contains(features, "pool assign") {
		for command, want := range map[string]string{
			"fs info limited:/accounts":      "pool for new files: assigned",
			"fs info limited:/accounts/file": "pool: assigned",
			"bucket info guarded":            "BlockPublicPolicy",
		} {
			if out, err := c.Run(t.Context(), strings.Fields(command)...); err != nil || !strings.Contains(out, want) {
				t.Errorf("ashlar %s lacks %q: %v\n%s", command, want, err, out)
			}
		}
	}
	inFlight(t, c.MountDir, filepath.Join(filepath.Dir(archive), "acknowledged.txt"))
	if _, err := c.Run(t.Context(), "lock", "run", "stored", "--timeout", "30s", "--", "true"); err != nil {
		t.Errorf("the lock of a holder that died with the cluster: %v", err)
	}
}

// stillLocked checks that a client of NFS has the lock that it had when the cluster died.
func stillLocked(t *testing.T, name string) {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	l := unix.Flock_t{Type: unix.F_RDLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &l); err != nil || l.Type != unix.F_WRLCK || l.Start != LockedAt || l.Len != 1 {
		t.Errorf("the lock of a client of NFS: %+v, %v", l, err)
	}
}

// same compares what a cluster had with what it has. Commands may tell more.
func same(t *testing.T, before, now string) {
	t.Helper()
	had, has := strings.Split(before, "\n"), strings.Split(now, "\n")
	for _, line := range had {
		if !slices.Contains(has, line) {
			t.Errorf("wrong data: gone: %s", line)
		}
	}
	for _, line := range has {
		if !slices.Contains(had, line) && !strings.HasPrefix(line, "ashlar ") {
			t.Errorf("wrong data: new: %s", line)
		}
	}
}

// inFlight checks the files that were being written: all that was acknowledged is there, and
// of the write under way each block or none.
func inFlight(t *testing.T, mount, acknowledged string) {
	t.Helper()
	for i, line := range strings.Split(strings.TrimSpace(read(t, acknowledged)), "\n") {
		var writer, acked int
		if _, err := fmt.Sscanf(line, "writer %d round %d", &writer, &acked); err != nil || writer != i {
			t.Fatalf("%s: %q: %v", acknowledged, line, err)
		}
		got := read(t, filepath.Join(mount, fmt.Sprint(InFlight, writer)))
		old, next := Round(writer, acked), Round(writer, acked+1)
		if len(got) != len(old) {
			t.Errorf("file %d has %d bytes", writer, len(got))
			continue
		}
		const block = 4096
		for at := 0; at < len(got); at += block {
			b := []byte(got[at : at+block])
			if !bytes.Equal(b, old[:block]) && !bytes.Equal(b, next[:block]) {
				t.Errorf("file %d: at %d there is %q, and round %d was acknowledged", writer, at, b[:64], acked)
			}
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
