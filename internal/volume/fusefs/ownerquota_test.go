package fusefs_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestUserAndGroupQuotasLimitTheProgramsOnAMount(t *testing.T) {
	for _, owner := range []wire.QuotaOwner{{ID: 7}, {Default: true}, {Group: true, ID: 8}, {Group: true, Default: true}} {
		t.Run(owner.String(), func(t *testing.T) {
			c := filetest.New()
			cl := c.Client()
			limit := &wire.SetOwnerQuota{Root: filetest.Root, Owner: owner, Set: wire.QuotaBytes | wire.QuotaInodes, Bytes: 100, Inodes: 2}
			ok(t, cl.Do(t.Context(), ashlar.Cred{Checked: true}, limit, nil))
			dir := mountAs(t, c, cl, nil)
			ok(t, os.Chmod(filepath.Dir(dir), 0o755))
			ok(t, os.Chmod(dir, 0o777))
			for _, step := range []struct {
				uid, gid uint32
				command  string
				exceeds  bool
			}{
				{7, 8, "head -c 100 /dev/zero >first", false},
				{7, 8, "head -c 1 /dev/zero >>first", true},
				{7, 8, "truncate -s 101 first", true},
				{7, 8, "touch second", false},
				{7, 8, "mkdir third", true},
				{17, 18, "head -c 100 /dev/zero >other", false},
				{0, 0, "head -c 101 /dev/zero >root", false},
			} {
				cmd := exec.Command("sh", "-c", `cd "$0" && LC_ALL=C `+step.command, dir)
				cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: step.uid, Gid: step.gid}}
				if out, err := cmd.CombinedOutput(); (err != nil) != step.exceeds || strings.Contains(string(out), "quota exceeded") != step.exceeds {
					t.Errorf("%+v: %v: %s", step, err, out)
				}
			}
		})
	}
}
