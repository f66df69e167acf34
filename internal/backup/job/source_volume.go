package job

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// volumeSource recognizes its snapshots by their owner.
type volumeSource struct {
	c           *client.Client
	volume, job string
	exclude     []string
}

func (v volumeSource) owner() string { return jobDocuments + v.job }

func (v volumeSource) identity(ctx context.Context) (string, error) {
	id, err := v.c.VolumeID(ctx, v.volume)
	return stream.VolumeIdentity(v.c, id), err
}

func (v volumeSource) list(ctx context.Context) (*client.Volume, []client.VolumeSnapshot, error) {
	volume, err := v.c.Volume(ctx, v.volume)
	if err != nil {
		return nil, nil, err
	}
	all, err := volume.Snapshots()
	return volume, slices.DeleteFunc(all, func(s client.VolumeSnapshot) bool { return s.Owner != v.owner() }), err
}

func (v volumeSource) snapshots(ctx context.Context) (own []stream.Snapshot, err error) {
	exclusions, err := stream.ParseExclusions(v.exclude)
	if err != nil {
		return nil, err
	}
	_, all, err := v.list(ctx)
	if err != nil {
		return nil, err
	}
	volume, err := v.c.VolumeID(ctx, v.volume)
	if err != nil {
		return nil, err
	}
	for _, s := range all {
		id, err := stream.VolumeSnapshotID(ctx, v.c, volume, s)
		if errors.Is(err, ashlar.NotExist) { // it has just been deleted
			continue
		} else if err != nil {
			return nil, err
		}
		own = append(own, stream.Snapshot{ID: exclusions.SnapshotID(id), Name: s.Name, Created: s.Created})
	}
	return own, nil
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

func (v volumeSource) checkBase(ctx context.Context, name string) error {
	_, all, err := v.list(ctx)
	if i := slices.IndexFunc(all, func(s client.VolumeSnapshot) bool { return s.Name == name }); err == nil && i >= 0 {
		return stream.CheckVolumeBase(ctx, v.c, all[i])
	}
	return err
}

func (v volumeSource) open(ctx context.Context, from, to string) (openStream, error) {
	exclusions, err := stream.ParseExclusions(v.exclude)
	if err != nil {
		return nil, err
	}
	src, err := stream.OpenVolume(ctx, v.c, v.volume, from, to)
	if err != nil {
		return nil, err
	}
	src.Exclude(exclusions)
	if err := src.IncludePools(ctx); err != nil {
		return nil, errors.Join(err, src.Close(ctx))
	}
	return src, nil
}
