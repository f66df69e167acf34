//go:build integration

package guests

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

var _ = compare(
	comparison{name: "second-grep", want: "fewer calls than a fifth of the opens and closes\nchanged\nmode 600\ngone", run: grepTwice},
	comparison{name: "notified-waiter", want: "timed out\ngranted before the next poll", run: waitLong, background: true},
	comparison{name: "silent-delegate", want: "the write waited", run: cutOffDelegate, background: true},
)

// calls returns how many NFS calls a mount has sent, by operation.
func (s *nfsServer) calls(mount string) map[string]int {
	s.t.Helper()
	out := s.Run(`awk '$1 == "device" {mine = $5 == "%s"; ops = 0} mine && ops && $2 {print $1 $2} /per-op/ {ops = 1}' /proc/self/mountstats`, mount)
	counts := map[string]int{}
	for field := range strings.FieldsSeq(out) {
		op, n, _ := strings.Cut(field, ":")
		counts[op], _ = strconv.Atoi(n)
	}
	return counts
}

// grep reads a tree, and returns how many calls that takes.
func (s *nfsServer) grep(label, mount string) (total int) {
	s.t.Helper()
	before := s.calls(mount)
	s.Run("! grep -r absent %s", mount)
	sent := s.calls(mount)
	for op := range sent {
		sent[op] -= before[op]
		total += sent[op]
	}
	maps.DeleteFunc(sent, func(_ string, n int) bool { return n == 0 })
	s.t.Logf("%s: %d calls, %v", label, total, sent)
	return total
}

// grepTwice reads a tree repeatedly, and then changes delegated files without NFS. Without delegations,
// every pass sends an OPEN and a CLOSE for each file. Unless it mounts with noatime, Linux fetches a
// file's access time once after it has read the file. Linux 6.11 and later can avoid that: see
// TestANewerKernelRereadsATreeWithoutCalls.
func grepTwice(s *nfsServer) string {
	const dirs, files = 5, 40
	s.local(fmt.Sprintf(`for d in $(seq %d); do mkdir $d; for f in $(seq %d); do echo text >$d/$f; done; done`, dirs, files))
	s.export(".", "no_root_squash", "--squash", "none")
	dir, noatime := s.newClient().mount(".", "vers=4.2"), s.newClient().mount(".", "vers=4.2,noatime")
	s.grep("first pass", dir)
	s.grep("second pass", dir)
	most := s.grep("third pass", dir)
	s.grep("first pass with noatime", noatime)
	most = max(most, s.grep("second pass with noatime", noatime))
	verdict := "fewer calls than a fifth of the opens and closes"
	if most > 2*dirs*files/5 {
		verdict = fmt.Sprint(most, " calls")
	}
	began := time.Now()
	s.local("echo changed >1/1; chmod 600 1/2; rm 1/3")
	s.t.Logf("three recalls take %v", time.Since(began))
	return verdict + "\n" + s.Run("cd %s/1; cat 1; cat 2 >/dev/null; stat -c 'mode %%a' 2; cat 3 2>/dev/null || echo gone", dir)
}

// waitLong waits for a lock beyond the client's first poll, which comes after 30 s. Without a
// notification, the second poll would get the lock 21 s after its release. Both clients run in the
// guest, so they share a clock.
func waitLong(s *nfsServer) string {
	const beforeNextPoll = 15 * time.Second
	s.local("touch file")
	s.export(".", "no_root_squash", "--squash", "none")
	holder, waiter := s.newClient().mount(".", "vers=4.2"), s.newClient().mount(".", "vers=4.1")
	stamps := "/tmp/waiter-" + s.name
	holding := s.Start("exec 3<>%s/file; flock 3; touch %[2]s; sleep 40; echo ${EPOCHREALTIME/./} >%[2]s; flock -u 3", holder, stamps)
	s.Until(slow, "test -e %s", stamps)
	out := s.Run(`exec 3<>%s/file; SECONDS=0; flock -w 1 3 || { test $SECONDS -lt 10 && echo timed out; }
flock 3; echo $(( (${EPOCHREALTIME/./} - $(<%s)) / 1000 ))`, waiter, stamps)
	holding.Wait(slow)
	first, millis, _ := strings.Cut(out, "\n")
	s.t.Logf("the lock was granted after %s ms", millis)
	took, err := time.ParseDuration(millis + "ms")
	if err != nil || took > beforeNextPoll {
		return out
	}
	harness.WarnIfSlow(s.t, "granting the lock", took, time.Second)
	return first + "\ngranted before the next poll"
}

// cutOffDelegate overwrites a file whose delegation cannot be recalled. The write must wait for the client's
// lease. The client must then see the new data. With knfsd it does not, because knfsd sends the new change
// attribute in the reply to the late DELEGRETURN.
func cutOffDelegate(s *nfsServer) string {
	s.local("echo old >file")
	s.export(".", "no_root_squash", "--squash", "none")
	c := s.newClient()
	dir := c.mount(".", "vers=4.2")
	s.Run("cat %s/file", dir)
	c.setReachable(false)
	began := time.Now()
	s.local("echo new >file")
	waited := time.Since(began)
	c.setReachable(true)
	s.Until(slow, "stat -f %s", dir)
	if s.t.Logf("the write has waited for %v", waited); waited < 20*time.Second {
		return fmt.Sprint("the write took only ", waited)
	}
	if s.cluster != nil {
		s.Until(slow, "grep new %s/file", dir)
	}
	return "the write waited"
}

// Since Linux 6.11, a delegation includes the access time.
func TestANewerKernelRereadsATreeWithoutCalls(t *testing.T) {
	const files = 200
	site, g := newBareSite(t, newer(t))
	site.export("tree", "--squash", "none")
	s := &nfsServer{Guest: g, t: t}
	dir := site.here + "/tree"
	shell(t, dir, fmt.Sprintf("for f in $(seq %d); do echo text >$f; done", files))
	g.Until(slow, "mount -o vers=4.2 %s:/main/tree /mnt", site.Address)
	s.grep("first pass", "/mnt")
	if calls := s.grep("second pass", "/mnt"); calls > 2*files/5 {
		t.Errorf("the second pass has sent %d calls for %d files", calls, files)
	}
	shell(t, dir, "echo changed >1; rm 2")
	g.Run("grep changed /mnt/1 && ! cat /mnt/2 && echo written >/mnt/3 && grep text /mnt/4 && umount /mnt")
	shell(t, dir, "grep written 3")
}
