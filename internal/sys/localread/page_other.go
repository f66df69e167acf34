//go:build !linux || portable

package localread

import (
	"errors"
	"os"
)

// Direct reads need /proc and robust futexes. On other systems than Linux, NewServer and OpenReader fail, and every
// read goes through the chunkserver.

func createPage() (*os.File, error)        { return nil, errors.ErrUnsupported }
func mapPage(*os.File, bool) (page, error) { return nil, errors.ErrUnsupported }
func (page) unmap() error                  { return errors.ErrUnsupported }

type livenessThread struct{}

func startLivenessThread(page) (*livenessThread, error) { return nil, errors.ErrUnsupported }
func (*livenessThread) end()                            {}
