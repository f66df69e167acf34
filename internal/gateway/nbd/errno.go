package nbd

import (
	"errors"

	"github.com/ashlarfs/ashlar"
)

// errno is an error as clients know it (Error values).
type errno uint32

const (
	errPerm        errno = 1
	errIO          errno = 5
	errInvalid     errno = 22
	errNoSpace     errno = 28
	errUnsupported errno = 95
)

// errnoOf is the one table from kinds of error to error values.
func errnoOf(err error) errno {
	if err == nil {
		return 0
	}
	switch ashlar.KindOf(err) {
	case ashlar.NoSpace, ashlar.Quota, ashlar.TooBig:
		return errNoSpace
	case ashlar.Permission, ashlar.NotOwner, ashlar.ReadOnly:
		return errPerm
	case ashlar.Invalid:
		return errInvalid
	case ashlar.Unsupported:
		return errUnsupported
	}
	return errIO
}

// expired reports whether a device is unusable, because the session that owned it has expired. Its clients are
// disconnected without a reply. A client that reconnects repeats its unanswered requests on a newly opened device.
func expired(err error) bool { return ashlar.KindOf(err) == ashlar.NoSession }

// errSlow answers FAST_ZERO where zeroing is no faster than writing.
var errSlow = ashlar.E("zero", ashlar.Unsupported, "", errors.New("fast zeroing was requested, but zeroing this range is no faster than writing it"))
