package client

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
)

const (
	// templateSnapshotAge is how long one snapshot serves the clones of a template. Each clone adds a
	// layer to that snapshot, and each new snapshot adds a layer to the template.
	templateSnapshotAge = 4 * time.Hour
	// templateAttempts bounds the retries after concurrent calls have replaced the snapshot.
	templateAttempts = 5
)

// CloneTemplate is [Client.CloneImage] for an image that is cloned again and again. CloneImage
// fails after about 1,000 clones of one source, including those in the trash.
//
// CloneTemplate clones a snapshot of the template, whose name begins with "clones.". It creates that
// snapshot, and replaces it when it is old or exhausted, or the template has changed.
func (c *Client) CloneTemplate(ctx context.Context, template, to string) (clone *ImageInfo, err error) {
	n, err := parseWhole(template)
	if err != nil {
		return nil, err
	}
	for range templateAttempts {
		var snapshot string
		if snapshot, err = c.templateSnapshot(ctx, n); err != nil {
			if errors.Is(err, ashlar.NotExist) {
				continue
			}
			return nil, err
		}
		switch clone, err = c.CloneImage(ctx, snapshot, to); {
		case errors.Is(err, ashlar.TooManyLinks):
			if err := c.DeleteImageSnapshot(ctx, snapshot); err != nil && !errors.Is(err, ashlar.NotExist) {
				return nil, err
			}
		case !errors.Is(err, ashlar.NotExist):
			return clone, err
		}
	}
	return nil, err
}

// templateSnapshot returns the name of a recent snapshot that has the template's current contents.
func (c *Client) templateSnapshot(ctx context.Context, n imageName) (string, error) {
	r, err := c.imageRecord(ctx, n)
	if err != nil {
		return "", err
	}
	n.snapshot = "clones." + r.UUID // no snapshot of a user has this name by accident
	name := n.String()
	if s := r.Snapshot(n.snapshot); s != nil {
		if c.now().Sub(s.Created) < templateSnapshotAge {
			if changed, err := c.changedSince(ctx, n); !changed || err != nil {
				return name, err
			}
		}
		if err := c.DeleteImageSnapshot(ctx, name); err != nil {
			return "", err
		}
	}
	if err := c.SnapshotImage(ctx, name); !errors.Is(err, ashlar.Exist) {
		return name, err
	}
	return "", ashlar.E("clone image", ashlar.NotExist, name, errors.New("another client is replacing this snapshot; repeat the command"))
}
