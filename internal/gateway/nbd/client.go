package nbd

import (
	"context"
	"net"
)

// Client is the state that the connections of one client share. See Export.Join.
type Client struct {
	dev  bytewise
	loss lossReport
}

// NewClient returns a client that has a device of its own.
func NewClient(d Device) *Client { return &Client{dev: bytewise{Device: d}} }

// join is open for an export with Join.
func (s *share) join(ctx context.Context, c net.Conn) (*opened, error) {
	client, leave, err := s.Join(ctx, c)
	if err != nil {
		return nil, err
	}
	o := &opened{dev: &client.dev, loss: &client.loss, users: 1}
	o.giveUp = func() { leave(o.goodbye.Load()) }
	return o, nil
}
