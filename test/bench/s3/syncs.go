package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness"
)

// tracedPuts is the number of objects of each size that are stored while the server is traced.
const tracedPuts = 20

// syncRE matches the system calls and flags that put data on stable storage, in the output of strace.
var syncRE = regexp.MustCompile(`\b(?:(fsync|fdatasync|syncfs)\(|(O_D?SYNC|RWF_D?SYNC)\b)`)

// traceSyncs finds out whether a server syncs before it answers. It sends one PUT after another, so
// a server that does must sync at least once for each.
func (w *work) traceSyncs(ctx context.Context) error {
	for _, size := range []int64{smallSize, 8 * mib} {
		trace, err := w.trace(ctx, func() error {
			return w.target.each(ctx, tracedPuts, 1, func(c *client, i int) error {
				_, err := c.put(fmt.Sprintf("sync/%d-%d", size, i), nil, size)
				return err
			})
		})
		if err != nil {
			return err
		}
		w.target.notes = append(w.target.notes, describeSyncs(size, trace))
	}
	return nil
}

// trace returns the system calls with which the server opens, writes and syncs files during f.
func (w *work) trace(ctx context.Context, f func() error) (string, error) {
	if err := harness.Missing("strace"); err != nil {
		return "", err
	}
	log := filepath.Join(w.dir, w.target.name+".strace")
	defer os.Remove(log)
	p, err := harness.StartProcess(exec.Command("strace", "-f", "-s", "0", "-p", fmt.Sprint(w.target.pid),
		"-e", "trace=fsync,fdatasync,syncfs,openat,pwritev2"), log)
	if err != nil {
		return "", err
	}
	defer p.Stop(syscall.SIGINT)
	if err := harness.Await(ctx, "strace attaches", func() bool {
		return p.Exited() || strings.Contains(readLog(log), " attached")
	}); err != nil {
		return "", err
	}
	if p.Exited() {
		return "", fmt.Errorf("cannot trace the server; leave out the phase sync: %s", harness.Tail(log))
	}
	err = f()
	return readLog(log), err
}

// readLog returns the text of a log so far, or "" if it cannot be read.
func readLog(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

func describeSyncs(size int64, trace string) string {
	counts, matches := map[string]int{}, syncRE.FindAllStringSubmatch(trace, -1)
	for _, m := range matches {
		counts[m[1]+m[2]]++
	}
	verdict, seen := "It syncs", []string{}
	if len(matches) < tracedPuts {
		verdict = "It does NOT sync"
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		seen = append(seen, fmt.Sprint(counts[name], " ", name))
	}
	if len(seen) == 0 {
		seen = []string{"no sync"}
	}
	return fmt.Sprintf("%s each PUT of %d KiB (%s in %d PUTs).", verdict, size>>10, strings.Join(seen, ", "), tracedPuts)
}
