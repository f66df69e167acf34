//go:build !linux

package copytree

import "errors"

// A volume stores the extended attributes and ACLs of Linux, which have no equivalent here.

func (localTree) ListXattr(string) ([]string, error)          { return nil, nil }
func (localTree) GetXattr(_, _ string) ([]byte, error)        { return nil, errors.ErrUnsupported }
func (localTree) SetXattr(_, _ string, _ []byte, _ int) error { return errors.ErrUnsupported }
func (localTree) RemoveXattr(_, _ string) error               { return errors.ErrUnsupported }
