package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// newDirectory returns a store that does not exist yet, and that follows the time of synctest.
func newDirectory(t *testing.T, options ...Option) *directory {
	s, err := Open(Config{Location: filepath.Join(t.TempDir(), "store")}, "", options...)
	if err != nil {
		t.Fatal(err)
	}
	d := s.(*directory)
	d.clock = bubbleClock{clock.Real}
	return d
}

func TestAReaderWaitsForADirectoryThatIsMountedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages []string
		d, ctx, start := newDirectory(t, OnRetry(func(text string) { messages = append(messages, text) })), t.Context(), time.Now()
		if _, err := d.List(ctx, ""); !errors.Is(err, ErrNoStore) || time.Since(start) != 0 {
			t.Errorf("a wrong path took %v: %v", time.Since(start), err)
		}
		if err := errors.Join(Prepare(ctx, d), d.Create(ctx, "a", []byte("data"))); err != nil {
			t.Fatal(err)
		}
		unmount := func() {
			if err := os.Rename(d.path, d.path+".away"); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(14*time.Minute, func() { os.Rename(d.path+".away", d.path) })
		}
		unmount()
		if got, err := d.Read(ctx, "a", 0, ToEnd); string(got) != "data" {
			t.Fatalf("read %q: %v", got, err)
		}
		unmount()
		if got, err := d.List(ctx, ""); len(got) != 1 {
			t.Fatalf("listed %v: %v", got, err)
		}
		if len(messages) == 0 || !strings.Contains(messages[0], "up to 15 more minutes") {
			t.Errorf("got the messages %q", messages)
		}
	})
}

func TestAnOutageOfADirectoryIsRetriedAndIsNotDamage(t *testing.T) {
	for name, c := range map[string]struct {
		read, statfs error
		once, isJob  bool
		took         time.Duration
		isDamage     bool
	}{
		"a soft NFS mount":         {read: syscall.EIO, statfs: syscall.EIO, took: 15 * time.Minute},
		"a job's soft NFS mount":   {read: syscall.EIO, statfs: syscall.EIO, isJob: true},
		"a stale handle":           {read: syscall.ESTALE, took: 15 * time.Minute},
		"an outage that has ended": {read: syscall.EIO, once: true},
		"a bad sector":             {read: syscall.EIO, isDamage: true},
		"a missing object":         {read: syscall.ENOENT, statfs: syscall.ENOSYS, isDamage: true},
		"a forbidden object":       {read: syscall.EACCES},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, start, calls := newDirectory(t, OnRetry(func(string) {})), time.Now(), 0
			if c.isJob {
				d = newDirectory(t)
			}
			if err := Prepare(t.Context(), d); err != nil {
				t.Fatal(err)
			}
			d.usage = func(string) (vfs.Usage, error) { return vfs.Usage{}, c.statfs }
			err := d.read(t.Context(), func(*os.Root) error {
				if calls++; c.once && calls > 1 {
					return nil
				}
				return c.read
			})
			isDamage := errors.Is(err, syscall.EIO) || errors.Is(err, fs.ErrNotExist)
			if (err == nil) != c.once || isDamage != c.isDamage || time.Since(start) != c.took {
				t.Errorf("%s took %v: %v", name, time.Since(start), err)
			}
		})
	}
}
