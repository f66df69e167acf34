package fusefs_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// What a program is told of a file's size it can map: also if another mount has made the
// file longer, and the kernel was told to drop what it knew while it asked.
func TestAFileIsAsLongAsItWasSaidToBe(t *testing.T) {
	const page = 4096
	c := filetest.New()
	a := mount(t, c)
	b, cl := mountClient(t, c, nil)
	ok(t, os.WriteFile(filepath.Join(a, "f"), make([]byte, page), 0o644))
	open := func(dir string) *os.File {
		f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_RDWR, 0)
		ok(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	fa, fb := open(a), open(b)
	grow := func(pages int64) {
		_, err := fa.WriteAt([]byte{1}, pages*page-1)
		ok(t, err)
	}
	ok(t, lstat(b, "f"))
	grow(2)
	var once sync.Once
	cl.SetFault(func(op string) error {
		if op == "GetAttr" {
			once.Do(func() {
				ok(t, lstat(b, "f")) // it has a share of the lease again
				grow(8)              // and gives it back
			})
		}
		return nil
	})
	st, err := fb.Stat()
	ok(t, err)
	once.Do(func() { t.Error("the leader was not asked") })
	if st.Size() != 8*page {
		t.Errorf("%d bytes, want %d", st.Size(), 8*page)
	}
	m, err := unix.Mmap(int(fb.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	ok(t, err)
	defer unix.Munmap(m)
	r, w, err := os.Pipe()
	ok(t, err)
	defer r.Close()
	defer w.Close()
	if _, err := w.Write(m[len(m)-1:]); err != nil { // EFAULT: a load would be a SIGBUS
		t.Errorf("its last byte: %v", err)
	}
}
