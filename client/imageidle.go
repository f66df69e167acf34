package client

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// yieldTimeout limits the wait for a gateway to release an idle image.
const yieldTimeout = 10 * time.Second

// ownIdleImage is like ownImage, but also takes the image from an iSCSI gateway if no initiator is logged in.
func (c *Client) ownIdleImage(ctx context.Context, r *imageRecord) (*Lock, error) {
	l, busy := c.ownImage(ctx, r.UUID, r.Path(), false)
	if !errors.Is(busy, ashlar.Busy) {
		return l, busy
	}
	switch err := c.askGatewayToYield(ctx, r.UUID); {
	case errors.Is(err, ashlar.Busy): // it names the initiator
		return nil, err
	case err != nil: // the owner is not a gateway
		return nil, busy
	}
	return c.ownImage(ctx, r.UUID, r.Path(), false)
}

func (c *Client) askGatewayToYield(ctx context.Context, uuid string) error {
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	d, err := c.Document(ctx, state.ImageOwnerDocuments+uuid)
	if err != nil {
		return err
	}
	var owner state.ImageOwner
	if err := state.Decode(d, &owner); err != nil {
		return err
	}
	g, err := c.Admin().Gateway(ctx, owner.Gateway)
	if err != nil {
		return err
	}
	return c.adminConn().Ask(ctx, g.Addr, &wire.YieldImage{UUID: uuid}, &wire.Empty{})
}
