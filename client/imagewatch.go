package client

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// recordsPerRequest estimates how many records of a listing cost as much as one more request.
const recordsPerRequest = 8

// watchImages keeps the names, sizes and snapshots of open images up to date, until the client is closed.
//
// One watch serves all images. A watch for each image would use up the requests that the leader
// always accepts from a connection, and the session needs those for its renewals.
func (c *Client) watchImages() {
	ctx := context.Background()
	changes := new(wire.DocumentNames)
	var err error
	for total := 0; err == nil; { // the requests retry every temporary failure
		if changes, err = c.adminConn().WatchDocumentNames(ctx, imageDocuments, changes.Revision); err != nil {
			break
		}
		open := map[string][]*Image{}
		for _, i := range c.openImages() {
			if i.Object() != 0 && i.affectedBy(changes) { // a file has no record
				uuid := i.Info().UUID
				open[uuid] = append(open[uuid], i)
			}
		}
		if len(open) <= max(1, total/recordsPerRequest) {
			err = c.refreshByName(ctx, open)
		}
		if err == nil && len(open) > 0 { // there are many, or some were renamed or deleted
			total, err = c.refreshImages(ctx, imageDocuments, open)
		}
	}
	c.conf.Logger.Debug("stopped watching for image changes", "err", err)
}

// affectedBy reports whether the image's record may be among the changed ones. A rename changes both names.
func (i *Image) affectedBy(changes *wire.DocumentNames) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	unconfirmed := i.version == 0 // it may have been renamed while it was being opened
	return changes.All || unconfirmed || slices.Contains(changes.Names, ashlar.ImageDocument(i.info.Pool, i.info.Name))
}

// refreshByName calls refreshImages with the last known name of each image.
func (c *Client) refreshByName(ctx context.Context, open map[string][]*Image) error {
	var names []string
	for _, same := range open {
		info := same[0].Info()
		names = append(names, ashlar.ImageDocument(info.Pool, info.Name))
	}
	slices.Sort(names) // a simulation must repeat
	for _, name := range names {
		if _, err := c.refreshImages(ctx, name, open); err != nil {
			return err
		}
	}
	return nil
}

// refreshImages reads the records with a prefix, and returns their number. It applies them to the
// images in open, whose keys are UUIDs, and removes those images from the map.
func (c *Client) refreshImages(ctx context.Context, prefix string, open map[string][]*Image) (int, error) {
	docs, _, err := c.Documents(ctx, prefix)
	for k := range docs {
		if r, err := decodeImage(&docs[k]); err == nil { // else a newer client has written it
			for _, i := range open[r.UUID] {
				i.changed(r)
			}
			delete(open, r.UUID)
		}
	}
	return len(docs), err
}

// changed applies a record of the image, unless it has already applied a newer one.
func (i *Image) changed(r *imageRecord) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if r.version < i.version {
		return
	}
	if i.inode == r.Inode && i.info.Limits != r.Limits && i.closed == nil {
		i.setLimits(r.Limits)
	}
	i.info, i.version = r.ImageInfo, r.version
	i.replaced.Store(i.live && i.inode != r.Inode)
	if i.inode == r.Inode {
		i.d.Resized(r.Size)
	}
}
