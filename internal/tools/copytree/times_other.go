//go:build !unix

package copytree

import (
	"errors"
	"time"
)

func (localTree) Lchtimes(string, time.Time, time.Time) error { return errors.ErrUnsupported }
