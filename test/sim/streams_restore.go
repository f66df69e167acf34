package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/test/harness/randomtree"
)

// resumableSource sends a snapshot as the reader of a backup does, which cannot run in the simulation
// because it keeps its index in a real directory.
type resumableSource struct {
	stream.Source
	ended bool // a restore has received all records, and may have deleted its journal
}

func (s *resumableSource) Header() stream.Header {
	h := s.Source.Header()
	h.Backup, h.Numbering = h.To.Name, "1"
	return h
}

func (s *resumableSource) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	err := s.Source.Send(ctx, stream.Position{}, func(r *stream.Record) error {
		if r.Kind == stream.Data && r.At.Before(start) {
			return nil
		}
		return emit(r)
	})
	s.ended = s.ended || err == nil
	return err
}

func (s *streamer) restored() string { return fmt.Sprint("restored", s.id) }

// restoreSnapshot restores the snapshot that was sent last into a directory with its name.
func (s *streamer) restoreSnapshot(ctx context.Context, c *sdk.Client) (err error) {
	if s.restore.Source, err = stream.OpenVolume(ctx, c, s.source, "", s.sent); err != nil {
		return err
	}
	o := stream.RestoreOptions{Resume: true, CheckpointEvery: time.Millisecond << s.rng.IntN(10)}
	result, err := stream.RestoreVolume(ctx, c, &brokenSource{s.restore, s.rng.IntN(40)}, s.restored(), s.sent, o)
	if errors.Is(err, errBrokenOff) {
		result, err = stream.RestoreVolume(ctx, c, s.restore, s.restored(), s.sent, o)
	}
	switch {
	case errors.Is(err, ashlar.NotEmpty) && s.restore.ended:
		s.restore = nil
		return nil
	case len(result.Lost) > 0 || errors.Is(err, ashlar.NotEmpty) || errors.Is(err, ashlar.Exist):
		s.wrong("the restore of %s@%s cannot continue: %v, %v", s.source, s.sent, result.Lost, err)
	}
	if err != nil {
		return err
	}
	s.restore = nil
	want, err := describeVolumeSnapshot(ctx, c, s.source, s.sent)
	if err != nil {
		return err
	}
	fs, err := plumbing.OpenFS(ctx, c, s.restored(), nil)
	if err != nil {
		return err
	}
	dir, err := fs.Lookup(ctx, ashlar.Cred{Checked: true}, fs.Root(), s.sent)
	if err != nil {
		return err
	}
	got, err := randomtree.Describe(ctx, fs, dir.Inode)
	if err == nil && !maps.Equal(want, got) {
		s.wrong("snapshot %s@%s is %q, and was restored as %q", s.source, s.sent, want, got)
	}
	s.c.trace.add("client %d has restored %s@%s", s.id, s.source, s.sent)
	return err
}
