//go:build integration

package released

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/release"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/harness"
)

// unsupported is the last commit of 0.14.0, the newest release whose clients are refused.
const unsupported = "9590f1d7"

// longPause is longer than the lease of a session.
const longPause = 5 * time.Second

var nodes = []string{"n1", "n2", "n3"}

// TestRunningClientsSurviveTheUpgrade follows docs/operations/upgrade.md.
func TestRunningClientsSurviveTheUpgrade(t *testing.T) {
	t.Parallel()
	old, present := startRelease(t, Latest)
	if old == nil {
		return
	}
	clients := startClients(old)

	restart(present, nodes...)
	present.AwaitRedundancy()
	clients.awaitProgress()

	clients.stopAndVerify(present)
	doUsualWork(old)
	keepsNewerSettings(old, present)
}

// TestUpgradeNodeByNodeLosesNothing ignores the manual. The cluster serves while an old master leads.
// An upgraded leader pauses it until the last node is upgraded. If that node is restarting just then,
// the leader continues without it, and refuses it.
func TestUpgradeNodeByNodeLosesNothing(t *testing.T) {
	t.Parallel()
	old, present := startRelease(t, Latest)
	if old == nil {
		return
	}
	clients := startClients(old)
	leader := old.Leader()
	followers := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == leader })
	first, last := followers[0], followers[1]

	restart(present, first)
	clients.awaitProgress()
	restart(present, leader)
	old.Eventually("an upgraded leader waits for "+last+" or refuses it", func() bool {
		if old.DevStatus().Leader == last {
			restart(old, last)
		}
		logs := read(t, filepath.Join(old.Dir, first, "log")) + read(t, filepath.Join(old.Dir, leader, "log"))
		return strings.Contains(logs, "paused until these nodes run "+release.Number()+": "+last) ||
			strings.Contains(read(t, filepath.Join(old.Dir, last, "log")), "the cluster requires "+release.Number())
	})
	harness.Elapse(old.Ctx, longPause)
	restart(present, last)
	present.AwaitRedundancy()
	clients.awaitProgress()

	clients.stopAndVerify(present)
}

func TestUnsupportedClientIsToldWhatToInstall(t *testing.T) {
	if testing.Short() {
		t.Skip("this test builds a second old binary")
	}
	t.Parallel()
	old, present := startRelease(t, unsupported)
	if old == nil {
		return
	}
	restart(present, nodes...)
	present.AwaitRedundancy()
	refusal := regexp.MustCompile("ashlar: .*install release " + regexp.QuoteMeta(release.Number()))
	for _, command := range [][]string{
		{"volume", "list"},
		{"fs", "ls", "main:/"},
		{"mount", "--foreground", old.ClientFile() + ":main", t.TempDir()},
	} {
		_, err := old.Try(command...)
		if err == nil || len(refusal.FindAllString(err.Error(), -1)) != 1 {
			t.Errorf("ashlar %s: got %v, want one error that names release %s", command[0], err, release.Number())
		}
	}
}

// startRelease starts a new cluster with the binary of a commit. The results run the commands of that
// binary and of the present one. They are nil if the test has already run in an isolated process.
func startRelease(t *testing.T, commit string) (old, present *harness.Fixture) {
	t.Helper()
	binary := binaryOf(t, commit)
	harness.Require(t, harness.FUSE, "qemu-io")
	if !harness.IsolateTest(t) {
		return nil, nil
	}
	old = harness.NewFixture(t)
	old.Binary = binary
	old.Up()
	return old, &harness.Fixture{Cluster: &harness.Cluster{Binary: harness.Binary(), Dir: old.Dir}, T: t, Ctx: old.Ctx}
}

// restart stops nodes together, as a service manager does, and starts them with the binary of f.
func restart(f *harness.Fixture, names ...string) {
	f.T.Helper()
	var exits []int
	for _, name := range names {
		pid, err := f.PID(name)
		f.Check(err)
		exit, err := unix.PidfdOpen(pid, 0)
		f.Check(err)
		defer unix.Close(exit)
		exits = append(exits, exit)
		f.Check(syscall.Kill(pid, syscall.SIGTERM))
	}
	for i, exit := range exits {
		f.Eventually(names[i]+" exits", func() bool {
			ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(exit), Events: unix.POLLIN}}, 0) // An interrupted call is repeated.
			return ready > 0
		})
	}
	supervisor := devcluster.Cluster{Dir: f.Dir, Exe: f.Binary}
	for _, name := range names {
		f.Check(supervisor.Start(f.Ctx, name))
	}
}

