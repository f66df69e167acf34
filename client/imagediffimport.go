package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
)

// ImageIncoming is the suffix of the temporary name that an image has during an import.
const ImageIncoming = ".incoming"

func (n imageName) incoming() imageName { return imageName{pool: n.pool, name: n.name + ImageIncoming} }

// ImportImageDiff applies a diff file from [Client.ExportImageDiff] to an image, and creates the
// diff's newer snapshot. The image must have the diff's older snapshot, must be unmodified since
// that snapshot, and must not be in use.
//
// The changes are written to a clone named NAME.incoming, which then replaces the image atomically.
// If an import is interrupted, call ImportImageDiff again with the same diff. It skips the data
// that is already written. If the import had completed, the call only reads the diff.
func (c *Client) ImportImageDiff(ctx context.Context, r io.Reader, name string) (*ImageDiff, error) {
	n, err := parseWhole(name)
	if err != nil {
		return nil, err
	}
	in := &diffReader{r: bufio.NewReaderSize(r, 1<<20)}
	h, err := in.header()
	if err != nil {
		return nil, err
	}
	d := &h.ImageDiff
	if !imageWord(d.From.Name) || !imageWord(d.To.Name) || d.To.UUID == "" {
		return nil, badDiff("the header of the diff file does not contain valid snapshot names")
	}
	applied := false
	err = c.applyChanges(ctx, n, d, baseRule{local: true, samples: h.Samples}, func(img *Image, resumed bool) error {
		applied = true
		return applyDiff(ctx, img.d, in, resumed)
	})
	if err == nil && !applied {
		err = in.rest()
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// baseRule says which snapshot of the destination may stand for the older snapshot of a diff. Both have the
// same name, and sameSnapshot is always enough.
type baseRule struct {
	// local also accepts a snapshot that was taken locally, if it has the samples. A raw or qcow2 file has no
	// identity, so the user takes the first snapshot after importing the file.
	local   bool
	samples []imageSample
}

// sameSnapshot reports whether two snapshots are identical, or copies of the same original.
func sameSnapshot(have, want *ImageSnapshot) bool {
	return slices.ContainsFunc([]string{have.UUID, have.origin()}, func(id string) bool { return id == want.UUID || id == want.Origin })
}

// applyChanges calls apply with a clone of the snapshot d.From, which then replaces the image. It
// does nothing if the image already has the snapshot d.To.
func (c *Client) applyChanges(ctx context.Context, n imageName, d *ImageDiff, base baseRule, apply func(img *Image, resumed bool) error) error {
	if has, err := c.hasChanges(ctx, n, d); has || err != nil {
		return err
	}
	l, err := c.ownChanged(ctx, n, d)
	if err != nil {
		return err
	}
	err = c.importChanges(ctx, l, n, d, base, apply)
	if uerr := unlock(l); !errors.Is(uerr, ashlar.NoSession) { // or it went with the session
		err = errors.Join(err, uerr)
	}
	return err
}

// ownChanged owns the image that changes are made to: what others write until they are
// made would be lost.
func (c *Client) ownChanged(ctx context.Context, n imageName, d *ImageDiff) (*Lock, error) {
	r, err := c.imageRecord(ctx, n)
	if err != nil {
		return nil, err
	}
	if err := c.notPublished(ctx, "import changes", r.Path()); err != nil {
		return nil, err
	}
	left, err := c.imageRecord(ctx, n.incoming())
	resumed := err == nil && left.Importing == d.To.UUID
	return afterBrokenOff(ctx, resumed, func(ctx context.Context, wait bool) (*Lock, error) {
		return c.ownImage(ctx, r.UUID, n.String(), wait)
	})
}

// importChanges makes changes to an image that is owned by a lock.
func (c *Client) importChanges(ctx context.Context, l *Lock, n imageName, d *ImageDiff, base baseRule, apply func(*Image, bool) error) error {
	if has, err := c.hasChanges(ctx, n, d); has || err != nil { // whom it was waited for has made them
		return err
	}
	from, tmp := imageName{n.pool, n.name, d.From.Name}, n.incoming()
	if err := c.mayChange(ctx, from, d, base); err != nil {
		return err
	}
	resumed, err := c.beginChanges(ctx, from, tmp, d)
	if err != nil {
		return err
	}
	img, err := c.OpenIncoming(ctx, tmp.String(), resumed)
	if err != nil {
		return err
	}
	if err = apply(img, resumed); err == nil {
		err = c.replaceImage(ctx, l, n, img, d)
	}
	return errors.Join(err, img.Close(context.WithoutCancel(ctx)))
}

// beginChanges makes the clone of a snapshot that changes are made to, unless there is
// one that has some of them already.
func (c *Client) beginChanges(ctx context.Context, from, tmp imageName, d *ImageDiff) (resumed bool, err error) {
	r, err := c.imageRecord(ctx, from)
	if err != nil {
		return false, err
	}
	s := r.Snapshot(from.snapshot)
	if s == nil {
		return false, ashlar.E("import diff", ashlar.NotExist, from.String(), nil)
	}
	left, err := c.imageRecord(ctx, tmp)
	switch {
	case err == nil && left.Importing == d.To.UUID && left.ParentUUID == s.UUID && left.Size == d.To.Size:
		return true, nil
	case err == nil && left.Importing == "":
		err = ashlar.E("import diff", ashlar.Exist, tmp.String(), errors.New("the import needs this name for a temporary image, but another image uses it; rename or delete that image"))
	case err == nil:
		err = c.deleteImage(ctx, tmp.String(), true, false)
	case errors.Is(err, ashlar.NotExist):
		err = nil
	}
	if err != nil {
		return false, err
	}
	if _, err := c.cloneImage(ctx, from.String(), tmp.String(), d.To.UUID); err != nil {
		return false, err
	}
	return false, c.ResizeImage(context.WithValue(ctx, asImporter{}, true), tmp.String(), d.To.Size, true)
}

// brokenOffWait is how long an import that goes on waits for the one that was broken
// off to be given up: longer than a session outlives its client.
const brokenOffWait = 15 * time.Second

// OpenIncoming opens the destination image of an import for writing. Set resumed when you continue
// an interrupted import. The killed process owns the image until its session expires, so
// OpenIncoming then waits a limited time for the image to be released.
func (c *Client) OpenIncoming(ctx context.Context, name string, resumed bool) (*Image, error) {
	return afterBrokenOff(ctx, resumed, func(ctx context.Context, wait bool) (*Image, error) {
		return c.OpenImage(context.WithValue(ctx, asImporter{}, true), name, OpenImage{Wait: wait})
	})
}

// afterBrokenOff has f get something, and first wait for it for a while if it may be that
// of a client that was killed.
func afterBrokenOff[T any](ctx context.Context, resumed bool, f func(ctx context.Context, wait bool) (T, error)) (T, error) {
	if resumed {
		waiting, cancel := context.WithTimeout(ctx, brokenOffWait)
		defer cancel()
		x, err := f(waiting, true)
		if err == nil || waiting.Err() == nil || ctx.Err() != nil {
			return x, err
		}
	}
	return f(ctx, false)
}

// origin is the UUID that a snapshot has wherever it is imported.
func (s *ImageSnapshot) origin() string {
	if s.Origin != "" {
		return s.Origin
	}
	return s.UUID
}

// hasChanges tells whether an image is what changes lead to: who made them may not have
// heard that they were. It is an error if it was, and has been changed since.
func (c *Client) hasChanges(ctx context.Context, n imageName, d *ImageDiff) (bool, error) {
	r, err := c.imageRecord(ctx, n)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(r.Snapshots, func(s ImageSnapshot) bool { return sameSnapshot(&s, &d.To) })
	if i < 0 {
		return false, nil
	}
	n.snapshot = r.Snapshots[i].Name
	changed, err := c.changedSince(ctx, n)
	if err == nil && changed {
		err = ashlar.E("import diff", ashlar.Exist, n.String(), errors.New("this diff was already imported, and the image has been modified since then"))
	}
	return err == nil, err
}

// mayChange refuses changes to an image that is not as it was at the snapshot that they
// begin with.
func (c *Client) mayChange(ctx context.Context, from imageName, d *ImageDiff, base baseRule) error {
	r, err := c.imageRecord(ctx, from)
	if err != nil {
		return err
	}
	s := r.Snapshot(from.snapshot)
	switch {
	case s == nil:
		return ashlar.E("import diff", ashlar.NotExist, from.String(), fmt.Errorf("the diff of %s is based on this snapshot, which the destination image does not"+
			" have; import the snapshot first", d.Image))
	case !sameSnapshot(s, &d.From) && (!base.local || s.Origin != "") || r.BlockSize != d.BlockSize || s.Size != d.From.Size:
		return ashlar.E("import diff", ashlar.Invalid, from.String(), fmt.Errorf("this snapshot differs from the snapshot of %s that the diff starts from; start from a snapshot that one image has received from the other", d.Image))
	}
	if err := r.takesSnapshot("import diff", d.To.Name); err != nil {
		return err
	}
	changed, err := c.changedSince(ctx, from)
	if err == nil && changed {
		err = ashlar.E("import diff", ashlar.Conflict, r.Path(), fmt.Errorf("the image was modified after snapshot %s, and the import would discard those changes; roll the image back first", from.snapshot))
	}
	if err != nil || sameSnapshot(s, &d.From) {
		return err
	}
	return c.checkSamples(ctx, from, d, base.samples)
}

var errChanged = errors.New("the image was modified after the snapshot that the diff is based on")

// changedSince tells whether an image may be another than it was at a snapshot.
func (c *Client) changedSince(ctx context.Context, since imageName) (bool, error) {
	older, err := c.OpenImage(ctx, since.String(), OpenImage{ReadOnly: true})
	if err != nil {
		return false, err
	}
	defer func() { _ = older.Close(ctx) }() // nothing was written
	since.snapshot = ""
	now, err := c.OpenImage(ctx, since.String(), OpenImage{ReadOnly: true})
	if err != nil {
		return false, err
	}
	defer func() { _ = now.Close(ctx) }()
	if now.Size() != older.Size() {
		return true, nil
	}
	err = now.changes(ctx, older, func(uint64, uint64) error { return errChanged })
	if errors.Is(err, errChanged) {
		return true, nil
	}
	return false, err
}

// applyDiff makes the changes of a file. They are made in order: if the image has some
// of them already, those are the first ones, up to one that it has not.
func applyDiff(ctx context.Context, i device, in *diffReader, resumed bool) error {
	var buf []byte
	for {
		off, n, p, err := in.next()
		if err != nil {
			return err
		}
		if resumed && p != nil && n > 0 {
			buf = append(buf[:0], p...) // of its length
			if err := i.ReadAt(ctx, buf, off); err != nil {
				return err
			}
			if resumed = bytes.Equal(buf, p); resumed {
				continue
			}
		}
		switch {
		case n == 0:
			return i.Sync(ctx)
		case p == nil:
			err = i.Zero(ctx, off, uint64(n))
		default:
			err = i.WriteAt(ctx, p, off, false)
		}
		if err != nil {
			return err
		}
	}
}

// replaceImage gives an image that is owned by a lock the data of another that is open,
// which is gone then, and a snapshot of it. Nobody else owns either meanwhile: what is
// written late to the one that goes would be in the image.
func (c *Client) replaceImage(ctx context.Context, l *Lock, n imageName, by *Image, d *ImageDiff) error {
	return c.changeImages(ctx, n.pool, c.withRecord(n, func(ctx context.Context, r *imageRecord) error {
		was := by.Info()
		fresh, err := c.imageRecord(ctx, imageName{pool: was.Pool, name: was.Name})
		switch {
		case err != nil:
			return err
		case fresh.UUID != was.UUID || l.name != imageLock(r.UUID):
			return ashlar.E("import diff", ashlar.Busy, n.String(), errors.New("the image was replaced during the import, and its name now refers to a different"+
				" image; import the diff again"))
		case l.session != by.owner.session:
			return l.wasLost()
		}
		if err := r.takesSnapshot("import diff", d.To.Name); err != nil { // somebody may have made one meanwhile
			return err
		}
		if err := c.outlastReaders(ctx, r.UUID); err != nil {
			return err
		}
		s := ImageSnapshot{Name: d.To.Name, UUID: newUUID(n.pool), Origin: d.To.origin(), Size: fresh.Size, Created: time.Now().UTC()}
		a, err := c.cloneImageFile(ctx, n.pool, fresh.Inode, imageFileName(n.name+"@"+s.Name, s.UUID))
		if err != nil {
			return err
		}
		s.Inode = a.Inode
		r.Inode, r.Size, r.Snapshots = fresh.Inode, fresh.Size, append(slices.Clone(r.Snapshots), s)
		doc, err := r.document()
		if err != nil {
			return err
		}
		if err := c.PutDocumentsIn(ctx, l.session, doc, ashlar.Document{Name: ashlar.ImageDocument(fresh.Pool, fresh.Name), Version: fresh.version}); err != nil {
			return err
		}
		return c.sweepImages(ctx, n.pool)
	}))
}
