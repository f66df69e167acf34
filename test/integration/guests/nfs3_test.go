//go:build integration

package guests

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

// calledBack is how long a lock may take that is free: less than the 30 s after which Linux asks for it again.
const calledBack = 20 * time.Second

// oldHost is a guest that has mounted a floating address by NFS 3 at /mnt, and a mount of the same volume here.
type oldHost struct {
	*Guest
	heads *address.Heads
	here  string
}

func TestAKernelUsesNFS3(t *testing.T) {
	h := oldHost{heads: address.StartHeads(t, bridge), Guest: Boot(t, "old", Options{})}
	h.here = h.heads.Mount()
	at := h.heads.Address
	h.Run("ip address add %s dev eth0 && mkdir /run/rpcbind /four && rpcbind && rpc.statd", h.heads.Client(101))
	h.Until(slow, "mount -o vers=3 %s:/main /mnt", at)
	h.Run("showmount -e %[1]s | grep ^/main && showmount -a %[1]s | grep :/main && rpcinfo -p %[1]s | grep nlockmgr && rpcinfo -T udp %[1]s status", at)
	h.Run("mount -o vers=4.2 %s:/main /four", at)
	h.usesFiles()
	h.sharesLocks()
	h.outlivesHeads()
	h.restarts()
}

func (h oldHost) usesFiles() {
	h.Run(`all() { cd $1 && find . ! -type d -exec ls -lnd --time-style=full-iso {} + | sort && find . -type f -exec sha256sum {} + | sort; }
cp -a /lib/udev/rules.d /mnt/ && echo 3 >/proc/sys/vm/drop_caches && diff <(all /lib/udev/rules.d) <(all /mnt/rules.d) && rm -r /mnt/rules.d`)
	h.Run(`cd /mnt && mkdir d && echo one >d/f && mv d/f d/g && ln d/g d/h && ln -s g d/l && mkfifo d/p && test "$(ls -a d | xargs)" = ". .. g h l p" &&
exec 3<d/l && rm d/* && test "$(cat <&3)" = one`)
	h.Run(`head -c 5000000 /dev/urandom >/tmp/big && cp /tmp/big /mnt && cmp /tmp/big /four/big && dd if=/mnt/big iflag=direct bs=1M | cmp - /tmp/big &&
test $(stat -fc '%%b*%%S/2**20' /mnt /four | while read size; do echo $((size)); done | uniq | wc -l) = 1`)
	h.Run(`cd /mnt && setfacl -m u:5:rwx,d:u:6:r d && touch d/heir && echo 3 >/proc/sys/vm/drop_caches && getfacl -n d | grep ^user:5:rwx &&
getfacl -n d/heir | grep ^user:6:r-- && setfacl -b d && ! getfacl d | grep -e mask -e default`)
}

// locks returns what sets a lock of a file at the mount here, and tells whether it could.
func (h oldHost) locks(name string) func(kind int16) bool {
	h.Run("touch /mnt/%s", name)
	f, err := os.OpenFile(filepath.Join(h.here, name), os.O_RDWR, 0)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { f.Close() })
	return func(kind int16) bool {
		err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: kind})
		if err != nil && !errors.Is(err, unix.EAGAIN) {
			h.t.Fatal(err)
		}
		return err == nil
	}
}

// waits has the guest wait for a lock that the mount has, until it was told to wait for a call. free lets it have it.
func (h oldHost) waits(name string) (free func()) {
	lock := h.locks(name)
	if !lock(unix.F_WRLCK) {
		h.t.Fatalf("%s is locked", name)
	}
	job := h.Start("echo $BASHPID >/tmp/waiter; exec flock /mnt/%s true", name)
	h.Until(slow, "grep -e nlmclnt_block -e nlmclnt_wait /proc/$(cat /tmp/waiter)/stack")
	return func() {
		lock(unix.F_UNLCK)
		job.Wait(calledBack)
	}
}

func (h oldHost) sharesLocks() {
	h.Run("touch /mnt/both; flock /mnt/both flock -n -E 9 /four/both true; test $? = 9")
	h.Run("flock /four/both flock -n -E 9 /mnt/both true; test $? = 9")
	free := h.waits("called")
	h.Run("flock -w 0.5 -E 9 /mnt/called true; test $? = 9") // who gives up leaves nothing behind
	free()
	h.Run("flock -n /mnt/called true")
}

// outlivesHeads has the guest hold one lock and wait for another, while it does what fails if it is done twice.
func (h oldHost) outlivesHeads() {
	lock := h.locks("log")
	works := h.Start(`set -e; cd /mnt; exec 3>>log; flock 3
for ((n = 1; ; n++)); do mkdir a; mv a b; rmdir b; echo $n >&3; : >/tmp/worked; if [ -e /tmp/stop ]; then break; fi; done
sync log; seq $n | cmp - /four/log`)
	for _, how := range []string{"moved", "kill -9", "SIGSTOP"} {
		free := h.waits("through" + how[:4])
		h.Until(slow, "rm /tmp/worked")
		mend := h.heads.Move(how)
		free()
		mend()
		if lock(unix.F_RDLCK) {
			h.t.Fatalf("%s: the guest has its lock no more: %s", how, works.Wait(time.Second))
		}
	}
	h.Run("touch /tmp/stop")
	works.Wait(slow)
	h.Run("flock /four/log true")
}

// restarts has the guest say what it does at boot, while it has a lock.
func (h oldHost) restarts() {
	h.Start("flock /mnt/left sh -c 'touch /tmp/locked; exec tail -f /dev/null'")
	h.Until(slow, "test -e /tmp/locked")
	h.Run("! flock -n /four/left true && sm-notify -f -d && flock -n /four/left true")
}

// The machine is namespaces here, with a /run of their own.
func TestLibnfsFindsAGatewayByTheMachinesRpcbind(t *testing.T) {
	const script = `
mount -t tmpfs run /run; mkdir /run/rpcbind; ip link set lo up; ip address add $at dev lo
eventually() { until "$@"; do sleep 0.1; done; }
registered() { test "$(rpcinfo -p $at | grep -c ' 2049 ')" = $1; }
rpcbind -f &
eventually rpcinfo -p $at
$ashlar dev up --dir cluster --portal $at:3260 >up &
eventually grep -s ^ready up
$ashlar export add main:/ --to $at --squash none
eventually registered 13
head -c 3000000 /dev/urandom >data
nfs-cp data nfs://$at/main/data
nfs-cat nfs://$at/main/data | cmp - data
nfs-ls nfs://$at/main | grep '3000000 data'
$ashlar export remove main:/
eventually registered 0`
	ctx, cancel := context.WithTimeout(t.Context(), slow)
	defer cancel()
	c := exec.CommandContext(ctx, "unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-exc", script)
	c.Dir = t.TempDir()
	c.Env = append(os.Environ(), "ashlar="+harness.Binary(), "at="+Host, "ASHLAR_CLUSTER="+filepath.Join(c.Dir, "cluster", "client.toml"))
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out[max(0, len(out)-consoleShown):])
	}
}
