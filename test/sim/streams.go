package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/test/harness/randomtree"
)

// A client changes a volume of its own, and sends each of its snapshots to a second volume. Faults
// and the client itself interrupt the transfers. Every received snapshot must equal its source.
// So must every restore of a snapshot, which is interrupted and resumed in the same way.

const (
	withStreams = "streams"

	streamPause   = 6 * time.Second
	streamChanges = 12
	streamSpan    = 256 << 10
)

var errBrokenOff = errors.New("the simulation has broken off the stream")

// streamer is the state of one client's transfers.
type streamer struct {
	*worker
	source, target string
	sent, pending  string           // names of snapshots
	restore        *resumableSource // of the unfinished restore, or nil
}

func (w *worker) sendSnapshots() {
	s := &streamer{worker: w, source: fmt.Sprint("sent", w.id), target: fmt.Sprint("received", w.id)}
	for w.think() {
		w.linger(streamPause)
		ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
		err := w.command(ctx, func(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
			if s.restore != nil {
				return s.restoreSnapshot(ctx, c)
			}
			if s.pending == "" {
				if err := s.changeSource(ctx, c); err != nil {
					return err
				}
			}
			return s.transfer(ctx, c)
		})
		cancel()
		tolerate(err)
		w.c.trace.add("client %d sends %s@%s, and has sent %s: %v", w.id, s.source, s.pending, s.sent, err)
	}
}

func (s *streamer) changeSource(ctx context.Context, c *sdk.Client) error {
	for _, name := range []string{s.source, s.target, s.restored()} {
		if err := c.Admin().CreateVolume(ctx, name, admin.VolumeOptions{}); err != nil && !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
	fs, err := plumbing.OpenFS(ctx, c, s.source, nil)
	if err != nil {
		return err
	}
	if err := errors.Join(randomtree.Change(ctx, fs, s.rng, streamChanges, streamSpan), fs.Close(ctx)); err != nil {
		return err
	}
	v, err := c.Volume(ctx, s.source)
	if err != nil {
		return err
	}
	snapshot, err := v.WithContext(ctx).CreateSnapshot(sdk.SnapshotOptions{Name: fmt.Sprint("s", s.value())})
	s.pending = snapshot.Name
	return err
}

// brokenSource fails after a number of records.
type brokenSource struct {
	stream.Source
	records int
}

func (b *brokenSource) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	return b.Source.Send(ctx, start, func(r *stream.Record) error {
		if b.records--; b.records < 0 {
			return errBrokenOff
		}
		return emit(r)
	})
}

func (s *streamer) transfer(ctx context.Context, c *sdk.Client) error {
	src, err := stream.OpenVolume(ctx, c, s.source, s.sent, s.pending)
	if err != nil {
		return err
	}
	o := stream.ReceiveOptions{CheckpointWork: 32 << 10 << s.rng.IntN(5)}
	_, err = stream.ReceiveVolume(ctx, c, &brokenSource{src, s.rng.IntN(40)}, s.target, o)
	if errors.Is(err, errBrokenOff) {
		_, err = stream.ReceiveVolume(ctx, c, src, s.target, o)
	}
	for _, refusal := range []ashlar.Kind{ashlar.Conflict, ashlar.NotEmpty, ashlar.NotExist, ashlar.Invalid} {
		if errors.Is(err, refusal) {
			s.wrong("the transfer of %s@%s cannot continue: %v", s.source, s.pending, err)
		}
	}
	if err != nil {
		return err
	}
	want, err := describeVolumeSnapshot(ctx, c, s.source, s.pending)
	if err != nil {
		return err
	}
	got, err := describeVolumeSnapshot(ctx, c, s.target, s.pending)
	if err != nil {
		return err
	}
	if !maps.Equal(want, got) {
		s.wrong("snapshot %s@%s is %q, and was received as %q", s.source, s.pending, want, got)
	}
	from := s.sent
	if s.rng.IntN(2) == 0 {
		s.restore = new(resumableSource)
	}
	if s.sent, s.pending = s.pending, ""; from == "" {
		return nil
	}
	err = randomtree.CheckExclusions(ctx, c, s.source, from, s.sent, randomtree.Exclusions[s.rng.IntN(len(randomtree.Exclusions))])
	if errors.Is(err, randomtree.ErrWrongStream) {
		s.wrong("%v", err)
	}
	return err
}

func describeVolumeSnapshot(ctx context.Context, c *sdk.Client, volume, name string) (map[string]string, error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return nil, err
	}
	all, err := v.WithContext(ctx).Snapshots()
	i := slices.IndexFunc(all, func(s sdk.VolumeSnapshot) bool { return s.Name == name })
	if err != nil || i < 0 {
		return nil, errors.Join(err, fmt.Errorf("no snapshot %s@%s", volume, name))
	}
	fs, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return nil, err
	}
	return randomtree.Describe(ctx, fs, all[i].Root)
}
