package client

import (
	"cmp"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// VolumeSnapshot is an atomic, read-only snapshot of a whole volume.
type VolumeSnapshot struct {
	// ID rises with each snapshot, and is never reused.
	ID     uint64 `json:"id"`
	Volume string `json:"volume"`
	Name   string `json:"name"`
	// Directory is the snapshot's directory in /.snapshots, which is named after its time. If Name is
	// different, /.snapshots also has a symbolic link of that name.
	Directory string    `json:"directory"`
	Created   time.Time `json:"created"`
	// Owner names the schedule or the backup that manages the snapshot, if any.
	Owner string `json:"owner,omitempty"`
	// Files and Bytes are the usage of the volume when the snapshot was taken.
	Files uint64 `json:"files"`
	Bytes uint64 `json:"bytes"`
	// Root is the inode of the snapshot's root directory.
	Root ashlar.Inode `json:"root"`
}

// String returns VOLUME@NAME. A name that begins with @ does not get a second one.
func (s VolumeSnapshot) String() string { return s.Volume + "@" + strings.TrimPrefix(s.Name, "@") }

// SnapshotOptions are the options of [Volume.CreateSnapshot].
type SnapshotOptions struct {
	// Name is optional. By default, a snapshot is named after its time.
	Name  string
	Owner string
	// Temporary asks for a snapshot that has no name and ends with the client's session. It needs
	// no administrator key.
	Temporary bool
}

func (v *Volume) describeSnapshot(s *wire.VolumeSnapshot) VolumeSnapshot {
	return VolumeSnapshot{
		ID: s.ID, Volume: v.Name(), Name: s.Name, Directory: s.Directory, Created: time.Unix(0, s.Created).UTC(), Owner: s.Owner,
		Files: s.Inodes, Bytes: s.Bytes, Root: s.Root,
	}
}

// CreateSnapshot takes a snapshot of the whole volume. The snapshot has every change that any client
// completed before the call, and is on stable storage when the call returns.
func (v *Volume) CreateSnapshot(o SnapshotOptions) (VolumeSnapshot, error) {
	var s wire.VolumeSnapshot
	m := &wire.CreateSnapshot{Volume: v.fs.Volume().ID, Name: o.Name, Owner: o.Owner, Temporary: o.Temporary}
	if err := v.c.do(v.ctx, m, &s); err != nil {
		return VolumeSnapshot{}, err
	}
	return v.describeSnapshot(&s), nil
}

// Snapshots returns the snapshots of the volume, oldest first, without the temporary ones.
func (v *Volume) Snapshots() ([]VolumeSnapshot, error) {
	var list wire.SnapshotList
	if err := v.c.do(v.ctx, &wire.ListSnapshots{Volume: v.fs.Volume().ID}, &list); err != nil {
		return nil, err
	}
	all := []VolumeSnapshot{}
	for n := range list.List {
		if s := &list.List[n]; s.Session == 0 {
			all = append(all, v.describeSnapshot(s))
		}
	}
	return all, nil
}

// FindSnapshot returns the snapshot that has a name or a directory name. The leading @ of a directory
// name is optional. It fails with [ashlar.NotExist] if there is no such snapshot.
func (v *Volume) FindSnapshot(name string) (VolumeSnapshot, error) {
	all, err := v.Snapshots()
	if err != nil {
		return VolumeSnapshot{}, err
	}
	for _, s := range all {
		if s.Name == name || s.Directory == name || s.Directory == "@"+name {
			return s, nil
		}
	}
	return VolumeSnapshot{}, ashlar.E("find snapshot", ashlar.NotExist, v.Name()+"@"+name, nil)
}

// DeleteSnapshot deletes a snapshot. The cluster frees its space in the background.
func (v *Volume) DeleteSnapshot(s VolumeSnapshot) error {
	return v.c.do(v.ctx, &wire.DeleteSnapshot{Volume: v.fs.Volume().ID, ID: s.ID}, nil)
}

// rollbackPoll is how often Rollback asks for the progress.
const rollbackPoll = 50 * time.Millisecond

// Rollback returns the whole volume to a snapshot. It first takes a snapshot of the current state with
// the name safety, which may be empty, and returns that snapshot. No snapshot is deleted or changed.
//
// File operations of all clients wait until the rollback is complete. Once it has begun, it continues even
// if the call is canceled. If progress is not nil, it is called with the number of records restored so far.
func (v *Volume) Rollback(s VolumeSnapshot, safety string, progress func(records uint64)) (VolumeSnapshot, error) {
	var taken wire.VolumeSnapshot
	id := v.fs.Volume().ID
	if err := v.c.do(v.ctx, &wire.RollbackSnapshot{Volume: id, ID: s.ID, Safety: safety}, &taken); err != nil {
		return VolumeSnapshot{}, err
	}
	ticker := cmp.Or(v.c.conf.internal.Clock, clock.Real).NewTicker(rollbackPoll)
	defer ticker.Stop()
	for {
		var list wire.SnapshotList
		if err := v.c.do(v.ctx, &wire.ListSnapshots{Volume: id}, &list); err != nil || list.RollingBackTo != s.ID {
			return v.describeSnapshot(&taken), err
		}
		if progress != nil {
			progress(list.RolledBack)
		}
		select {
		case <-ticker.C():
		case <-v.ctx.Done():
			return v.describeSnapshot(&taken), v.ctx.Err()
		}
	}
}

// InSnapshot returns a read-only view of a snapshot of the volume, starting at the snapshot's root.
func (v *Volume) InSnapshot(s VolumeSnapshot) *Volume {
	w := *v
	w.root = s.Root
	return &w
}
