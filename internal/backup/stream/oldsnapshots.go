package stream

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// scheduledClones returns the directories in /.snapshots that are snapshots from before 0.10.0, or parts of
// such snapshots. They are clones of the volume's files, and a backup would store their data again.
func (s *VolumeSource) scheduledClones(ctx context.Context, snapshot client.VolumeSnapshot) (map[ashlar.Inode]bool, error) {
	if snapshot.ID == 0 {
		return nil, nil
	}
	home, err := s.fs.Lookup(ctx, superuser, snapshot.Root, wire.SnapshotsDir)
	if errors.Is(err, ashlar.NotExist) || err == nil && (home.Type != ashlar.TypeDir || home.UID != 0) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	clones := map[ashlar.Inode]bool{}
	return clones, eachEntry(ctx, s.fs, home.Inode, func(e *wire.DirEntry) error {
		is, err := s.isScheduledClone(ctx, e)
		if is {
			clones[e.Inode] = true
		}
		return err
	})
}

// isScheduledClone is false for a snapshot that a user has renamed or copied. No schedule deletes those.
func (s *VolumeSource) isScheduledClone(ctx context.Context, e *wire.DirEntry) (bool, error) {
	if e.Type != ashlar.TypeDir {
		return false, nil
	}
	if _, err := time.Parse(wire.SnapshotTimeFormat, e.Name); err != nil {
		return strings.HasPrefix(e.Name, wire.CloneTempPrefix), nil
	}
	value, err := s.fs.GetXattr(ctx, superuser, e.Inode, wire.ScheduleXattr)
	if errors.Is(err, ashlar.NoAttr) {
		return false, nil
	}
	var mark struct{ Inode ashlar.Inode }
	return json.Unmarshal(value, &mark) == nil && mark.Inode&inodeMask == e.Inode&inodeMask, err
}
