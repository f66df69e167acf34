package nbd

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// share is an export and its device, which all its clients have in common.
type share struct {
	Export
	// lock guards the fields below, and is held while the device is opened or closed. It is a channel so that a wait
	// can be canceled.
	lock chan struct{}
	now  *opened // nil: nobody has it open
	// interrupted is set from an unexpected end of a connection until a writer has disconnected cleanly.
	interrupted atomic.Bool
	loss        lossReport
}

// opened is a device and how many clients use it.
type opened struct {
	dev     Device
	giveUp  func()
	users   int
	loss    *lossReport
	goodbye atomic.Bool // the latest connection has ended cleanly
}

func newShare(e Export) *share { return &share{Export: e, lock: make(chan struct{}, 1)} }

// open returns the device for one more client.
func (s *share) open(ctx context.Context, c net.Conn) (*opened, error) {
	if s.Join != nil {
		return s.join(ctx, c)
	}
	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return nil, ashlar.E("open", ashlar.Timeout, s.Name, ctx.Err())
	}
	if s.now == nil {
		dev, giveUp, err := s.Open(ctx, s.interrupted.Load())
		if err != nil {
			return nil, err
		}
		s.now = &opened{dev: &bytewise{Device: dev}, giveUp: giveUp, loss: &s.loss}
	}
	s.now.users++
	return s.now, nil
}

// close takes a client off a device, which is given up after the last.
func (s *share) close(o *opened) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	if o.users--; o.users > 0 {
		return
	}
	o.giveUp()
	if s.now == o {
		s.now = nil
	}
}

// drop makes the next client open the device again. Current clients keep it until they notice that its session has
// expired.
func (s *share) drop(o *opened) {
	s.interrupted.Store(true)
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	if s.now == o {
		s.now = nil
	}
}
