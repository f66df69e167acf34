//go:build !linux || portable

package localread

import (
	"errors"
	"os"
)

// Direct reads need /proc and robust futexes. On other systems than Linux, NewHost and Visit
// fail, and every read goes through the chunkserver.

func createPage() (*os.File, error)        { return nil, errors.ErrUnsupported }
func mapPage(*os.File, bool) (page, error) { return nil, errors.ErrUnsupported }
func (page) unmap() error                  { return errors.ErrUnsupported }

type life struct{}

func live(page) (*life, error) { return nil, errors.ErrUnsupported }
func (*life) end()             {}
