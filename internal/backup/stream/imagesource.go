package stream

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// imageWindow is the part of an image for which one request finds the data or the changes.
const imageWindow = 1 << 30

// ImageSource is the stream of an image snapshot.
type ImageSource struct {
	backupMode
	c        *client.Client
	header   Header
	from, to *client.Image // from is nil in a full stream
}

// OpenImage returns the changes of an image between the snapshots with the names from and to, or
// all of to if from is empty. The caller must close the source.
func OpenImage(ctx context.Context, c *client.Client, image, from, to string) (*ImageSource, error) {
	info, err := c.Image(ctx, image)
	if err != nil {
		return nil, err
	}
	open := func(name string) (*client.Image, Snapshot, error) {
		s := info.Snapshot(name)
		if s == nil {
			return nil, Snapshot{}, ashlar.E("send", ashlar.NotExist, info.Path()+"@"+name, nil)
		}
		i, err := c.OpenImage(ctx, info.Path()+"@"+name, client.OpenImage{ReadOnly: true, UUID: s.UUID})
		return i, Snapshot{ID: s.UUID, Name: s.Name, Created: s.Created, Origin: s.Origin}, err
	}
	s := &ImageSource{c: c, header: Header{Image: true, Source: info.UUID, Name: info.Path(), BlockSize: info.BlockSize}}
	if s.to, s.header.To, err = open(to); err != nil {
		return nil, err
	}
	s.header.Size = s.to.Size()
	if from != "" {
		if s.from, s.header.From, err = open(from); err != nil {
			return nil, errors.Join(err, s.to.Close(ctx))
		}
		s.header.FromSize = s.from.Size()
	}
	if err := s.checkBase(ctx); err != nil {
		return nil, errors.Join(err, s.Close(ctx))
	}
	return s, nil
}

func (s *ImageSource) checkBase(ctx context.Context) error {
	if s.from == nil {
		return nil
	}
	return CheckImageBase(ctx, s.c, s.header.From.Name, ashlar.Inode(s.from.Object()))
}

func (s *ImageSource) Header() Header { return s.header }

// Close closes the snapshots.
func (s *ImageSource) Close(ctx context.Context) error {
	err := s.to.Close(ctx)
	if s.from != nil {
		err = errors.Join(err, s.from.Close(ctx))
	}
	return err
}

func (s *ImageSource) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	err := runPipeline(ctx, start, emit, func(ctx context.Context, p *pipeline) error {
		p.salvages = s.enabled
		if err := p.addRecord(ctx, Record{Kind: Resize, Size: s.header.Size}); err != nil {
			return err
		}
		image := Record{At: Position{Item: p.next()}}
		var common, offset uint64 // the receiver has only zeros beyond common
		if s.from != nil {
			common = min(s.from.Size(), s.header.Size)
		}
		if start.Item == image.At.Item {
			offset = start.Offset
		}
		read := func(b []byte, offset uint64) error { return s.to.ReadAt(ctx, b, offset) }
		readOlder := func(b []byte, offset uint64) error { return s.from.ReadAt(ctx, b, offset) }
		for offset < s.header.Size {
			var runs [][2]uint64
			var err error
			end, compared := min(offset+imageWindow, s.header.Size), offset < common
			if compared {
				end = min(end, common)
				runs, err = s.to.Changed(ctx, s.from, offset, end-offset)
			} else {
				runs, err = s.to.Data(ctx, offset, end-offset)
			}
			if runs, err = s.orWhole(offset, end, runs, err); err != nil {
				return err
			}
			for _, run := range runs {
				if compared {
					err = p.addChanges(ctx, image, run[0], run[1], read, readOlder)
				} else {
					err = p.addRange(ctx, image, run[0], run[1], false, read)
				}
				if err != nil {
					return err
				}
			}
			offset = end
		}
		for i, r := range s.retry {
			if err := p.addRetry(ctx, i, r, s.header.Size, read); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.checkBase(ctx) // the transfer may have waited for a recovery
}
