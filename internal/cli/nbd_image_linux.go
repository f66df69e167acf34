package cli

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
)

// lostOwnerWait exceeds the time after which the masters release the images of a dead client.
const lostOwnerWait = 6 * time.Second

// nbdImage is the image, snapshot or file behind an NBD export. Clients reconnect by the export's
// name and resend their requests, so every connection must reach the same data.
type nbdImage struct {
	c        *client.Client
	name     string // when the server started
	pool     string
	uuid     string
	readOnly bool
}

// imageExport returns an export of the image that has a name now.
func imageExport(ctx context.Context, c *client.Client, name string, readOnly bool) (nbd.Export, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	opened, err := c.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
	if err != nil {
		return nbd.Export{}, imageHint(err)
	}
	info := opened.Info()
	i := &nbdImage{c: c, name: name, pool: info.Pool, uuid: info.UUID, readOnly: readOnly}
	_, snapshot := admin.CutSnapshot(name)
	if s := info.Snapshot(snapshot); s != nil {
		i.uuid, i.readOnly = s.UUID, true
	}
	return nbd.Export{Name: name, ReadOnly: i.readOnly, Open: i.open}, opened.Close(ctx)
}

// open implements nbd.Export.Open.
func (i *nbdImage) open(ctx context.Context) (nbd.Device, func(), error) {
	name, err := i.currentName(ctx)
	if err != nil {
		return nil, nil, err
	}
	o := client.OpenImage{ReadOnly: i.readOnly, UUID: i.uuid}
	image, err := i.c.OpenImage(ctx, name, o)
	if errors.Is(err, ashlar.Busy) { // the owner may be a killed predecessor of this server
		ctx, cancel := context.WithTimeout(ctx, lostOwnerWait)
		defer cancel()
		o.Wait = true
		image, _ = i.c.OpenImage(ctx, name, o) // the first error names the owner
	}
	if image == nil {
		return nil, nil, err
	}
	return image, func() {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		_ = image.Close(ctx) // otherwise it ends with the session
	}, nil
}

// currentName follows the renaming of an image. It cannot find a renamed file.
func (i *nbdImage) currentName(ctx context.Context) (string, error) {
	info, err := i.c.SourceInfo(ctx, admin.FullSource(i.name))
	if moved := errors.Is(err, ashlar.NotExist) || err == nil && info.UUID != i.uuid; !moved {
		return i.name, nil // OpenImage reports any other error
	}
	all, err := i.c.Images(ctx, i.pool)
	if err != nil {
		return "", err
	}
	for _, image := range all {
		if image.UUID == i.uuid {
			return image.Path(), nil
		}
		for _, s := range image.Snapshots {
			if s.UUID == i.uuid {
				return image.Path() + "@" + s.Name, nil
			}
		}
	}
	return "", ashlar.E("open", ashlar.NotExist, i.name, errors.New("it was deleted or replaced after the NBD server had started; to serve a replacement, restart the server"))
}
