package socket

import (
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Short reports whether a dial or an accept failed because this process or machine is short of
// descriptors or memory. Such an error says nothing about the peer.
func Short(err error) bool { return vfs.Judge(err) == vfs.Busy }

// Refused reports whether a dial failed because no process listens at the address.
func Refused(err error) bool { return errors.Is(err, errRefused) }

// Reset reports whether a read or a write failed because the peer closed the connection.
func Reset(err error) bool { return isAny(err, resetErrors) }

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
