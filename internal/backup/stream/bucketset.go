package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file reads the buckets of a stream's snapshots, and describes them in the header.

// withBuckets ends the [Snapshot.ID] of a snapshot that is sent with state directories. Another key or release
// sends the snapshot without them. The IDs differ, so that no reader continues one form with the other.
const withBuckets = "-buckets"

func snapshotID(s client.VolumeSnapshot, buckets int) string {
	if buckets == 0 {
		return strconv.FormatUint(s.ID, 10)
	}
	return strconv.FormatUint(s.ID, 10) + withBuckets
}

// otherForm returns a snapshot as a sender identifies it that differs in whether it includes buckets.
func otherForm(s Snapshot) Snapshot {
	id, found := strings.CutSuffix(s.ID, withBuckets)
	if s.ID = id; !found {
		s.ID += withBuckets
	}
	return s
}

// VolumeSnapshotID returns the [Snapshot.ID] that [OpenVolume] gives a snapshot.
func VolumeSnapshotID(ctx context.Context, c *client.Client, volume ashlar.VolumeID, s client.VolumeSnapshot) (string, error) {
	set, err := bucketsOf(ctx, plumbing.Wire(c.Admin()).Do, volume, s)
	return snapshotID(s, len(set.list)), err
}

// savedBucket is a bucket in one snapshot.
type savedBucket struct {
	wire.SavedBucket
	state []byte // of BucketStateFile
	path  string // of its directory; set only in the newer snapshot
}

func (b *savedBucket) dir() ashlar.Inode  { return b.Number & inodeMask }
func (b *savedBucket) file() ashlar.Inode { return b.dir() + 1 }

// bucketSet is the buckets of a snapshot.
type bucketSet struct {
	complete bool // the snapshot keeps buckets, and the client may read them
	list     []*savedBucket
	byRoot   map[ashlar.Inode]*savedBucket
}

func (s *VolumeSource) do(ctx context.Context, m, reply wire.Message) error {
	return s.fs.Do(ctx, superuser, m, reply)
}

// loadBuckets reads the buckets of both snapshots, completes the header, and warns if the newer snapshot lacks them.
func (s *VolumeSource) loadBuckets(ctx context.Context) (err error) {
	if s.toBuckets, err = bucketsOf(ctx, s.do, s.fs.Volume().ID, s.to); err != nil {
		return err
	}
	s.header.To.ID = snapshotID(s.to, len(s.toBuckets.list))
	if s.from.ID != 0 {
		if s.fromBuckets, err = bucketsOf(ctx, s.do, s.fs.Volume().ID, s.from); err != nil {
			return err
		}
		s.header.From.ID = snapshotID(s.from, len(s.fromBuckets.list))
	}
	if !s.toBuckets.complete {
		s.warnings, err = s.bucketWarnings(ctx)
		return err
	}
	return s.announceBuckets(ctx)
}

// announceBuckets sets [Header.Buckets].
func (s *VolumeSource) announceBuckets(ctx context.Context) error {
	list := s.toBuckets.list
	digests := make([]string, len(list))
	err := inParallel(ctx, len(list), func(ctx context.Context, i int) (err error) {
		b := list[i]
		if b.path, err = s.locate(ctx, s.to, b.Root); err != nil {
			return err
		}
		name, err := s.stateName(ctx, s.to, b)
		digests[i] = BucketDigest(b.path+"/"+name, b.state)
		return err
	})
	s.header.Buckets = map[string]string{}
	for i, b := range list {
		s.header.Buckets[b.Name] = digests[i]
	}
	return err
}

// withdrawBuckets removes the buckets whose directories are excluded from the header.
func (s *VolumeSource) withdrawBuckets(x *Exclusions) {
	for _, b := range s.toBuckets.list {
		if x.Excludes(b.path + "/") {
			delete(s.header.Buckets, b.Name)
		}
	}
}

func bucketsOf(ctx context.Context, do func(context.Context, wire.Message, wire.Message) error, volume ashlar.VolumeID, s client.VolumeSnapshot) (set bucketSet, err error) {
	all, complete, err := state.SavedBuckets(ctx, do, volume, s.ID)
	if errors.Is(err, ashlar.Permission) {
		return set, nil
	}
	set = bucketSet{complete: complete, byRoot: map[ashlar.Inode]*savedBucket{}}
	for n := 0; n < len(all) && err == nil; n++ {
		b := &savedBucket{SavedBucket: all[n]}
		b.state, err = encodeBucketState(&all[n])
		set.list, set.byRoot[b.Root&inodeMask] = append(set.list, b), b
	}
	return set, err
}

// bucketWarnings names the S3 buckets of a volume whose stream lacks them.
func (s *VolumeSource) bucketWarnings(ctx context.Context) ([]string, error) {
	const (
		namesMax = 5
		lacks    = "the copy lacks their old object versions, unmapped objects, locks and settings"
	)
	buckets, err := s.c.Admin().Buckets(ctx)
	if errors.Is(err, ashlar.Permission) {
		var found wire.BoolReply
		if err := s.do(ctx, &wire.HasBuckets{Volume: s.fs.Volume().ID}, &found); err != nil && !errors.Is(err, ashlar.Permission) {
			return nil, err
		} else if !found.Yes {
			return nil, nil
		}
		return []string{fmt.Sprintf("volume %s has S3 buckets; %s, because only an administrator can read those", s.header.Name, lacks)}, nil
	}
	var names []string
	for _, b := range slices.DeleteFunc(buckets, func(b admin.BucketInfo) bool { return b.Volume != s.header.Name }) {
		names = append(names, b.Name)
	}
	if len(names) == 0 {
		return nil, err
	}
	if len(names) > namesMax {
		names = append(names[:namesMax], fmt.Sprintf("%d more", len(names)-namesMax))
	}
	return []string{fmt.Sprintf("volume %s has S3 buckets (%s); %s, because the snapshot was taken before `ashlar upgrade finish`",
		s.header.Name, strings.Join(names, ", "), lacks)}, err
}
