//go:build integration

package guests

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// made runs a command here that is told by its last flag which file to make, and returns that.
func made(t *testing.T, command ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "made")
	c := exec.Command(command[0], append(command[1:], file)...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0") // guests may have another libc
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", command, err, out)
	}
	return file
}

// The tables of test/integration/posix, in a guest: a mount by NFS is compared with ext4.
func TestCallsOverNFSAreLikeLocalOnes(t *testing.T) {
	c := newCluster(t, 1)
	c.Ashlar("export", "add", "main:/", "--to", network+"0/24", "--squash", "none")
	at, _, err := net.SplitHostPort(c.gateways[0].portal)
	if err != nil {
		t.Fatal(err)
	}
	g := Boot(t, "posix", Options{MemoryMiB: 1024})
	g.Put(made(t, "go", "test", "-tags", "integration", "-c", "../posix", "-o"), "/tmp/posix")
	g.Put(made(t, "tar", "-c", "-C", "../posix", "testdata", "-f"), "/tmp/tables")
	g.Run(`cd /tmp && tar xf tables && mkdir local && truncate -s 400M disk && mkfs.ext4 -q -b 4096 -I 256 disk &&
modprobe loop && mount -o loop disk local`)
	g.Run("date -s @%d", time.Now().Unix()) // so that no file is older than its case
	g.mountMain(at)
	g.Start("cd /tmp && ASHLAR_POSIX_DIR=/mnt ASHLAR_POSIX_REF=/tmp/local ./posix -test.run EveryCall").Wait(scriptMax)
}
