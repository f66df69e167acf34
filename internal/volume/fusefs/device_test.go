package fusefs

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// Other mounts of the process can start or end meanwhile. A mount without its device is served by the library alone.
func TestAMountFindsItsDeviceAmongThoseOfOtherMounts(t *testing.T) {
	for _, change := range []string{"closed", "copied"} {
		t.Run(change, func(t *testing.T) {
			var other, own device
			first, second := -1, -1
			if err := other.open(func() (err error) { first, err = unix.Open("/dev/fuse", unix.O_RDWR, 0); return err }); err != nil {
				t.Skip("the test needs /dev/fuse:", err)
			}
			defer other.close()
			defer unix.Close(first)
			err := own.open(func() (err error) {
				if second, err = unix.Open("/dev/fuse", unix.O_RDWR, 0); err != nil {
					return err
				}
				if change == "closed" { // the new device gets the number of the closed one
					return errors.Join(unix.Dup3(second, first, 0), unix.Close(second))
				}
				t.Cleanup(func() { _ = unix.Close(second) })
				copied, err := unix.FcntlInt(uintptr(first), unix.F_DUPFD_CLOEXEC, 3)
				t.Cleanup(func() { _ = unix.Close(copied) })
				return err
			})
			defer own.close()
			if err != nil || own.fd == 0 {
				t.Errorf("the mount has not found its device: %v", err)
			}
		})
	}
}
