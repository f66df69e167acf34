//go:build integration

package e2e

import (
	"bufio"
	"context"
	le "encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
)

// file opens a file of a mount, made if it is not there.
func (c *cluster) file(dir, name string, flags int) *os.File {
	c.T.Helper()
	f, err := os.OpenFile(filepath.Join(dir, name), flags|os.O_CREATE, 0o644)
	c.Check(err)
	c.closers = append(c.closers, func() { f.Close() })
	return f
}

// closeFiles closes what file and mapping have opened, so that nobody is left to
// unmount for.
func (c *cluster) closeFiles() {
	for _, fn := range c.closers {
		fn()
	}
	c.closers = nil
}

// holds fails unless a file reads as want, and stat says so too.
func (c *cluster) holds(name, want string) {
	c.T.Helper()
	st, err := os.Stat(name)
	c.Check(err)
	if st.Size() != int64(len(want)) {
		c.T.Fatalf("%s: stat says %d bytes, want %d", name, st.Size(), len(want))
	}
	b, err := os.ReadFile(name)
	if err != nil || string(b) != want {
		c.T.Fatalf("%s: %.40q, want %.40q: %v", name, b, want, err)
	}
}

// What a call on one mount did is there for every call that begins on the other
// after it returned: nothing is closed or synced in between.
func TestCoherenceOfTwoMounts(t *testing.T) {
	c := start(t)
	c.freshMount(func(other string) {
		defer c.closeFiles()
		in := func(dir, name string) string { return filepath.Join(dir, name) }
		both := [2]string{c.mnt, other}
		step(t, "data, size and mtime", func() {
			a, b := c.file(c.mnt, "f", os.O_RDWR), c.file(other, "f", os.O_RDWR)
			for k := range 20 {
				w, dir := a, other
				if k%2 == 1 {
					w, dir = b, c.mnt
				}
				c.Check(w.Truncate(0))
				want := strings.Repeat(fmt.Sprint("contents ", k, ". "), 1+k*100)
				_, err := w.WriteAt([]byte(want), 0)
				c.Check(err)
				c.holds(in(dir, "f"), want)
				own, err := w.Stat()
				c.Check(err)
				seen, err := os.Stat(in(dir, "f"))
				c.Check(err)
				if !own.ModTime().Equal(seen.ModTime()) {
					t.Fatalf("mtime %v, elsewhere %v", own.ModTime(), seen.ModTime())
				}
			}
		})
		step(t, "names and attributes", func() {
			for k := range 20 {
				here, there := both[k%2], both[1-k%2]
				n := fmt.Sprint("n", k)
				c.refused("before it is made", unix.Access(in(there, n), unix.F_OK), unix.ENOENT)
				c.Check(os.WriteFile(in(here, n), nil, 0o644))
				c.holds(in(there, n), "")
				c.Check(os.Chmod(in(here, n), 0o600))
				if st, err := os.Stat(in(there, n)); err != nil || st.Mode() != 0o600 {
					t.Fatalf("%v: %v", st.Mode(), err)
				}
				c.Check(unix.Setxattr(in(here, n), "user.k", []byte(n), 0))
				if got := make([]byte, 9); true {
					l, err := unix.Getxattr(in(there, n), "user.k", got)
					if err != nil || string(got[:l]) != n {
						t.Fatalf("%q: %v", got[:max(l, 0)], err)
					}
				}
				c.Check(os.Rename(in(here, n), in(here, n+"r")))
				c.refused("after its rename", unix.Access(in(there, n), unix.F_OK), unix.ENOENT)
				c.Check(os.Link(in(here, n+"r"), in(here, n+"l")))
				c.Check(os.Remove(in(here, n+"r")))
				c.refused("after its removal", unix.Access(in(there, n+"r"), unix.F_OK), unix.ENOENT)
				var st unix.Stat_t
				c.Check(unix.Stat(in(there, n+"l"), &st))
				if st.Nlink != 1 {
					t.Fatalf("%d links", st.Nlink)
				}
				list, err := os.ReadDir(there)
				c.Check(err)
				c.Check(os.Remove(in(there, n+"l")))
				after, err := os.ReadDir(here)
				c.Check(err)
				if len(after) != len(list)-1 {
					t.Fatalf("%d entries, then %d", len(list), len(after))
				}
			}
		})
		step(t, "a file that is removed elsewhere while it is open", func() {
			a, b := c.file(c.mnt, "gone", os.O_RDWR), c.file(other, "gone", os.O_RDWR)
			_, err := a.WriteString("still here")
			c.Check(err)
			c.Check(os.Remove(in(other, "gone")))
			for _, f := range []*os.File{a, b} {
				got := make([]byte, 10)
				if _, err := f.ReadAt(got, 0); err != nil || string(got) != "still here" {
					t.Fatalf("%q: %v", got, err)
				}
			}
			_, err = b.WriteAt([]byte("STILL"), 0)
			c.Check(err)
			got := make([]byte, 10)
			if _, err := a.ReadAt(got, 0); err != nil || string(got) != "STILL here" {
				t.Fatalf("%q: %v", got, err)
			}
			c.Check(a.Close())
			c.Check(b.Close())
		})
		step(t, "shared mappings", func() {
			a, b := c.mapping(c.mnt, "m"), c.mapping(other, "m")
			for k := range uint32(20) {
				le.LittleEndian.PutUint32(a, k) // of page 0
				c.Check(unix.Msync(a, unix.MS_SYNC))
				le.LittleEndian.PutUint32(b[4096:], k)
				c.Check(unix.Msync(b, unix.MS_SYNC))
				if x, y := le.LittleEndian.Uint32(b), le.LittleEndian.Uint32(a[4096:]); x != k || y != k {
					t.Fatalf("%d and %d, want %d", x, y, k)
				}
			}
		})
		step(t, "stores into one page", func() { c.storesIntoOnePage(both) })
		step(t, "appends through both", func() { c.appends("log", both[:], nil) })
		step(t, "appends through one are followed on the other", func() { c.appends("followed", both[:1], both[1:]) })
		step(t, "echo >> on both, and tail -f", func() { c.shells(both) })
		step(t, "a race", func() { c.race(both) })
	})
}

