//go:build integration

package s3

import (
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/store/storetest"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3test"
	"github.com/ashlarfs/ashlar/test/harness"
)

var peers = flag.Bool("peers", false, "also run the tests that need SeaweedFS, and kill a node during a backup")

func TestBackupsInALockedBucketOfAnotherClusterOutliveTheirCluster(t *testing.T) {
	vault := harness.StartFixture(t, "--nodes", "1", "--s3")
	vault.Ashlar("bucket", "create", "vault", "main:/vault", "--object-lock", "--retention", "compliance:1d")
	access := vault.DevStatus().S3
	ca, err := os.ReadFile(access.CAFile)
	vault.Check(err)
	testBackups(t, store.Config{Location: "s3://vault", Endpoint: access.HTTPSEndpoint, AccessKey: access.AccessKey, Authorities: string(ca)},
		access.SecretKey, "--ca-file", access.CAFile)
}

func TestBackupsInSeaweedFSOutliveTheirCluster(t *testing.T) {
	if !*peers {
		t.Skip("make test-long STAGE=backup-peers runs this test")
	}
	s3 := startSeaweedFS(t)
	testBackups(t, store.Config{Location: "s3://vault", Endpoint: s3.Endpoint, AccessKey: s3.AccessKey}, s3.Secret)
}

// startSeaweedFS starts a server on loopback, with the bucket vault.
func startSeaweedFS(t *testing.T) *s3test.Client {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	weed, err := harness.FindTool("s3-peers", "weed")
	check(err)
	dir := harness.TempDir(t)
	cmd := exec.Command(weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=64", "-volume.max=50", "-s3", "-s3.port.iceberg=0")
	s3 := &s3test.Client{AccessKey: "backup", Secret: rand.Text()}
	var listeners []net.Listener
	for _, name := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc", "s3.port"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		listeners, s3.Endpoint = append(listeners, l), "http://"+l.Addr().String()
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", name, l.Addr().(*net.TCPAddr).Port))
	}
	for _, l := range listeners {
		check(l.Close())
	}
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=" + s3.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3.Secret}
	p, err := harness.StartProcess(cmd, filepath.Join(dir, "log"))
	check(err)
	t.Cleanup(func() { p.Stop(syscall.SIGKILL) })
	for _, key := range []string{"", "ready"} {
		harness.EventuallySucceeds(t, "SeaweedFS accepts writes", func() error {
			_, err := s3.Do(t.Context(), s3test.Request{Method: http.MethodPut, Bucket: "vault", Key: key, Body: []byte(key)})
			return err
		})
	}
	return s3
}

// backupFiles and changeFiles run in the root of a volume. listFiles prints all that a restore must keep.
const (
	backupFiles = `mkdir -p a/b empty; head -c 3000000 /dev/urandom >a/big; echo one >a/b/one; ln a/b/one link; ln -s a/big sym; mkfifo pipe
		echo gone >gone; chown 12:34 a/big; chmod 4750 a/big; touch -d 2001-02-03 a/b/one`
	changeFiles = `mv a/b moved; rm gone; echo more >>link; echo new >empty/new; echo patch | dd of=a/big bs=1 seek=2000000 conv=notrunc status=none`
	listFiles   = `find . -path ./.snapshots -prune -o -type d -printf '%p %m %U %G\n' -o -printf '%p %y %m %U %G %n %s %T@ %l\n' -type f -exec sha256sum {} + | sort`
)

// testBackups checks a bucket as a store. It then backs a cluster up there, destroys it, and restores into a new cluster.
func testBackups(t *testing.T, bucket store.Config, secret string, flags ...string) {
	contract := bucket
	contract.Location += "/contract"
	s, err := store.Open(contract, secret)
	if err != nil {
		t.Fatal(err)
	}
	storetest.Check(t, s)

	dir := harness.TempDir(t)
	keyFile, secretFile, raw, location := filepath.Join(dir, "key"), filepath.Join(dir, "secret"), filepath.Join(dir, "raw"), bucket.Location+"/site a"
	flags = append(flags, "--endpoint", bucket.Endpoint, "--access-key", bucket.AccessKey, "--secret-key-file", secretFile, "--key-file", keyFile)
	backup := func(args ...string) []string { return append(append([]string{"backup"}, args...), flags...) }
	sh := func(dir, script string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", "cd "+dir+"; "+script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}

	var files string
	if !t.Run("back up", func(t *testing.T) {
		f := harness.StartFixture(t)
		m := f.MountVolume("main")
		sh(m.Dir, backupFiles)
		sh(dir, "head -c 8M /dev/urandom >raw")
		f.Ashlar("image", "import", raw, "disk", "--format", "raw")
		f.Ashlar("backup", "keygen", keyFile)
		f.Check(os.WriteFile(secretFile, []byte("wrong\n"), 0o600))
		if _, err := f.Try(backup("add", "files", "main:", location)...); !strings.Contains(fmt.Sprint(err), "check the secret key") {
			t.Errorf("a wrong secret key gave %v", err)
		}
		f.Check(os.WriteFile(secretFile, []byte(secret+"\r\n"), 0o600))
		f.Ashlar(backup("add", "files", "main:", location, "--every", "365d", "--keep", "365d")...)
		f.Ashlar("backup", "run", "files")
		sh(m.Dir, changeFiles)
		files = sh(m.Dir, listFiles)
		var state job.State
		if f.JSON(&state, "backup", "run", "files"); state.Last.Full || state.Last.Stored > 1<<20 {
			t.Errorf("the backup of a small change is %+v", state.Last)
		}
		f.Ashlar("backup", "run", "files", "--verify")

		if *peers {
			f.Ashlar(backup("add", "disk", "disk", location, "--bandwidth", "64KiB")...)
			killDuringBackup(f, "disk")
		} else {
			f.Ashlar(backup("add", "disk", "disk", location)...)
			f.Ashlar("backup", "run", "disk")
		}
		if shown := f.Ashlar("events", "-json") + f.Ashlar("backup", "status", "-json") + f.Logs(); strings.Contains(shown, secret) || strings.Contains(shown, "AGE-SECRET") {
			t.Error("a secret is in the events, the status or the logs")
		}
	}) {
		return
	}

	f := harness.StartFixture(t, "--nodes", "1")
	f.Ashlar(backup("verify", location, "files")...)
	f.Ashlar(backup("restore", location, "files", "main:/")...)
	if got := sh(f.MountVolume("main").Dir, listFiles); got != files {
		t.Errorf("the restored volume has\n%s\nwant\n%s", got, files)
	}
	f.Ashlar(backup("restore", location, "disk", "disk")...)
	f.Ashlar("image", "export", "disk", raw+".restored")
	sh(dir, "cmp raw raw.restored")
}

// killDuringBackup kills the node that runs the slow job of an image with the same name, and waits
// until another node has stored the same snapshot.
func killDuringBackup(f *harness.Fixture, name string) {
	var state job.State
	f.Eventually("the backup has begun", func() bool {
		f.JSON(&state, "backup", "status", name)
		return state.Pending != nil && strings.Contains(f.Ashlar("image", "snapshot", "list", name), state.Pending.Snapshot)
	})
	f.Dev("kill", state.Backup.Node)
	f.Ashlar("backup", "set", name, "--bandwidth", "0")
	f.Eventually("another node has completed the backup", func() bool {
		return strings.Contains(f.Ashlar("backup", "list", name, "-json"), state.Pending.Snapshot)
	})
}
