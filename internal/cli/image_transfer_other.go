//go:build !linux

package cli

import (
	"errors"
	"time"
)

func renameNoReplace(from, to string) error { return renameIfAbsent(from, to) }

// changeTime fails, so that a resumed import converts its source again.
func changeTime(string) (time.Time, error) { return time.Time{}, errors.ErrUnsupported }
