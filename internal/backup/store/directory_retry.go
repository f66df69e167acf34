package store

import (
	"context"
	"errors"
	"os"
	"slices"
	"syscall"
)

// outageError is a failure of a directory's whole file system. It hides an EIO, which would mean a damaged object.
type outageError struct{ cause error }

func (e outageError) Error() string { return "the store is unavailable: " + e.cause.Error() }

// connectionErrors are the errors of NFS, CIFS and FUSE mounts that have lost their server.
var connectionErrors = []syscall.Errno{
	syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN, syscall.EAGAIN, syscall.EHOSTDOWN, syscall.EHOSTUNREACH,
	syscall.ENETDOWN, syscall.ENETUNREACH, syscall.ECONNABORTED, syscall.ECONNREFUSED, syscall.ECONNRESET,
}

func isDisconnected(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains(connectionErrors, errno)
}

// read is like use for an f that changes nothing. It may call f more than once.
func (d *directory) read(ctx context.Context, f func(*os.Root) error) error {
	return d.retry(ctx, d, d.isTemporary, func() error {
		return interruptibly(ctx, func() error { return d.attemptRead(f) })
	})
}

// isTemporary is false until the store was found, because the path is then more likely wrong.
func (d *directory) isTemporary(err error) bool {
	return d.notices.notify != nil && d.responded.Load() &&
		(errors.Is(err, ErrNoStore) || errors.As(err, new(outageError)) || isDisconnected(err))
}

// attemptRead tells a bad sector from an outage, because a soft NFS mount reports EIO for both.
// It tries twice, in case an outage has ended just before the probe.
func (d *directory) attemptRead(f func(*os.Root) error) (err error) {
	for range 2 {
		if err = d.withRoot(f); err == nil || !d.responded.Load() {
			return err
		}
		if err := d.withRoot(d.probe); errors.Is(err, ErrNoStore) {
			return err
		} else if err != nil {
			return outageError{err}
		}
	}
	return err
}

// probe calls statfs, which a network file system does not answer from its cache.
func (d *directory) probe(*os.Root) error {
	if _, err := d.usage(d.path); errors.Is(err, syscall.EIO) || isDisconnected(err) {
		return err
	}
	return nil
}
