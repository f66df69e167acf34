package copytree

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

func (localTree) ListXattr(name string) ([]string, error) {
	list, err := readXattr(func(p []byte) (int, error) { return unix.Listxattr(name, p) })
	if errors.Is(err, unix.EOPNOTSUPP) { // the file system has no attributes
		return nil, nil
	}
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 }), os.NewSyscallError("listxattr", err)
}

func (localTree) GetXattr(name, attr string) ([]byte, error) {
	value, err := readXattr(func(p []byte) (int, error) { return unix.Getxattr(name, attr, p) })
	return value, os.NewSyscallError("getxattr", err)
}

func (localTree) SetXattr(name, attr string, value []byte, flags int) error {
	return os.NewSyscallError("setxattr", unix.Setxattr(name, attr, value, flags))
}

func (localTree) RemoveXattr(name, attr string) error {
	return os.NewSyscallError("removexattr", unix.Removexattr(name, attr))
}

// readXattr returns the value or list that read produces. Most files have none, and need no buffer.
func readXattr(read func([]byte) (int, error)) ([]byte, error) {
	if n, err := read(nil); n == 0 || err != nil {
		return nil, err
	}
	buf := make([]byte, ashlar.XattrValueMax) // also the kernel's limit for values and lists
	n, err := read(buf)
	if err != nil {
		return nil, err
	}
	return buf[:n], nil
}
