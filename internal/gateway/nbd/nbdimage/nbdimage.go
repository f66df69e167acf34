// Package nbdimage serves the images of a cluster as NBD exports.
package nbdimage

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
)

// deadOwnerWait exceeds the time after which the masters release the images of a dead client.
const deadOwnerWait = 6 * time.Second

// closeTimeout bounds the wait for the release of an image.
const closeTimeout = 15 * time.Second

// Options are the options of [Export].
type Options struct {
	ReadOnly bool
	// Remote means that clients can connect from other machines.
	Remote bool
	Logger *slog.Logger
}

// source is an export whose clients share one device.
type source struct {
	Options
	Identity

	// The server calls open for one client at a time.
	last   *client.Image // through which the server last owned the image
	fenced error         // set permanently once another client has taken over
}

// Export returns an export of the image that has a name now.
func Export(ctx context.Context, c *client.Client, name string, o Options) (nbd.Export, error) {
	opened, err := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
	if err != nil {
		return nbd.Export{}, err
	}
	id, snapshot := Identify(c, name, opened)
	o.ReadOnly = o.ReadOnly || snapshot
	i := &source{Options: o, Identity: id}
	return nbd.Export{Name: name, ReadOnly: i.ReadOnly, Open: i.open}, opened.Close(ctx)
}

func (i *source) open(ctx context.Context, resume bool) (nbd.Device, func(), error) {
	if i.fenced != nil {
		return nil, nil, i.fenced
	}
	name, err := i.CurrentName(ctx)
	if err != nil {
		return nil, nil, err
	}
	o := client.OpenImage{ReadOnly: i.ReadOnly, UUID: i.UUID, Remote: i.Remote}
	if resume && !i.ReadOnly {
		o.Resume = i.last
	}
	image, err := i.openOrWait(ctx, name, o)
	if errors.Is(err, ashlar.Fenced) {
		i.fenced = ashlar.E("open", ashlar.Fenced, i.Name, errors.New("another client has changed the image while a client of this server was disconnected; "+
			"stop this server's old clients, and then restart `ashlar nbd serve`"))
		i.Logger.Error("cannot serve an image any more, because an old client could overwrite newer data", "err", i.fenced)
		return nil, nil, i.fenced
	} else if err != nil {
		return nil, nil, err
	}
	i.last = image
	return image, func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		_ = image.Close(ctx) // otherwise it ends with the session
	}, nil
}

// openOrWait opens the image. It waits briefly for the owner, which may be a killed predecessor of this server.
func (i *source) openOrWait(ctx context.Context, name string, o client.OpenImage) (*client.Image, error) {
	image, first := i.Client.OpenImage(ctx, name, o)
	if !errors.Is(first, ashlar.Busy) {
		return image, first
	}
	ctx, cancel := context.WithTimeout(ctx, deadOwnerWait)
	defer cancel()
	o.Wait = true
	image, err := i.Client.OpenImage(ctx, name, o)
	if err != nil && ctx.Err() != nil {
		return nil, first // it names the owner
	}
	return image, err
}
