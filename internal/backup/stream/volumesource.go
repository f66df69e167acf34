package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// walkLeases is enough for the directory pages that a walk has open. It never returns to a file.
const walkLeases = 8 * entriesPerRequest

// VolumeSource is the stream of a volume snapshot.
type VolumeSource struct {
	backupMode
	c        *client.Client
	fs       *file.FS
	header   Header
	from, to client.VolumeSnapshot // from is zero in a full stream
	warnings []string

	fromBuckets, toBuckets bucketSet

	filters    bool // see Exclude
	exclusions *Exclusions
}

// OpenVolume returns the changes of a volume between the snapshots with the names from and to, or
// all of to if from is empty. The caller must close the source.
func OpenVolume(ctx context.Context, c *client.Client, volume, from, to string) (*VolumeSource, error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return nil, err
	}
	snapshots, err := v.WithContext(ctx).Snapshots()
	if err != nil {
		return nil, err
	}
	find := func(name string) (client.VolumeSnapshot, Snapshot, error) {
		i := slices.IndexFunc(snapshots, func(s client.VolumeSnapshot) bool {
			return s.Name == name || s.Directory == name || s.Directory == "@"+name
		})
		if i < 0 {
			return client.VolumeSnapshot{}, Snapshot{}, ashlar.E("send", ashlar.NotExist, fullName(volume, name), errors.New("the volume has no such snapshot"))
		}
		s := snapshots[i]
		return s, Snapshot{ID: snapshotID(s, 0), Name: s.Name, Created: s.Created}, nil
	}
	s := &VolumeSource{c: c, header: Header{Name: volume}}
	if s.to, s.header.To, err = find(to); err == nil && from != "" {
		s.from, s.header.From, err = find(from)
	}
	if err != nil {
		return nil, err
	}
	if s.from.ID >= s.to.ID {
		return nil, ashlar.E("send", ashlar.Invalid, fullName(volume, to), fmt.Errorf("snapshot %s must be older than this one", from))
	}
	if err := s.checkBase(ctx); err != nil {
		return nil, err
	}
	if s.fs, err = plumbing.OpenFS(ctx, c, volume, nil); err != nil {
		return nil, err
	}
	s.fs.LimitLeases(walkLeases)
	s.header.Source, s.header.Root = VolumeIdentity(c, s.fs.Volume().ID), s.to.Root&inodeMask
	if err := s.loadBuckets(ctx); err != nil {
		return nil, errors.Join(err, s.fs.Close(ctx))
	}
	return s, nil
}

// VolumeIdentity returns the [Header.Source] of a volume.
func VolumeIdentity(c *client.Client, id ashlar.VolumeID) string {
	return fmt.Sprintf("%v/%d", c.Cluster(), id)
}

func (s *VolumeSource) Header() Header { return s.header }

// Warnings describes data of the volume that the stream lacks.
func (s *VolumeSource) Warnings() []string { return s.warnings }

// Close releases the source.
func (s *VolumeSource) Close(ctx context.Context) error { return s.fs.Close(ctx) }

func (s *VolumeSource) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	err := runPipeline(ctx, start, emit, func(ctx context.Context, p *pipeline) error {
		filter, err := s.newFilter(ctx)
		if err != nil {
			return err
		}
		w := &treeWalk{pipeline: p, VolumeSource: s, filter: filter, unsent: map[ashlar.Inode]uint32{}}
		p.salvages = s.enabled
		if !s.header.Full() {
			if err := w.changes(ctx); err != nil {
				return err
			}
			return w.retryUnreadable(ctx)
		}
		root, err := s.fs.GetAttr(ctx, superuser, s.to.Root)
		if err == nil {
			err = w.entries(ctx, root.Inode)
		}
		if err != nil {
			return err
		}
		return w.attributes(ctx, w.next(), root)
	})
	if err != nil {
		return err
	}
	return s.checkSnapshots(ctx)
}

// checkSnapshots fails if a snapshot was deleted during the walk. Its files then looked absent.
func (s *VolumeSource) checkSnapshots(ctx context.Context) error {
	var list wire.SnapshotList
	if err := s.fs.Do(ctx, superuser, &wire.ListSnapshots{Volume: s.fs.Volume().ID}, &list); err != nil {
		return err
	}
	for _, want := range []client.VolumeSnapshot{s.from, s.to} {
		if want.ID != 0 && !slices.ContainsFunc(list.List, func(x wire.VolumeSnapshot) bool { return x.ID == want.ID }) {
			return ashlar.E("send", ashlar.NotExist, fullName(s.header.Name, want.Name), errors.New("the snapshot was deleted during the transfer"))
		}
	}
	return s.checkBase(ctx)
}

func (s *VolumeSource) checkBase(ctx context.Context) error {
	if s.header.Full() {
		return nil
	}
	return CheckVolumeBase(ctx, s.c, s.from)
}
