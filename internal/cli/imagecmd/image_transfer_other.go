//go:build !linux

package imagecmd

import (
	"errors"
	"time"
)

// RenameNoReplace renames a file, and fails with os.ErrExist if the new name exists.
func RenameNoReplace(from, to string) error { return renameIfAbsent(from, to) }

// changeTime fails, so that a resumed import converts its source again.
func changeTime(string) (time.Time, error) { return time.Time{}, errors.ErrUnsupported }
