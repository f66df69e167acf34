package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// ReceiveImage creates an image from a full stream, or applies an incremental stream to it. The
// image changes in one step, and gets a snapshot with the name of the stream's snapshot. A call
// that was interrupted can be repeated, and then resumes.
func ReceiveImage(ctx context.Context, c *client.Client, src Source, name string, o ReceiveOptions) (result Received, err error) {
	h := src.Header()
	if !h.Image {
		return result, ashlar.E("receive", ashlar.Invalid, name, errors.New("the stream holds a volume, not an image"))
	}
	d := &client.ImageDiff{
		Image: h.Name, BlockSize: h.BlockSize,
		From: client.ImageSnapshot{Name: h.From.Name, UUID: h.From.ID, Origin: h.From.Origin, Size: h.FromSize},
		To:   client.ImageSnapshot{Name: h.To.Name, UUID: h.To.ID, Origin: h.To.Origin, Size: h.Size},
	}
	result.Existed = true
	write := func(image *client.ImageChanges) error {
		result.Existed = false
		return fillImage(ctx, src, image, o)
	}
	err = c.ReceiveImage(ctx, name, d, write)
	if errors.Is(err, ashlar.Exist) {
		err = cmp.Or(errAlreadyReceived(ctx, c, name, h.To), err)
	}
	if !errors.Is(err, ashlar.Conflict) || !result.Existed {
		return result, err
	}
	if !o.KeepDiverged {
		return result, errDiverged(name, h.From.Name)
	}
	result.Diverged = divergedName()
	if err := c.SnapshotImage(ctx, name+"@"+result.Diverged); err != nil {
		return result, err
	}
	if err := c.RollbackImage(ctx, name+"@"+h.From.Name); err != nil {
		return result, fmt.Errorf("the changes are kept in snapshot %s, but the rollback failed: %w", result.Diverged, err)
	}
	err = c.ReceiveImage(ctx, name, d, write)
	return result, err
}

// errAlreadyReceived returns nil unless the image has the snapshot.
func errAlreadyReceived(ctx context.Context, c *client.Client, name string, want Snapshot) error {
	if info, err := c.Image(ctx, name); err == nil {
		for _, s := range info.Snapshots {
			if id := cmp.Or(s.Origin, s.UUID); id == want.ID || id == want.Origin {
				return ashlar.E("receive", ashlar.Exist, info.Path(), fmt.Errorf("the image already has snapshot %s, and was modified after it; roll the image back, or use another name", s.Name))
			}
		}
	}
	return nil
}

// imageWriter writes ranges concurrently as long as they ascend, and therefore do not overlap.
type imageWriter struct {
	image   *client.ImageChanges
	writes  *errgroup.Group
	failed  context.Context
	end     uint64 // of the last range
	written uint64 // the image has only zeros from here on
}

// checkpointOf returns the text that records a position in the temporary image.
func checkpointOf(h Header, p Position) string {
	return strings.TrimSpace(p.String() + " " + h.Numbering)
}

// parseCheckpoint is the inverse of checkpointOf.
func parseCheckpoint(text string) (p Position, numbering string, err error) {
	token, numbering, _ := strings.Cut(text, " ")
	p, err = ParsePosition(token)
	return p, numbering, err
}

func fillImage(ctx context.Context, src Source, image *client.ImageChanges, o ReceiveOptions) error {
	h, info := src.Header(), image.Info()
	start, numbering, err := parseCheckpoint(image.Checkpoint)
	switch {
	case err != nil:
	case image.Checkpoint != "" && numbering != h.Numbering:
		err = ashlar.E("receive", ashlar.Exist, info.Path(), fmt.Errorf("this incomplete image was begun from another stream or backup; delete it with `ashlar image delete %s`", info.Path()))
	case image.Checkpoint == "" && h.Numbering != "": // a chain writes old data, which another source would not overwrite
		err = image.Save(ctx, checkpointOf(h, start))
	}
	if err != nil {
		return err
	}
	w, due := &imageWriter{image: image}, newCheckpoints(o, start)
	if !h.Full() || image.Checkpoint != "" {
		w.written = image.Size()
	}
	err = src.Send(ctx, start, func(r *Record) error {
		if due.before(r) {
			if err := w.wait(); err != nil {
				return err
			}
			if err := image.Save(ctx, checkpointOf(h, r.At)); err != nil {
				return err
			}
		}
		return w.add(ctx, r)
	})
	return errors.Join(err, w.wait())
}

func (w *imageWriter) wait() error {
	writes := w.writes
	if w.writes, w.end = nil, 0; writes == nil {
		return nil
	}
	return writes.Wait()
}

// add starts the write of a record. A restored chain may pass through other sizes. The image keeps
// its final size, and drops what lies beyond.
func (w *imageWriter) add(ctx context.Context, r *Record) error {
	start, end := r.Offset, min(r.Offset+r.Size, w.image.Size())
	if r.Kind == Resize {
		start, end, w.written = r.Size, w.written, min(w.written, r.Size)
	} else if r.Kind != Data && r.Kind != Zero {
		return errOrder
	}
	if start >= end {
		return nil
	}
	if start < w.end || w.writes != nil && w.failed.Err() != nil {
		if err := w.wait(); err != nil {
			return err
		}
	}
	if w.writes == nil {
		w.writes, w.failed = errgroup.WithContext(ctx)
		w.writes.SetLimit(writesAtOnce)
	}
	if w.end = end; r.Kind == Data {
		w.written = max(w.written, end)
	}
	w.writes.Go(func() error {
		if r.Kind == Data {
			return w.image.WriteAt(ctx, r.Data[:end-start], start, false)
		}
		return w.image.Zero(ctx, start, end-start)
	})
	return nil
}
