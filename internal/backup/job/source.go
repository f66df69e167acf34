package job

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

const snapshotTime = "20060102T150405.000Z"

func snapshotPrefix(job string) string { return "backup-" + job + "-" }

// snapshotName returns the name for a job's snapshot at a time.
func snapshotName(job string, t time.Time) string {
	return snapshotPrefix(job) + t.UTC().Format(snapshotTime)
}

// source is the volume, image or site of a job. It sees only the snapshots of that job.
type source interface {
	// identity returns the [stream.Header.Source] of its streams.
	identity(ctx context.Context) (string, error)
	snapshots(ctx context.Context) ([]stream.Snapshot, error)
	createSnapshot(ctx context.Context, name string) error
	deleteSnapshot(ctx context.Context, name string) error
	// checkBase is [stream.CheckVolumeBase]. It ignores a missing snapshot.
	checkBase(ctx context.Context, name string) error
	// open returns the changes between two snapshots, or the whole snapshot if from is empty.
	open(ctx context.Context, from, to string) (openStream, error)
}

type openStream interface {
	stream.Source
	ForBackup(retry []stream.Range)
	DescribeUnreadable(context.Context, []stream.Range) string
	Close(context.Context) error
}

func sourceOf(c *client.Client, s *Settings) source {
	switch {
	case s.Site:
		return &siteSource{c: c}
	case s.Image != "":
		return imageSource{c, s.Image, s.Name}
	}
	return volumeSource{c, s.Volume, s.Name, s.Exclude}
}

// deleteExcept deletes the listed snapshots other than those with the given names.
func deleteExcept(ctx context.Context, src source, snapshots []stream.Snapshot, keep ...string) error {
	for _, s := range snapshots {
		if !slices.Contains(keep, s.Name) {
			if err := src.deleteSnapshot(ctx, s.Name); err != nil && !errors.Is(err, ashlar.NotExist) {
				return err
			}
		}
	}
	return nil
}

// unchanged returns the snapshots that no recovery can have changed.
func unchanged(ctx context.Context, src source, snapshots []stream.Snapshot) (valid []stream.Snapshot, err error) {
	for _, s := range snapshots {
		if err := src.checkBase(ctx, s.Name); err == nil {
			valid = append(valid, s)
		} else if !errors.Is(err, ashlar.Conflict) {
			return nil, err
		}
	}
	return valid, nil
}

// imageSource recognizes its snapshots by their names. A restored or received snapshot may have such a name too.
type imageSource struct {
	c          *client.Client
	image, job string
}

func (i imageSource) identity(ctx context.Context) (string, error) {
	info, err := i.c.Image(ctx, i.image)
	if err != nil {
		return "", err
	}
	return info.UUID, nil
}

func (i imageSource) snapshots(ctx context.Context) (own []stream.Snapshot, err error) {
	info, err := i.c.Image(ctx, i.image)
	if err != nil {
		return nil, err
	}
	for _, s := range info.Snapshots {
		stamp, ok := strings.CutPrefix(s.Name, snapshotPrefix(i.job))
		if _, err := time.Parse(snapshotTime, stamp); ok && err == nil && s.Origin == "" {
			own = append(own, stream.Snapshot{ID: s.UUID, Name: s.Name, Created: s.Created})
		}
	}
	return own, nil
}

func (i imageSource) createSnapshot(ctx context.Context, name string) error {
	return i.c.SnapshotImage(ctx, i.image+"@"+name)
}

func (i imageSource) deleteSnapshot(ctx context.Context, name string) error {
	return i.c.DeleteImageSnapshot(ctx, i.image+"@"+name)
}

func (i imageSource) open(ctx context.Context, from, to string) (openStream, error) {
	return stream.OpenImage(ctx, i.c, i.image, from, to)
}

func (i imageSource) checkBase(ctx context.Context, name string) error {
	info, err := i.c.Image(ctx, i.image)
	if err != nil || info.Snapshot(name) == nil {
		return err
	}
	return stream.CheckImageBase(ctx, i.c, name, info.Snapshot(name).Inode)
}
