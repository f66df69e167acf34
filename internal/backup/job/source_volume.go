package job

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// volumeSource recognizes its snapshots by their owner.
type volumeSource struct {
	c           *client.Client
	volume, job string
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

// checkStoreIsOutside refuses a directory store on a mount of the job's volume. The name of a mount does
// not identify its cluster, so it writes a file to the store and looks for that file in the volume.
func (r *run) checkStoreIsOutside(ctx context.Context) error {
	if r.job.Volume == "" || r.job.IsS3() {
		return nil
	}
	volume, err := r.Client.Volume(ctx, r.job.Volume)
	if err != nil {
		return err
	}
	volume = volume.WithContext(ctx).WithCred(ashlar.Cred{Checked: true})
	dir, probe := r.job.Location, "probe-"+r.job.ID
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	if err := r.store.Create(ctx, probe, nil); err != nil {
		return err
	}
	var inside error
	// Each directory in the path may be the mount point.
	for rest, more := dir+"/"+probe, true; more && inside == nil; _, rest, more = strings.Cut(rest, "/") {
		if _, err := volume.Lstat(client.Clean(rest)); err == nil {
			inside = fmt.Errorf("%s is on volume %s, so the backups would be lost with it: choose a store outside the cluster", r.job.Location, r.job.Volume)
		}
	}
	return errors.Join(inside, r.store.Delete(ctx, probe))
}
