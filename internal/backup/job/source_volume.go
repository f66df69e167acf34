package job

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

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

// checkStoreIsOutside refuses a store on the job's volume: a directory on a mount of the volume, or a bucket
// whose directory is in the volume. Neither the name of a mount nor an S3 endpoint identifies a cluster, so
// it writes a file to the store and looks for that file in the volume.
func (r *run) checkStoreIsOutside(ctx context.Context) error {
	if r.job.Site {
		sources, err := r.members(ctx)
		for i := 0; i < len(sources) && err == nil; i++ {
			err = r.memberRun(sources[i]).checkStoreIsOutside(ctx)
		}
		return err
	}
	if r.job.Volume == "" {
		return nil
	}
	dirs, err := r.possibleStorePaths(ctx)
	if err != nil || len(dirs) == 0 {
		return err
	}
	volume, err := r.Client.Volume(ctx, r.job.Volume)
	if err != nil {
		return err
	}
	volume = volume.WithContext(ctx).WithCred(ashlar.Cred{Checked: true})
	probe := "probe-" + r.job.ID
	if err := r.store.Create(ctx, probe, nil); err != nil {
		return err
	}
	var inside error
	for _, dir := range dirs {
		if _, err := volume.Lstat(client.Clean(dir + "/" + probe)); err == nil {
			inside = fmt.Errorf("%s is on volume %s, so the backups would be lost with it: choose a store outside the cluster", r.job.Location, r.job.Volume)
			break
		}
	}
	if err := r.store.Delete(ctx, probe); !r.job.IsS3() { // an S3 key that may not delete can still take backups
		return errors.Join(inside, err)
	}
	return inside
}

// possibleStorePaths returns the paths that the store could have in the job's volume.
func (r *run) possibleStorePaths(ctx context.Context) (dirs []string, err error) {
	if r.job.IsS3() {
		name, prefix := r.job.BucketAndPrefix()
		bucket, err := r.Client.Admin().Bucket(ctx, name)
		switch {
		case errors.Is(err, ashlar.NotExist):
			return nil, nil
		case err != nil:
			return nil, fmt.Errorf("cannot check whether %s is a bucket of this cluster: %w", r.job.Location, err)
		case bucket.Volume != r.job.Volume:
			return nil, nil
		}
		return []string{bucket.Path + "/" + prefix}, nil
	}
	dir := r.job.Location
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	// Each directory in the path may be the mount point, including the store itself.
	for rest, more := dir+"/", true; more; _, rest, more = strings.Cut(rest, "/") {
		dirs = append(dirs, rest)
	}
	return dirs, nil
}
