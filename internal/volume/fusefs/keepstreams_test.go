package fusefs_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

func TestKeepstreamsGivesOnlyADeletedFileItsStreamsBack(t *testing.T) {
	const stream = "user.DosStream.note:$DATA"
	dir, _ := mountClient(t, filetest.New(), func(o *fusefs.Options) { o.KeepStreams = true })
	for _, c := range []struct {
		name, attribute string
		then            func(path string) error // runs after the attribute is removed
		want            string                  // value of the attribute, or empty
	}{
		{"deleted", stream, unix.Unlink, "old"},
		{"not a stream", "user.note", unix.Unlink, ""},
		{"written again", stream, func(p string) error {
			return errors.Join(unix.Setxattr(p, stream, []byte("new"), 0), unix.Unlink(p))
		}, "new"},
		{"another link remains", stream, func(p string) error {
			return errors.Join(unix.Link(p, p+".link"), unix.Unlink(p))
		}, ""},
		{"another file is deleted", stream, func(p string) error {
			return errors.Join(os.WriteFile(p+".other", nil, 0o600), unix.Unlink(p+".other"))
		}, ""},
		{"deleted by another thread", stream, func(p string) error {
			done := make(chan error)
			go func() { done <- unix.Unlink(p) }()
			return <-done
		}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			f, err := os.Create(filepath.Join(dir, c.name))
			ok(t, err)
			defer f.Close()
			ok(t, unix.Setxattr(f.Name(), c.attribute, []byte("old"), 0))
			ok(t, unix.Removexattr(f.Name(), c.attribute))
			ok(t, c.then(f.Name()))
			value := make([]byte, 16)
			n, err := unix.Fgetxattr(int(f.Fd()), c.attribute, value)
			if errors.Is(err, unix.ENODATA) {
				n, err = 0, nil
			}
			if ok(t, err); string(value[:n]) != c.want {
				t.Errorf("the attribute is %q, want %q", value[:n], c.want)
			}
		})
	}

	t.Run("the deletion fails", func(t *testing.T) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		full := filepath.Join(dir, "full")
		ok(t, os.MkdirAll(filepath.Join(full, "child"), 0o700))
		ok(t, unix.Setxattr(full, stream, []byte("old"), 0))
		ok(t, unix.Removexattr(full, stream))
		if err := unix.Rmdir(full); !errors.Is(err, unix.ENOTEMPTY) {
			t.Fatalf("rmdir: %v, want ENOTEMPTY", err)
		}
		if _, err := unix.Getxattr(full, stream, nil); !errors.Is(err, unix.ENODATA) {
			t.Errorf("getxattr: %v, want ENODATA", err)
		}
	})
}
