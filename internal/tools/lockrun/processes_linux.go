package lockrun

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// scanEvery is the pause between two looks at the job's processes, while they are waited for.
const scanEvery = 20 * time.Millisecond

type process struct{ pid, session int }

// adoptOrphans makes this process the parent of every descendant whose own parent ends. No descendant
// can then escape, even with setsid(2). Unlike a cgroup, this needs no privileges.
func adoptOrphans() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
}

// descendants lists the live descendants of this process, without the subtrees of the processes in skip.
func descendants(skip map[int]bool) (found []process) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil // /proc is missing, or numbers the processes of another PID namespace
	}
	entries, _ := os.ReadDir("/proc")
	children, ended := map[int][]process{}, map[int]bool{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || skip[pid] {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		const state, parent, session, threads = 0, 1, 3, 17 // the fields after the name (proc_pid_stat(5))
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) <= threads {
			continue // it has just ended
		}
		number := func(field int) int {
			n, _ := strconv.Atoi(string(fields[field]))
			return n
		}
		children[number(parent)] = append(children[number(parent)], process{pid, number(session)})
		ended[pid] = fields[state][0] == 'Z' && number(threads) <= 1
	}
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		queue = append(queue, children[p.pid]...)
		delete(children, p.pid) // a reused number could otherwise form a cycle
		if !ended[p.pid] {
			found = append(found, p)
		}
	}
	return found
}

func signalAll(all []process, sig syscall.Signal) {
	for _, p := range all {
		_ = syscall.Kill(p.pid, sig) // it may have ended, or belong to another user
	}
}

// emptyScans counts consecutive scans that found no process. One scan misses a process whose parent
// starts it and ends during the scan.
type emptyScans int

// add counts a scan, and reports whether the processes have ended.
func (n *emptyScans) add(found int) bool {
	if *n++; found > 0 {
		*n = 0
	}
	return *n >= 2
}
