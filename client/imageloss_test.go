package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/intent"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lostPower is chunkservers that lost the unsynced writes of epoch 1.
type lostPower struct{ *layers }

func (lostPower) LastLoss(context.Context, ashlar.PGID) (ashlar.Epoch, error) { return 2, nil }

// oneWriterRecord is masters that store the writer record of one image.
type oneWriterRecord struct {
	*mastering
	record atomic.Pointer[wire.ImageWriter]
}

func (m *oneWriterRecord) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	switch b := body.(type) {
	case *wire.GetImageWriter:
		*reply.(*wire.ImageWriter) = *m.record.Load()
	case *wire.SetImageWriter:
		m.record.Store(&b.Writer)
	default:
		return m.mastering.DoIn(ctx, in, cred, body, reply)
	}
	return nil
}

func wantOneLossReport(t *testing.T, img *Image) {
	t.Helper()
	if err := img.Sync(t.Context()); !errors.Is(err, object.ErrUnsyncedLost) {
		t.Errorf("the first Sync returns %v, want the loss", err)
	}
	ok(t, img.Sync(t.Context()))
}

func TestOnlySyncConsumesTheReportOfALoss(t *testing.T) {
	ctx, zeros := t.Context(), make([]byte, dataBlock)
	for name, change := range map[string]func(*Image) error{
		"Zero": func(i *Image) error { return i.Zero(ctx, 0, dataBlock) },
		"CompareAndWrite": func(i *Image) error {
			_, err := i.CompareAndWrite(ctx, zeros, zeros, 3*dataBlock)
			return err
		},
		"FlattenImage": func(i *Image) error { return errors.Join(i.Close(ctx), i.c.FlattenImage(ctx, "b", nil)) },
	} {
		t.Run(name, func(t *testing.T) {
			m := &oneWriterRecord{mastering: newMastering(t)}
			first, _ := m.client()
			makeImages(t, first)
			m.record.Store(&wire.ImageWriter{Unsynced: []wire.GroupEpoch{{Group: 1, Epoch: 1}}})
			c, _ := m.client()
			c.meta, c.data = m, lostPower{m.data}
			img, err := c.OpenImage(ctx, "b", OpenImage{WriteThrough: true})
			ok(t, err)
			if err := change(img); err != nil {
				t.Errorf("an earlier owner's loss fails the change: %v", err)
			}
			ok(t, img.Close(ctx))
			img, err = c.OpenImage(ctx, "b", OpenImage{})
			ok(t, err)
			wantOneLossReport(t, img)
			ok(t, img.Close(ctx))
		})
	}
}

func TestASyncedWriteToAFileImageLeavesTheReportOfALoss(t *testing.T) {
	ctx, cluster, block := t.Context(), filetest.New(), make([]byte, dataBlock)
	cl := cluster.Client()
	v := openVolume(cluster, cl)
	ok(t, v.WriteFile("disk", block, 0o600))
	a, err := v.findImageFile(ctx, "disk")
	ok(t, err)
	d := &fileDevice{v: v}
	d.ctx, d.end = context.WithCancelCause(ctx)
	d.Resized(dataBlock)
	d.h, err = v.fs.Open(ctx, v.cred, a.Inode, file.Read|file.Direct|file.Write|file.Through)
	ok(t, err)
	img := &Image{d: d}
	img.intent, err = intent.Open(ctx, intent.Options{
		Device: d, Clock: clock.Real, Do: func(context.Context, wire.Message, wire.Message) error { return nil },
	})
	ok(t, err)
	ok(t, img.WriteAt(ctx, block, 0, false))
	var reported atomic.Bool
	cl.SetFault(func(op string) error {
		if op == "sync" && !reported.Swap(true) {
			return ashlar.E(op, ashlar.IO, "", object.ErrUnsyncedLost)
		}
		return nil
	})
	if err := img.WriteAt(ctx, block, 0, true); !errors.Is(err, object.ErrUnsyncedLost) {
		t.Errorf("the write that may have been lost returns %v", err)
	}
	ok(t, img.WriteAt(ctx, block, 0, true))
	wantOneLossReport(t, img)
	ok(t, d.Close(ctx))
}