// mapping maps two pages of a file.
func (c *cluster) mapping(dir, name string) []byte {
	c.T.Helper()
	f := c.file(dir, name, os.O_RDWR)
	c.Check(f.Truncate(8192))
	m, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	c.Check(err)
	c.closers = append(c.closers, func() { unix.Munmap(m) })
	return m
}

// storesIntoOnePage has two mounts count in one page at the same time, each in bytes of its own
// and under a lock of those, as SQLite does with the index of a write-ahead log.
func (c *cluster) storesIntoOnePage(dirs [2]string) {
	const rounds = 100
	var pages [2][]byte
	var files [2]*os.File
	for k, dir := range dirs {
		pages[k] = c.mapping(dir, "counters")
		files[k] = c.file(dir, "counters", os.O_RDWR)
	}
	var g errgroup.Group
	for k, page := range pages {
		g.Go(func() error {
			at := page[8*k : 8*k+8]
			for n := range uint64(rounds) {
				if err := fcntl(files[k], unix.F_OFD_SETLKW, span(unix.F_WRLCK, int64(8*k), 8)); err != nil {
					return err
				}
				if got := le.LittleEndian.Uint64(at); got != n {
					return fmt.Errorf("mount %d has counted to %d, and finds %d", k, n, got)
				}
				le.LittleEndian.PutUint64(at, n+1)
				if err := fcntl(files[k], unix.F_OFD_SETLK, span(unix.F_UNLCK, int64(8*k), 8)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	c.Check(g.Wait())
	for k := range pages {
		for other, page := range pages {
			if n := le.LittleEndian.Uint64(page[8*k:]); n != rounds {
				c.T.Errorf("mount %d has counted to %d, and mount %d finds %d", k, rounds, other, n)
			}
		}
	}
}

// appends has eight writers append lines to one file through some mounts, while
// readers follow it on others: no line is lost, torn, or out of its writer's
// order.
func (c *cluster) appends(name string, dirs, followers []string) {
	const writers, lines = 8, 200
	var done sync.WaitGroup
	var ended atomic.Bool
	follow := func(dir string, f *os.File) {
		var seen []byte
		for last := false; ; {
			buf := make([]byte, 64<<10)
			n, _ := f.ReadAt(buf, int64(len(seen)))
			if seen = append(seen, buf[:n]...); n == 0 && last {
				break
			}
			last = n == 0 && ended.Load()
		}
		if err := inOrder(string(seen), writers, lines); err != nil {
			c.T.Errorf("wrong data: as followed on %s: %v", dir, err)
		}
	}
	var following sync.WaitGroup
	for _, d := range followers {
		f := c.file(d, name, os.O_RDONLY)
		following.Go(func() { follow(d, f) })
	}
	for w := range writers {
		done.Go(func() {
			f, err := os.OpenFile(filepath.Join(dirs[w%len(dirs)], name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
			if err != nil {
				c.T.Error(err)
				return
			}
			defer f.Close()
			for k := range lines {
				if _, err := fmt.Fprintf(f, "%d %d %s\n", w, k, strings.Repeat(".", k)); err != nil {
					c.T.Error(err)
					return
				}
			}
		})
	}
	done.Wait()
	ended.Store(true)
	following.Wait()
	for _, d := range dirs {
		b, err := os.ReadFile(filepath.Join(d, name))
		if err == nil {
			err = inOrder(string(b), writers, lines)
		}
		if err != nil {
			c.T.Errorf("wrong data: %s: %v", d, err)
		}
	}
}

// shells has a shell on each mount append lines to one file with >>, which opens it anew
// for each, while tail -f follows it on both from when it was empty (docs/reference/posix.md).
func (c *cluster) shells(dirs [2]string) {
	const lines = 100
	ctx, cancel := context.WithTimeout(c.Ctx, harness.HangTimeout)
	defer cancel()
	c.file(dirs[0], "shells", os.O_WRONLY)
	var done, follows sync.WaitGroup
	follows.Add(len(dirs))
	for w, d := range dirs {
		name := filepath.Join(d, "shells")
		done.Go(func() {
			follows.Wait()
			writer := exec.CommandContext(ctx, "bash", "-c",
				`for ((k = 0; k < $3; k++)); do echo "$2 $k $dots" >>"$1" || exit; dots+=.; done`, "writer", name, fmt.Sprint(w), fmt.Sprint(lines))
			if out, err := writer.CombinedOutput(); err != nil {
				c.T.Errorf("%s: %v: %s", d, err, out)
			}
		})
		done.Go(func() {
			tail := exec.CommandContext(ctx, "tail", "-n", "+1", "-s", "0.1", "-f", name)
			out, err := tail.StdoutPipe()
			if err == nil {
				err = tail.Start()
			}
			if err == nil {
				err = harness.Await(ctx, "tail has "+name, func() bool { return hasOpen(tail.Process.Pid, name) })
			}
			follows.Done()
			if err != nil {
				c.T.Error(err)
				return
			}
			var seen strings.Builder
			for r := bufio.NewReader(out); err == nil && strings.Count(seen.String(), "\n") < len(dirs)*lines; {
				var line string
				line, err = r.ReadString('\n')
				seen.WriteString(line)
			}
			if err := inOrder(seen.String(), len(dirs), lines); err != nil {
				c.T.Errorf("wrong data: tail -f on %s: %v", d, err)
			}
			_ = tail.Process.Kill()
			_ = tail.Wait()
		})
	}
	done.Wait()
	for _, d := range dirs {
		b, err := os.ReadFile(filepath.Join(d, "shells"))
		if err == nil {
			err = inOrder(string(b), len(dirs), lines)
		}
		if err != nil {
			c.T.Errorf("wrong data: %s: %v", d, err)
		}
	}
}

// hasOpen tells whether a process has a file open.
func hasOpen(pid int, name string) bool {
	fds := fmt.Sprintf("/proc/%d/fd", pid)
	list, _ := os.ReadDir(fds)
	return slices.ContainsFunc(list, func(e os.DirEntry) bool {
		to, _ := os.Readlink(filepath.Join(fds, e.Name()))
		return to == name
	})
}

// inOrder checks a log.
func inOrder(log string, writers, lines int) error {
	next := make([]int, writers)
	for line := range strings.Lines(log) {
		var w, k int
		var dots string
		if _, err := fmt.Sscanf(line, "%d %d %s", &w, &k, &dots); err != nil && k > 0 {
			return fmt.Errorf("a torn line %q: %w", line, err)
		}
		if w < 0 || w >= writers || k != next[w] || dots != strings.Repeat(".", k) {
			return fmt.Errorf("%q, want line %d", line, next[w])
		}
		next[w]++
	}
	for w, n := range next {
		if n != lines {
			return fmt.Errorf("%d lines of writer %d, want %d", n, w, lines)
		}
	}
	return nil
}

// race has writers and readers on both mounts at once. A writer tells the
// readers of the same process what it wrote when the call has returned; what a
// reader then begins to read may not be older.
func (c *cluster) race(dirs [2]string) {
	const rounds = 60
	var number, size, made atomic.Int64 // what was written, and has returned
	// While a write through a mount is under way that is to make a file longer, the
	// kernel takes in no size of that file, and shows the one that it knew before
	// (docs/reference/posix.md). So one file has its size from the beginning, and the other is
	// not looked at through a mount that is making it longer; growing is odd then.
	var growing [2]atomic.Int64
	var turn sync.Mutex // of writers
	var stop atomic.Bool
	var readers, writers sync.WaitGroup
	if _, err := c.file(dirs[0], "number", os.O_RDWR).WriteAt(make([]byte, 8), 8192); err != nil {
		c.T.Fatal(err)
	}
	for at, d := range dirs {
		growing := &growing[at]
		f := c.file(d, "number", os.O_RDWR)
		grown := c.file(d, "grown", os.O_RDWR)
		for range 2 {
			readers.Go(func() {
				buf := make([]byte, 8)
				for !stop.Load() && !c.T.Failed() {
					want := number.Load()
					n, err := f.ReadAt(buf, 8192)
					if got := int64(le.LittleEndian.Uint64(buf)); want > 0 && (n < 8 || got < want) {
						c.T.Errorf("read %d bytes, %d, after %d was written: %v", n, got, want, err)
					}
					turn := growing.Load()
					want = size.Load()
					st, err := os.Stat(filepath.Join(d, "grown"))
					if err != nil || turn%2 == 0 && growing.Load() == turn && st.Size() < want {
						c.T.Errorf("stat says %d bytes after %d were written: %v", st.Size(), want, err)
					}
					want = made.Load()
					if _, err := os.Stat(filepath.Join(d, fmt.Sprint("made", want))); want > 0 && err != nil && made.Load() <= want+1 {
						c.T.Errorf("made: %v", err)
					}
				}
			})
		}
		writers.Go(func() {
			buf := make([]byte, 8)
			for k := int64(1); k < rounds; k++ {
				turn.Lock()
				n := number.Load() + 1
				le.LittleEndian.PutUint64(buf, uint64(n))
				_, err := f.WriteAt(buf, 8192)
				number.Store(n)
				if err == nil {
					growing.Add(1)
					_, err = grown.WriteAt([]byte{1}, n*100)
					growing.Add(1)
					size.Store(n*100 + 1)
				}
				if err == nil {
					err = os.WriteFile(filepath.Join(d, fmt.Sprint("made", n)), nil, 0o644)
					made.Store(n)
				}
				if err == nil && n > 2 {
					err = os.Remove(filepath.Join(d, fmt.Sprint("made", n-2)))
				}
				turn.Unlock()
				if err != nil {
					c.T.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	stop.Store(true)
	readers.Wait()
}

// What was synced outlives its mount, whose leases go when it is fenced; and
// leases outlive the leader.
func TestCoherenceOutlivesLeaderAndMount(t *testing.T) {
	c := start(t)
	second := c.MountVolume("main")
	dir := second.Dir
	b := c.file(dir, "f", os.O_RDWR)
	step(t, "a change of leader", func() {
		_, err := b.WriteString("before")
		c.Check(err)
		first := c.Leader()
		c.Dev("kill", first)
		_, err = b.WriteAt([]byte("BE"), 0) // under the lease
		c.Check(err)
		c.holds(filepath.Join(c.mnt, "f"), "BEfore")
		a := c.file(c.mnt, "f", os.O_RDWR)
		_, err = a.WriteAt([]byte("after!"), 0)
		c.Check(err)
		c.holds(filepath.Join(dir, "f"), "after!")
		c.restart(first)
		c.AwaitRedundancy()
	})
	step(t, "a mount is killed", func() {
		_, err := b.WriteAt([]byte("synced"), 0)
		c.Check(err)
		c.Check(b.Sync())
		_, err = b.WriteAt([]byte("what"), 0) // may be lost, whole
		c.Check(err)
		second.Stop(syscall.SIGKILL)
		killed := time.Now()
		got, err := os.ReadFile(filepath.Join(c.mnt, "f"))
		if s := string(got); err != nil || s != "synced" && s != "whated" {
			t.Fatalf("%q: %v", got, err)
		}
		t.Logf("read %v after its holder was killed", time.Since(killed).Round(time.Millisecond))
		c.Check(os.WriteFile(filepath.Join(c.mnt, "f"), []byte("mine"), 0o644))
		c.holds(filepath.Join(c.mnt, "f"), "mine")
	})
	c.closeFiles()
	if err := b.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Error(err)
	}
	c.Check(syscall.Unmount(dir, syscall.MNT_DETACH))
}
