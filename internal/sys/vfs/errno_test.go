package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

func TestWhatErrorsMean(t *testing.T) {
	for _, c := range []struct {
		err  error
		want Meaning
	}{
		{&fs.PathError{Op: "open", Path: "/d/x", Err: syscall.EMFILE}, Busy},
		{fmt.Errorf("write: %w", syscall.ENOMEM), Busy},
		{os.NewSyscallError("accept4", syscall.ENFILE), Busy},
		{syscall.EINTR, Busy},
		{syscall.EAGAIN, Busy},
		{&fs.PathError{Op: "write", Path: "/d/x", Err: syscall.ENOSPC}, Full},
		{syscall.EDQUOT, Full},
		{&fs.PathError{Op: "read", Path: "/d/x", Err: syscall.EIO}, Failed},
		{syscall.EROFS, Failed},
		{syscall.EBADMSG, Failed},
		{syscall.ENOENT, Failed},
		{io.ErrUnexpectedEOF, Failed},
	} {
		if got := Judge(c.err); got != c.want {
			t.Errorf("%v means %d, want %d", c.err, got, c.want)
		}
	}
}
