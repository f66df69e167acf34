package job

import (
	"context"
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// volumeSource recognizes its snapshots by their owner.
type volumeSource struct {
	c           *client.Client
	volume, job string
}

func (v volumeSource) owner() string { return jobDocuments + v.job }

func (v volumeSource) list(ctx context.Context) (*client.Volume, []client.VolumeSnapshot, error) {
	volume, err := v.c.Volume(ctx, v.volume)
	if err != nil {
		return nil, nil, err
	}
	all, err := volume.Snapshots()
	return volume, slices.DeleteFunc(all, func(s client.VolumeSnapshot) bool { return s.Owner != v.owner() }), err
}

func (v volumeSource) snapshots(ctx context.Context) (own []stream.Snapshot, err error) {
	_, all, err := v.list(ctx)
	for _, s := range all {
		own = append(own, stream.Snapshot{ID: strconv.FormatUint(s.ID, 10), Name: s.Name, Created: s.Created})
	}
	return own, err
}

func (v volumeSource) createSnapshot(ctx context.Context, name string) error {
	volume, err := v.c.Volume(ctx, v.volume)
	if err == nil {
		_, err = volume.CreateSnapshot(client.SnapshotOptions{Name: name, Owner: v.owner()})
	}
	return err
}

func (v volumeSource) deleteSnapshot(ctx context.Context, name string) error {
	volume, all, err := v.list(ctx)
	if i := slices.IndexFunc(all, func(s client.VolumeSnapshot) bool { return s.Name == name }); err == nil && i >= 0 {
		return volume.DeleteSnapshot(all[i])
	}
	return err
}

func (v volumeSource) open(ctx context.Context, from, to string) (openStream, error) {
	return stream.OpenVolume(ctx, v.c, v.volume, from, to)
}
