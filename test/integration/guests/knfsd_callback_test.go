//go:build integration

package guests

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

var _ = compare(
	comparison{name: "second-grep", want: "fewer calls than a fifth of the opens and closes\nchanged\nmode 600\ngone", run: grepTwice},
	comparison{name: "notified-waiter", want: "timed out\ngranted within a second", run: waitLong, background: true},
	comparison{name: "silent-delegate", want: "new", run: cutOffDelegate, background: true},
)

// calls returns how many NFS calls a mount has sent.
func (s *nfsServer) calls(mount string) int {
	s.t.Helper()
	out := s.Run(`awk '$1 == "device" {mine = $5 == "%s"; ops = 0} mine && ops {n += $2} /per-op/ {ops = 1} END {print n}' /proc/self/mountstats`, mount)
	n, err := strconv.Atoi(out)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// grepTwice reads a tree twice, and then changes delegated files without NFS. Without delegations,
// the second pass sends an OPEN and a CLOSE for each file.
func grepTwice(s *nfsServer) string {
	const dirs, files = 5, 40
	s.local(fmt.Sprintf(`for d in $(seq %d); do mkdir $d; for f in $(seq %d); do echo text >$d/$f; done; done`, dirs, files))
	s.export(".", "no_root_squash", "--squash", "none")
	dir := s.newClient().mount(".", "vers=4.2")
	var passes [2]int
	for i := range passes {
		before := s.calls(dir)
		s.Run("! grep -r absent %s", dir)
		passes[i] = s.calls(dir) - before
	}
	s.t.Logf("%d files: the first pass sends %d calls, the second %d", dirs*files, passes[0], passes[1])
	verdict := "fewer calls than a fifth of the opens and closes"
	if passes[1] > 2*dirs*files/5 {
		verdict = fmt.Sprint(passes[1], " calls")
	}
	began := time.Now()
	s.local("echo changed >1/1; chmod 600 1/2; rm 1/3")
	s.t.Logf("three recalls take %v", time.Since(began))
	return verdict + "\n" + s.Run("cd %s/1; cat 1; cat 2 >/dev/null; stat -c 'mode %%a' 2; cat 3 2>/dev/null || echo gone", dir)
}

// waitLong waits for a lock beyond the client's first poll, which comes after 30 s. Both clients run in
// the guest, so they share a clock.
func waitLong(s *nfsServer) string {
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
	if n, err := strconv.Atoi(millis); err != nil || n > 1000 {
		return out
	}
	return first + "\ngranted within a second"
}

// cutOffDelegate overwrites a file whose delegation cannot be recalled. The client must find out afterwards.
func cutOffDelegate(s *nfsServer) string {
	s.local("echo old >file")
	s.export(".", "no_root_squash", "--squash", "none")
	c := s.newClient()
	dir := c.mount(".", "vers=4.2")
	s.Run("cat %s/file", dir)
	c.setReachable(false)
	began := time.Now()
	s.local("echo new >file")
	s.t.Logf("the write has waited for %v", time.Since(began))
	c.setReachable(true)
	return s.Until(slow, "stat -f %[1]s >/dev/null && grep new %[1]s/file", dir)
}
