package client

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// forgetOwners deletes what is said of images and snapshots of a pool that are not among
// those there are. Whoever calls it has the turn to change the pool's images.
func (c *Client) forgetOwners(ctx context.Context, pool string, there map[string]bool) error {
	list, _, err := c.Documents(ctx, state.ImageOwnerDocuments)
	if err != nil {
		return err
	}
	var gone []ashlar.Document
	for _, d := range list {
		var o state.ImageOwner
		_ = json.Unmarshal(d.Value, &o) // of what does not read there is no source
		n, err := parseImage(o.Source)
		if err == nil && n.pool == pool && !there[strings.TrimPrefix(d.Name, state.ImageOwnerDocuments)] {
			gone = append(gone, ashlar.Document{Name: d.Name, Version: d.Version})
		}
	}
	for some := range slices.Chunk(gone, wire.DocumentsMax) {
		if err := c.PutDocuments(ctx, some...); err != nil && !errors.Is(err, ashlar.Conflict) { // the next time, then
			return err
		}
	}
	return nil
}

// forgetOwnersOf deletes the owner records of deleted images and snapshots.
func (c *Client) forgetOwnersOf(ctx context.Context, uuids ...string) error {
	for _, uuid := range uuids {
		err := state.Remove(ctx, c, "delete", state.ImageOwnerDocuments, uuid)
		if err != nil && !errors.Is(err, ashlar.NotExist) && !errors.Is(err, ashlar.Conflict) { // a sweep tries again
			return err
		}
	}
	return nil
}

// outlastReaders waits until no gateway reads an image any more, which this client owns:
// the data is about to be other data.
func (c *Client) outlastReaders(ctx context.Context, uuid string) error {
	if owner, err := c.Document(ctx, state.ImageOwnerDocuments+uuid); err != nil || owner.Version == 0 {
		return err
	}
	clock.Sleep(ctx, clock.Real, state.ReadDelegationMax+state.ReadDelegationMax/10)
	return ctx.Err()
}

// SetImageOwner sets the preferred gateway of an image or file that backs a logical unit. An empty
// gateway lets the gateways choose. It does not wait for the move.
func (c *Client) SetImageOwner(ctx context.Context, source, gateway string) error {
	if gateway != "" {
		if _, err := c.Admin().Gateway(ctx, gateway); err != nil {
			return err
		}
	}
	info, err := c.SourceInfo(ctx, source)
	if err != nil {
		return err
	}
	return state.ChangeImageOwner(ctx, c, info.UUID, func(o *state.ImageOwner) {
		o.Source, o.Wanted, o.Followed = source, gateway, false
	})
}
