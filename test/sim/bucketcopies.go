package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/buckets"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/test/harness/randombucket"
)

// A client changes a bucket in a volume of its own. It takes snapshots, rolls the volume back, and sends the
// snapshots to a second volume. At the end it restores the bucket there. Every version must be as in its snapshot.

const (
	bucketCopyRounds  = 3 // at most
	bucketCopyChanges = 6 // in each round
	bucketCopyPause   = 15 * time.Second
)

// copiedBucket is the state of one bucket and its copy.
type copiedBucket struct {
	*worker
	randombucket.Bucket
	files     *sdk.Client // of Files
	name      string      // of the bucket and its volume
	snapshots []bucketSnapshot
	intact    func() bool // no fault may have lost a change
}

type bucketSnapshot struct {
	sdk.VolumeSnapshot
	state randombucket.State
}

// copyBucket uses a new bucket until it is copied or a call fails, whose effect may still come later.
func (w *worker) copyBucket() {
	w.linger(bucketCopyPause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	began := w.now()
	b := &copiedBucket{worker: w, name: fmt.Sprint("copied", w.value()), intact: func() bool {
		return !exSyncAcrossOutage.applies(w.c.outageSince(began)) && !exErrorsAfterDiskFault.applies(w.c.disksFailed)
	}}
	err := w.command(ctx, func(ctx context.Context, objects *sdk.Client, _ *sdk.Volume) error {
		return w.command(ctx, func(ctx context.Context, files *sdk.Client, _ *sdk.Volume) error {
			b.Objects, b.files = objects, files
			return b.run(ctx)
		})
	})
	w.c.trace.add("client %d leaves bucket %s after %d snapshots: %v", w.id, b.name, len(b.snapshots), err)
	refusals := []ashlar.Kind{ashlar.Conflict, ashlar.NotEmpty, ashlar.Invalid}
	if slices.ContainsFunc(refusals, func(k ashlar.Kind) bool { return errors.Is(err, k) }) && b.intact() {
		w.wrong("bucket %s, which only client %d uses, at %v: %w", b.name, w.id, w.c.trace.Now(), err)
	}
	tolerate(err)
}

func (b *copiedBucket) run(ctx context.Context) error {
	if err := b.create(ctx); err != nil {
		return err
	}
	var sent bucketSnapshot
	for range 1 + b.rng.IntN(bucketCopyRounds) {
		if !b.think() {
			return nil
		}
		s, err := b.round(ctx)
		if err == nil {
			err = b.send(ctx, sent.Name, s.Name)
		}
		if sent = s; err != nil {
			return err
		}
	}
	restored := b.name + "-restored"
	results, err := buckets.Restore(ctx, b.files, b.name+"-copy", b.Record.Path, buckets.Options{All: true, Name: restored})
	if err != nil {
		return err
	}
	if (len(results) != 1 || results[0].Problem != "") && b.intact() {
		b.wrong("bucket %s was restored with the result %+v", b.name, results)
	}
	got, err := randombucket.Describe(ctx, b.Objects, restored)
	if err == nil && !got.Equal(sent.state) && b.intact() {
		b.wrong("bucket %s is %+v in snapshot %s, and was restored as %+v", b.name, sent.state, sent.Name, got)
	}
	return err
}

func (b *copiedBucket) create(ctx context.Context) error {
	a := b.Objects.Admin()
	for _, volume := range []string{b.name, b.name + "-copy"} {
		if err := a.CreateVolume(ctx, volume, admin.VolumeOptions{}); err != nil {
			return err
		}
	}
	b.Locks = b.rng.IntN(2) == 0
	info, err := a.CreateBucket(ctx, b.name, admin.BucketOptions{Volume: b.name, Path: "/bucket", Versioning: b.rng.IntN(4) > 0, ObjectLock: b.Locks})
	if err != nil {
		return err
	}
	v, err := b.files.Volume(ctx, b.name)
	if err == nil {
		b.Record, b.Files = &info.Bucket, v.WithContext(ctx)
	}
	return err
}

// round changes the bucket, may roll it back, and takes a snapshot.
func (b *copiedBucket) round(ctx context.Context) (s bucketSnapshot, err error) {
	if err := b.Change(ctx, b.rng, bucketCopyChanges); err != nil {
		return s, err
	}
	if s.state, err = randombucket.Describe(ctx, b.Objects, b.name); err == nil && len(b.snapshots) > 0 && b.rng.IntN(2) == 0 {
		s.state, err = b.rollBack(ctx, b.snapshots[b.rng.IntN(len(b.snapshots))], s.state)
	}
	if err != nil {
		return s, err
	}
	s.VolumeSnapshot, err = b.Files.CreateSnapshot(sdk.SnapshotOptions{Name: fmt.Sprint("s", b.value())})
	b.snapshots = append(b.snapshots, s)
	return s, err
}

// rollBack returns the state after a rollback. Only an object lock may prevent it.
func (b *copiedBucket) rollBack(ctx context.Context, to bucketSnapshot, before randombucket.State) (randombucket.State, error) {
	if _, err := b.Files.Rollback(to.VolumeSnapshot, "", nil); errors.Is(err, ashlar.NotOwner) && b.Locks {
		return before, nil
	} else if err != nil {
		return before, err
	}
	b.c.snapshots.rollbacks++
	after, err := randombucket.Describe(ctx, b.Objects, b.name)
	if wrong := randombucket.CheckRollback(to.state, before, after); err == nil && wrong != nil && b.intact() {
		b.wrong("bucket %s after the rollback to %s at %v: %w", b.name, to.Name, b.c.trace.Now(), wrong)
	}
	return after, err
}

func (b *copiedBucket) send(ctx context.Context, from, to string) error {
	src, err := stream.OpenVolume(ctx, b.files, b.name, from, to)
	if err != nil {
		return err
	}
	o := stream.ReceiveOptions{CheckpointWork: 32 << 10 << b.rng.IntN(5)}
	if _, err = stream.ReceiveVolume(ctx, b.files, &brokenSource{src, b.rng.IntN(60)}, b.name+"-copy", o); errors.Is(err, errBrokenOff) {
		_, err = stream.ReceiveVolume(ctx, b.files, src, b.name+"-copy", o)
	}
	return errors.Join(err, src.Close(ctx))
}
