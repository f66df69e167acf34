//go:build !linux

package stream

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
)

var errNotLinux = ashlar.E("restore", ashlar.Unsupported, "", errors.New("a restore to local files needs Linux; restore into a cluster instead"))

// RestoreDirectory is supported only on Linux.
func RestoreDirectory(context.Context, Source, string, RestoreOptions) (Restored, error) {
	return Restored{}, errNotLinux
}

// RestoreRawFile is supported only on Linux.
func RestoreRawFile(context.Context, Source, string) (Restored, error) {
	return Restored{}, errNotLinux
}
