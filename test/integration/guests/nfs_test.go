//go:build integration

package guests

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestAKernelUsesExports: Linux mounts a volume over NFS, while this machine has it mounted, too. Each sees
// what the other does, and its locks.
func TestAKernelUsesExports(t *testing.T) {
	c := newCluster(t, 1)
	here := filepath.Join(c.Dir, "here")
	if err := os.Mkdir(here, 0o755); err != nil {
		t.Fatal(err)
	}
	c.Ashlar("mount", c.ClientFile()+":main", here)
	t.Cleanup(func() {
		if out, err := exec.Command("umount", here).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	c.Ashlar("export", "add", "main:/", "--to", network+"0/24", "--squash", "none")
	g := Boot(t, "nfs", Options{})
	at, _, err := net.SplitHostPort(c.gateways[0].portal)
	if err != nil {
		t.Fatal(err)
	}
	g.Run("modprobe nfsv4")
	g.Until(slow, "mount -i -t nfs4 -o vers=4.2,addr=%s,clientaddr=%s %s:/main /mnt", at, g.Address, at)

	try := func(command string) { // what comes after it can be tried, too
		t.Helper()
		if status, out := g.Start("%s", command).Status(slow); status != 0 {
			t.Errorf("%s: exit status %d\n%s", command, status, out)
		}
	}
	began := time.Now()
	try(`all() { cd $1 && find . ! -type d -exec ls -lnd --time-style=full-iso {} + | sort && find . -type f -exec sha256sum {} + | sort; }
cp -a /etc /lib/udev/rules.d /mnt/ && (all /etc) >/tmp/was && (all /mnt/etc) >/tmp/is && cmp /tmp/was /tmp/is || { diff /tmp/was /tmp/is | head -20; exit 1; }`)
	t.Logf("copying a tree, and comparing it, took %.1f s", time.Since(began).Seconds())
	try(`cd /mnt && echo x >a && setfattr -n user.colour -v red a && cp -a a b && test "$(getfattr --only-values -n user.colour b)" = red &&
getfattr -d b | grep 'user.colour="red"' && setfattr -x user.colour b && ! getfattr -n user.colour b`)
	try(`cd /mnt && mkdir d && echo one >d/f && mv d/f d/g && echo two >>d/g && ln d/g d/h && ln -s g d/l && test "$(cat d/l)" = "$(printf 'one\ntwo')" &&
exec 3<d/g && rm d/g d/h && ! test -e d/g && test "$(head -1 <&3)" = one && exec 3<&- && rm d/l && rmdir d`)
	try(`cd /mnt && mkdir -m 744 listed-only && echo x >listed-only/f && as() { setpriv --reuid 7 --regid 7 --clear-groups "$@"; } &&
test "$(as ls listed-only)" = f && ! as cat listed-only/f && test "$(cat listed-only/*)" = x`)
	tryClones(t, g, here)
	tryACLs(t, g, here)
	g.Run(`cd /mnt && head -c 8000000 /dev/urandom >big && cp big copy && cd / && umount /mnt`)
	g.Until(slow, "mount -i -t nfs4 -o vers=4.2,addr=%s,clientaddr=%s %s:/ /mnt", at, g.Address, at)
	try("cat /mnt/none 2>&1 | grep 'No such file' && cat /mnt/main 2>&1 | grep 'Is a directory' && test -e /mnt/main/big")
	g.Run("umount -R /mnt")
	g.Until(slow, "mount -i -t nfs4 -o vers=4.1,addr=%s,clientaddr=%s %s:/main /mnt", at, g.Address, at)
	try("cmp /mnt/big /mnt/copy && truncate -s 100M /mnt/sparse && test $(stat -c %s /mnt/sparse) = 104857600 && df /mnt")

	// What is done here is seen there, and the other way round.
	if err := os.WriteFile(filepath.Join(here, "from-here"), []byte("first"), 0o644); err != nil {
		t.Fatal(err)
	}
	try("test $(cat /mnt/from-here) = first && echo second >/mnt/from-there")
	if b, err := os.ReadFile(filepath.Join(here, "from-there")); err != nil || string(b) != "second\n" {
		t.Errorf("a mount reads %q, %v", b, err)
	}
	old, err := os.Open(filepath.Join(here, "from-there"))
	if err != nil {
		t.Fatal(err)
	}
	try("cat /mnt/from-there")
	shell(t, here, "echo third >next; mv next from-there")
	try("test $(cat /mnt/from-there) = third") // though what had the name is still there
	if err := old.Close(); err != nil {
		t.Error(err)
	}
	shell(t, here, "mkfifo pipe; mknod null c 1 3")
	try("exec 3<>/mnt/pipe && echo x >/mnt/null") // which it has not looked up before
	reads := g.Start("exec 3</mnt/from-here; touch /mnt/opened; until [ -e /mnt/removed ]; do sleep 0.1; done; cat <&3")
	g.Until(slow, "test -e /mnt/opened")
	if err := os.Remove(filepath.Join(here, "from-here")); err != nil {
		t.Fatal(err)
	}
	g.Run("touch /mnt/removed")
	if got := reads.Wait(slow); got != "first" {
		t.Errorf("what was removed while it was open is %q", got)
	}

	// Locks exclude each other.
	f, err := os.OpenFile(filepath.Join(here, "from-there"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		t.Fatal(err)
	}
	try("! flock -n /mnt/from-there true")
	waits := g.Start("flock /mnt/from-there sh -c 'touch /mnt/locked; until [ -e /mnt/enough ]; do sleep 0.1; done'")
	lock.Type = unix.F_UNLCK
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		t.Fatal(err)
	}
	g.Until(slow, "test -e /mnt/locked")
	lock.Type = unix.F_WRLCK
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != unix.EAGAIN {
		t.Errorf("a mount gets a lock that a client of NFS has: %v", err)
	}
	g.Run("touch /mnt/enough")
	waits.Wait(slow)
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock); err != nil {
		t.Errorf("a lock that was given back is not free: %v", err)
	}

	// The client goes on when the gateway is started anew.
	writes := g.Start("exec 3>/mnt/log; until [ -e /tmp/stop ]; do echo line >&3 || exit 1; sync /mnt/log || exit 2; touch /tmp/wrote; sleep 0.2; done")
	g.Until(slow, "test -e /tmp/wrote")
	c.Dev("kill", c.gateways[0].node)
	g.Run("rm /tmp/wrote")
	c.Dev("start", c.gateways[0].node)
	began = time.Now()
	g.Until(slow, "test -e /tmp/wrote")
	t.Logf("%.1f s after its start a gateway has written for its client", time.Since(began).Seconds())
	g.Run("touch /tmp/stop")
	writes.Wait(slow)
	g.Run("cd / && umount /mnt")
}
