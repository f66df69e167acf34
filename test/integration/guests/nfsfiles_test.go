//go:build integration

package guests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// shell runs commands on this machine, and returns the words that they print.
func shell(t *testing.T, dir, commands string) string {
	t.Helper()
	c := exec.Command("sh", "-ec", commands)
	c.Dir = dir
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// tryClones has a guest clone files in /mnt, which is mounted here, too. The first is too large to be copied
// for that.
func tryClones(t *testing.T, g *Guest, here string) {
	t.Helper()
	shell(t, here, "head -c 3000000 /dev/urandom >disk; truncate -s 100M disk; echo end >>disk; echo little >little")
	g.Run(`cd /mnt && cp --reflink=always disk clone && cp --reflink=always little little2 && cmp little little2 &&
xfs_io -f -c 'reflink disk 8192 4096 65536' part && echo more >>clone && test "$(tail -c 9 clone | xargs)" = 'end more'`)
	shell(t, here, "cmp -n 65536 disk part 8192 4096; echo more | cat disk - | cmp - clone")
}

// tryACLs sets access control lists on either side, and looks at them on the other.
func tryACLs(t *testing.T, g *Guest, here string) {
	t.Helper()
	g.Run(`cd /mnt && mkdir -m 700 team && nfs4_setfacl -a A:fd:1234:RWX team && as() { setpriv --reuid $1 --regid $1 --clear-groups touch team/$1; } &&
as 1234 && ! as 1235`)
	want := "user::rwx user:1234:rwx group::--- mask::rwx other::--- " +
		"default:user::rwx default:user:1234:rwx default:group::--- default:mask::rwx default:other::---"
	if got := shell(t, here, "getfacl -cn team"); got != want {
		t.Errorf("a mount shows %s, want %s", got, want)
	}
	shell(t, here, "touch listed; setfacl --set u::rw,g::-,g:4321:r,o::- listed")
	want = "A::OWNER@:rwatTcCy A::GROUP@:tcy A:g:4321:rtcy A::EVERYONE@:tcy"
	if got := strings.TrimSpace(g.Run("nfs4_getfacl /mnt/listed | grep :.*: | xargs")); got != want {
		t.Errorf("a client shows %s, want %s", got, want)
	}
}

// BenchmarkKnfsd runs test/bench/nfs within a guest, whose kernel has a server of NFS: cluster, mount, servers
// and client all have the same emulated processors, and memory for a disk.
func BenchmarkKnfsd(b *testing.B) {
	program := filepath.Join(b.TempDir(), "benchnfs")
	if err := harness.Build(b.Context(), "test/bench/nfs", program); err != nil {
		b.Fatal(err)
	}
	g := Boot(b, "bench", Options{MemoryMiB: 4096, CPUs: 2})
	g.Put(harness.Binary(), "/tmp/ashlar")
	g.Put(program, "/tmp/benchnfs")
	g.Run("modprobe -a nfsd fuse && mount -o remount,size=100G /tmp")
	status, out := g.Start("/tmp/benchnfs -bin /tmp/ashlar -before none -peers knfsd -only large,names,small -mib 8 -files 96 -reps 1").Status(8 * time.Minute)
	fmt.Fprint(os.Stdout, out)
	if status != 0 {
		b.Fail()
	}
}
