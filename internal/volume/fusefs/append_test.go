package fusefs_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

const recordSize = 1000

func record(letter int) []byte { return bytes.Repeat([]byte{byte('a' + letter)}, recordSize) }

func openLog(t *testing.T, dir string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "log"), flags, 0)
	ok(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func appendRecords(f *os.File, letter, n int) error {
	for range n {
		if _, err := f.Write(record(letter)); err != nil {
			return err
		}
	}
	return nil
}

// readMapped reads through a mapping, in a system call: a page fault would stop the runtime of the mount.
func readMapped(f *os.File, p []byte, off int64) (int, error) {
	st, err := f.Stat()
	if err != nil || st.Size() <= off {
		return 0, err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	defer unix.Munmap(m)
	r, w, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer r.Close()
	defer w.Close()
	n, err := w.Write(m[off:min(st.Size(), off+int64(len(p)))])
	if err != nil {
		return 0, err
	}
	return io.ReadFull(r, p[:n])
}

func TestTheReaderOfALogSeesOnlyWhatWasAppended(t *testing.T) {
	const records = 500
	for name, c := range map[string]struct {
		readerFirst bool
		flags       int
		read        func(*os.File, []byte, int64) (int, error)
	}{
		"opened first":           {true, os.O_RDONLY, (*os.File).ReadAt},
		"opened later to update": {false, os.O_RDWR, (*os.File).ReadAt},
		"mapped first":           {true, os.O_RDONLY, readMapped},
		"mapped later":           {false, os.O_RDONLY, readMapped},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mount(t, filetest.New())
			ok(t, os.WriteFile(filepath.Join(dir, "log"), record(0), 0o600))
			var r *os.File
			if c.readerFirst {
				r = openLog(t, dir, c.flags)
			}
			w := openLog(t, dir, os.O_WRONLY|os.O_APPEND)
			if r == nil {
				r = openLog(t, dir, c.flags)
			}
			var appender errgroup.Group
			appender.Go(func() error { return appendRecords(w, 0, records-1) })
			defer func() { ok(t, appender.Wait()) }()
			p := make([]byte, 16<<10)
			for off := 0; off < records*recordSize; {
				n, err := c.read(r, p, int64(off))
				if err != nil && err != io.EOF || bytes.Count(p[:n], []byte{'a'}) != n {
					t.Fatalf("%d bytes at %d contain %d zeros: %v", n, off, bytes.Count(p[:n], []byte{0}), err)
				}
				off += n
			}
		})
	}
}

func TestCachedAppendsThroughTwoMountsAreNotTorn(t *testing.T) {
	const records = 500
	c := filetest.New()
	dirs := []string{mount(t, c), mount(t, c)}
	ok(t, os.WriteFile(filepath.Join(dirs[0], "log"), record(9), 0o600))
	var appenders errgroup.Group
	var logs []*os.File
	for _, dir := range dirs {
		openLog(t, dir, os.O_RDWR) // selects the cached mode
		logs = append(logs, openLog(t, dir, os.O_WRONLY|os.O_APPEND))
	}
	for k, f := range logs {
		appenders.Go(func() error { return appendRecords(f, k, records) })
	}
	ok(t, appenders.Wait())
	for _, dir := range dirs {
		all, err := os.ReadFile(filepath.Join(dir, "log"))
		if err != nil || len(all) != (1+2*records)*recordSize {
			t.Fatalf("the log has %d bytes: %v", len(all), err)
		}
		for off := 0; off < len(all); off += recordSize {
			if !bytes.Equal(all[off:off+recordSize], record(int(all[off]-'a'))) {
				t.Fatalf("the record at %d is torn", off)
			}
		}
	}
}

// The kernel ignores a short read if it was told to drop the file since it asked.
func TestAReadThatATruncationOvertakesReturnsNoZeros(t *testing.T) {
	c := filetest.New()
	a := mount(t, c)
	b, cl := mountClient(t, c, nil)
	ok(t, os.WriteFile(filepath.Join(a, "log"), record(0), 0o600))
	w, r := openLog(t, a, os.O_WRONLY), openLog(t, b, os.O_RDONLY)
	ok(t, unix.Fadvise(int(r.Fd()), 0, 0, unix.FADV_RANDOM))
	_, err := w.WriteAt(record(0), 0) // takes the lease away
	ok(t, err)
	var once sync.Once
	var overtaken atomic.Bool
	cl.SetFault(func(op string) error {
		if op == "AcquireLease" {
			once.Do(func() {
				_, err := r.Stat()
				overtaken.Store(err == nil && w.Truncate(10) == nil)
			})
		}
		return nil
	})
	p := make([]byte, recordSize/2)
	n, err := unix.Pread(int(r.Fd()), p, 0)
	if err != nil || n != 10 || !overtaken.Load() {
		t.Errorf("read %d bytes, of which %d are zeros: %v; truncated: %v", n, bytes.Count(p[:max(n, 0)], []byte{0}), err, overtaken.Load())
	}
}
