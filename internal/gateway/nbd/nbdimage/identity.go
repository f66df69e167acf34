package nbdimage

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Identity is the image, snapshot or file behind an NBD export. Clients reconnect by the export's
// name and resend their requests, so every connection must reach the same data.
type Identity struct {
	Client *client.Client
	Name   string // when the export was created
	Pool   string
	UUID   string
}

// Identify returns the identity of an image that was opened under a name.
func Identify(c *client.Client, name string, image *client.Image) (id Identity, snapshot bool) {
	info := image.Info()
	id = Identity{Client: c, Name: name, Pool: info.Pool, UUID: info.UUID}
	_, after := admin.CutSnapshot(name)
	s := info.Snapshot(after)
	if s != nil {
		id.UUID = s.UUID
	}
	return id, s != nil
}

// open opens the image. It tries again if the session expires or the image is renamed meanwhile.
func (i Identity) open(ctx context.Context, o client.OpenImage) (image *client.Image, err error) {
	o.UUID = i.UUID
	for tried := ""; ; {
		switch name, lookupErr := i.CurrentName(ctx); {
		case lookupErr != nil:
			if err = lookupErr; !sessionExpired(err) {
				return nil, err
			}
		case name == tried && !sessionExpired(err):
			return nil, err
		default:
			tried = name
			if image, err = i.Client.OpenImage(ctx, name, o); err == nil {
				return image, nil
			}
		}
		if !clock.Sleep(ctx, clock.Real, reopenPause) {
			return nil, err
		}
	}
}

func sessionExpired(err error) bool {
	return errors.Is(err, ashlar.NoSession) || errors.Is(err, ashlar.OutcomeUnknown)
}

// CurrentName follows the renaming of an image. It cannot find a renamed file.
func (i Identity) CurrentName(ctx context.Context) (string, error) {
	info, err := i.Client.SourceInfo(ctx, admin.FullSource(i.Name))
	if moved := errors.Is(err, ashlar.NotExist) || err == nil && info.UUID != i.UUID; !moved {
		return i.Name, nil // OpenImage reports any other error
	}
	all, err := i.Client.Images(ctx, i.Pool)
	if err != nil {
		return "", err
	}
	for _, image := range all {
		if image.UUID == i.UUID {
			return image.Path(), nil
		}
		for _, s := range image.Snapshots {
			if s.UUID == i.UUID {
				return image.Path() + "@" + s.Name, nil
			}
		}
	}
	return "", ashlar.E("open", ashlar.NotExist, i.Name, errors.New("it was deleted or replaced after the NBD server had started; to serve a replacement, restart the server"))
}
