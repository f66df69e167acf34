package status

import (
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func (r *builder) volumes() {
	for _, v := range r.Volumes {
		if pool, ok := ashlar.ImagePool(v.Name); ok {
			r.s.Images = append(r.s.Images, wire.ImagesStatus{
				Pool: pool, Count: v.Images, Bytes: v.Bytes, Volume: uint32(v.ID),
			})
			continue
		}
		r.s.Volumes = append(r.s.Volumes, wire.VolumeStatus{
			ID: uint32(v.ID), Name: v.Name, Root: uint64(v.Root), Pool: v.PoolName, ChunkSize: v.Policy.ChunkSize,
			StripeWidth: int(v.Policy.StripeWidth), StripeUnit: v.Policy.StripeUnit, Inodes: v.Inodes, Bytes: v.Bytes,
			Snapshots: v.Snapshots, Snapdir: v.Snapdir,
		})
	}
	r.s.Deleting, r.s.Merging = r.Deleting, r.Merging
}

// trash adds the trash of each volume, and the deleted volumes, to the report.
func (r *builder) trash() {
	byVolume := map[uint32]report.TrashStatus{}
	for _, t := range r.Trashes {
		byVolume[uint32(t.ID)] = report.TrashStatus{Retention: time.Duration(t.Retention).Seconds(), Entries: t.Entries, Bytes: t.Bytes}
		if t.Deleted != nil {
			r.s.DeletedVolumes = append(r.s.DeletedVolumes, report.DeletedVolume{
				ID: uint32(t.ID), Name: t.Volume.Name, Pool: t.Volume.PoolName, Deleted: time.Unix(0, t.Deleted.Time).UTC(),
				Inodes: t.Usage.Inodes, Bytes: t.Usage.Bytes,
			})
		}
	}
	for n := range r.s.Volumes {
		r.s.Volumes[n].Trash = byVolume[r.s.Volumes[n].ID]
	}
	for n := range r.s.Images {
		r.s.Images[n].Trash = byVolume[r.s.Images[n].Volume]
	}
}
