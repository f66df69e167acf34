package client

import (
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sweepShare is the average number of files that one deletion checks for leftovers.
const sweepShare = 16

// discardFromImage is changeImage for a change that removes files. It may then sweep the pool.
func (c *Client) discardFromImage(ctx context.Context, n imageName, f func(context.Context, *imageRecord) error) error {
	var version uint64
	err := c.changeImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		version = r.version
		return f(ctx, r)
	})
	switch {
	case err == nil:
		return c.sweepSometimes(ctx, n.pool, version)
	case errors.Is(err, ashlar.NotExist): // the caller may be repeating an interrupted deletion
		_ = c.sweepSometimes(ctx, n.pool, 0) // err matters more
	}
	return err
}

// sweepSometimes sweeps a pool in which no change is in progress. A sweep reads the whole pool, so the
// probability is sweepShare divided by the number of files. The seed 0 always selects a sweep.
func (c *Client) sweepSometimes(ctx context.Context, pool string, seed uint64) error {
	space, err := c.statImageVolume(ctx, pool)
	const multiplier = 0x9e3779b97f4a7c15 // Fibonacci hashing
	if err != nil || (seed*multiplier>>32)%max(space.Inodes, 1) >= sweepShare {
		return err
	}
	l, err := c.TryLock(ctx, poolLock(pool), EX)
	if l == nil {
		return err
	}
	return l.during(ctx, func(ctx context.Context) error { return c.sweepImages(ctx, pool) })
}

// removeImageFiles removes files that the caller's commit has just taken out of a record.
func (c *Client) removeImageFiles(ctx context.Context, pool string, inodes ...ashlar.Inode) error {
	v, err := c.imageVolume(ctx, pool)
	if err != nil {
		return err
	}
	for _, ino := range inodes {
		path, err := c.imageFilePath(ctx, ino)
		if name, ok := strings.CutPrefix(path, ashlar.ImageVolume(pool)+":/"); ok && err == nil {
			err = c.removeImageFile(ctx, v.Root, name, ino)
		}
		if unlessGone(err) != nil {
			return err
		}
	}
	return nil
}

// imageFilePath asks for the VOLUME:/path of a file. After a rename or rollback, the record does not imply it.
func (c *Client) imageFilePath(ctx context.Context, ino ashlar.Inode) (string, error) {
	if err := c.holdImage(ctx, ino); err != nil {
		return "", err
	}
	var e wire.Entry
	err := c.do(ctx, &wire.Open{Inode: ino, Write: true}, &e)                  // only a writer gets the path
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockWait) // an open file would keep its space
	defer cancel()
	return e.Hint, errors.Join(err, c.letGoImage(ctx, ino))
}

// sweepBatch is how many names of the hidden volume are read at once.
const sweepBatch = 1024

// sweepImages removes the files of the hidden volume that belong to no image. Deleted images and
// interrupted changes leave such files. It also removes the gateways' owner records of deleted images.
// The caller must hold the pool's lock exclusively.
func (c *Client) sweepImages(ctx context.Context, pool string) error {
	all, _, err := c.imageRecords(ctx, ashlar.ImageDocument(pool, ""))
	if err != nil {
		return err
	}
	used, there := map[ashlar.Inode]bool{}, map[string]bool{}
	for _, r := range all {
		used[r.Inode], there[r.UUID] = true, true
		for _, s := range r.Snapshots {
			used[s.Inode], there[s.UUID] = true, true
		}
	}
	if err := c.forgetOwners(ctx, pool, there); err != nil {
		return err
	}
	v, err := c.imageVolume(ctx, pool)
	if err != nil {
		return err
	}
	for m := (&wire.Readdir{Inode: v.Root, Limit: sweepBatch}); ; {
		var r wire.ReaddirReply
		if err := c.do(ctx, m, &r); err != nil {
			return err
		}
		for _, e := range r.Entries {
			m.Cookie = e.Cookie
			if used[e.Inode] || e.Type != ashlar.TypeFile {
				continue
			}
			if err := c.removeImageFile(ctx, v.Root, e.Name, e.Inode); err != nil {
				return err
			}
		}
		if r.EOF {
			return nil
		}
	}
}

// removeImageFile removes a file of the hidden volume, if it exists. The data is deleted
// after the last client has closed the file.
func (c *Client) removeImageFile(ctx context.Context, root ashlar.Inode, name string, ino ashlar.Inode) error {
	m := &wire.Remove{Parent: root, Name: name, Closed: ino}
	c.mu.Lock()
	if c.imageFiles[ino] > 0 {
		m.Closed = 0
	}
	c.mu.Unlock()
	err := c.do(ctx, m, &wire.Entry{})
	if errors.Is(err, ashlar.NotExist) {
		return nil
	}
	return err
}