// doUsualWork runs an administrator's everyday commands, and checks a part of each output.
func doUsualWork(f *harness.Fixture) {
	local := filepath.Join(f.Dir, "local")
	f.Check(os.WriteFile(local, []byte("the contents\n"), 0o644))
	for _, step := range []struct{ command, want string }{
		{"status --wait", "health"},
		{"node list", release.Number()},
		{"upgrade status", release.Number()},
		{"upgrade finish", ""},
		{"disk list", "n3"},
		{"pool list", "default"},
		{"volume create work", ""},
		{"quota set work:/ --bytes 1GiB", ""},
		{"fs mkdir work:/dir", ""},
		{"fs cp " + local + " work:/dir/file", ""},
		{"fs snapshot work:/dir work:/clone", ""},
		{"fs cat work:/clone/file", "the contents"},
		{"snapshot create work@first", ""},
		{"snapshot list work", "first"},
		{"fs rm work:/dir/file", ""},
		{"trash restore work:/dir/file", ""},
		{"snapshot restore work@first /dir --to /restored", ""},
		{"fs cat work:/restored/file", "the contents"},
		{"why work:/dir/file", ""},
		{"usage", "work"},
		{"image create base --size 16MiB", ""},
		{"image snapshot create base@first", ""},
		{"image clone base@first copy", ""},
		{"image resize copy 32MiB", ""},
		{"image list", "copy"},
		{"image delete copy", ""},
		{"key create app --volume work --output " + local + ".toml", ""},
		{"--cluster " + local + ".toml fs cat work:/dir/file", "the contents"},
		{"export add work:/ --to 192.0.2.0/24", ""},
		{"export list", "192.0.2.0/24"},
		{"lock run job -- echo locked", "locked"},
		{"metadata backup", ""},
		{"config export", "work"},
		{"events", "volume work"},
	} {
		if out, err := f.Try(strings.Fields(step.command)...); err != nil || !strings.Contains(out, step.want) {
			f.T.Errorf("ashlar %s of the latest release: got %q and the error %v, want %q", step.command, out, err, step.want)
		}
	}
}

// keepsNewerSettings checks that the old command cannot remove the settings that it does not know, but can change the others.
func keepsNewerSettings(old, present *harness.Fixture) {
	site := filepath.Join(old.Dir, "site.toml")
	old.Check(os.WriteFile(site, []byte("[trust]\nencrypt_data = false\n"), 0o644))
	present.Ashlar("bucket", "create", "photos", "work:/photos")
	present.Ashlar("key", "create", "owned", "--s3", "--bucket", "photos", "--owner", "ops")
	conn, err := admin.Connect(present.ClientFile())
	present.Check(err)
	defer conn.Close()
	present.Check(admin.RelocateExports(present.Ctx, conn, func(all []admin.Export) []admin.Export { // as a gateway does
		all[0].Directory = admin.ExportDirectory{Volume: 1, Inode: 1}
		return all
	}))
	before := present.Ashlar("config", "export")
	for command, want := range map[string]string{
		"export add work:/dir --to 192.0.2.1":   "would remove the setting directory",
		"key set owned --read-only":             "would remove the setting owner",
		"key revoke owned":                      "cannot create or revoke S3 keys",
		"key create other --s3 --bucket photos": "cannot create or revoke S3 keys",
		"config apply --force " + site:          "turn off encryption in transit",
	} {
		if out, err := old.Try(strings.Fields(command)...); err == nil || !strings.Contains(out+err.Error(), want) {
			old.T.Errorf("ashlar %s of the latest release: got %q and the error %v, want the refusal %q", command, out, err, want)
		}
	}
	if after := present.Ashlar("config", "export"); after != before {
		old.T.Errorf("the refused commands have changed the configuration from\n%s\nto\n%s", before, after)
	}
	old.Ashlar("bucket", "set", "photos", "--versioning", "enabled")
	old.Ashlar("key", "revoke", "app")
	present.Ashlar("image", "snapshot", "create", "base@second")
	old.Ashlar("image", "snapshot", "delete", "base@second")
}
