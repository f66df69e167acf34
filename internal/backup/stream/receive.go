package stream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	checkpointWork = 256 << 20
	recordWork     = 16 << 10 // the work of a record, in addition to its data
	// lockWait is longer than the session of a killed receiver lasts.
	lockWait = 30 * time.Second
)

// ReceiveOptions holds the options of [ReceiveVolume] and [ReceiveImage].
type ReceiveOptions struct {
	// KeepDiverged accepts a target that has changed since the stream's older snapshot. The changes
	// are kept in a new snapshot, and the target is rolled back.
	KeepDiverged bool
	// CheckpointWork is the number of bytes between two points from which a transfer can resume.
	// 0 selects the default.
	CheckpointWork uint64
}

// Received is the result of a transfer.
type Received struct {
	Existed  bool   `json:"existed,omitempty"`  // the target already had the snapshot
	Diverged string `json:"diverged,omitempty"` // the snapshot that keeps the target's own changes
}

// checkpoints decides when a receiver saves its position.
type checkpoints struct {
	every, work uint64
	last        Position
	restricting bool // the previous record was a restriction
}

func newCheckpoints(o ReceiveOptions, start Position) *checkpoints {
	return &checkpoints{every: cmp.Or(o.CheckpointWork, checkpointWork), last: start}
}

// before reports whether a checkpoint is due before a record. One follows the restrictions of a stream, because
// they must be durable before the data that they protect.
func (c *checkpoints) before(r *Record) bool {
	restricted := c.restricting
	c.restricting = r.Kind == Attributes && r.At.Item == restrictionItem
	due := (c.work >= c.every || restricted && !c.restricting) && c.last.Before(r.At)
	if due {
		c.work, c.last = 0, r.At
	}
	c.work += recordWork + uint64(len(r.Data))
	return due
}

func divergedName() string { return "diverged-" + time.Now().UTC().Format("20060102T150405.000Z") }

func errDiverged(target, base string) error {
	return ashlar.E("receive", ashlar.Conflict, target, fmt.Errorf("the target has changed since snapshot %q; add --keep-diverged to keep the changes in a snapshot and roll back", base))
}

func errOtherForm(volume string, s Snapshot) error {
	cause := "with its S3 buckets, but the stream lacks them; send it with an administrator's key"
	if strings.HasSuffix(s.ID, withBuckets) {
		cause = "without its S3 buckets, but the stream has them; receive a full stream into a new volume"
	}
	return ashlar.E("receive", ashlar.Conflict, volume, fmt.Errorf("the volume has received snapshot %q %s", s.Name, cause))
}

// origin returns the Owner of a received snapshot, which identifies the snapshot of the source.
func origin(source string, s Snapshot) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", source, s.ID))
	return fmt.Sprintf("receive/%x", sum[:16])
}

// ReceiveVolume makes a volume a copy of the stream's snapshot, and then takes a snapshot with the
// same name. A full stream needs an empty volume. An incremental stream needs a volume that has
// received its older snapshot. A call that was interrupted can be repeated, and then resumes.
// It fails with [ashlar.Conflict] if another client has changed the volume since the transfer began.
func ReceiveVolume(ctx context.Context, c *client.Client, src Source, volume string, o ReceiveOptions) (result Received, err error) {
	if src.Header().Image {
		return result, ashlar.E("receive", ashlar.Invalid, volume, errors.New("the stream holds an image, not a volume"))
	}
	if src.Header().Numbering != "" { // its resumed stream would create the received files again
		return result, ashlar.E("receive", ashlar.Invalid, volume, errors.New("a backup can only be restored"))
	}
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return result, err
	}
	fs, err := plumbing.OpenFS(ctx, c, volume, nil)
	if err != nil {
		return result, err
	}
	waiting, stop := context.WithTimeout(ctx, lockWait)
	defer stop()
	lock, err := c.Lock(waiting, fmt.Sprintf("receive/%d", fs.Volume().ID), client.EX)
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil {
			err = ashlar.E("receive", ashlar.Busy, volume, errors.New("another transfer into this volume is running"))
		}
		return result, errors.Join(err, fs.Close(ctx))
	}
	locked, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-lock.Lost():
			cancel()
		case <-locked.Done():
		}
	}()
	t := &transfer{dir: stateName(c, fs.Volume().ID), identity: VolumeIdentity(c, fs.Volume().ID), volume: v.WithContext(locked).WithCred(superuser), fs: fs, docs: c, src: src, opts: o}
	t.sessions, t.session = plumbing.Sessions(c), c.Session()
	err = t.run(locked)
	// If the lock is lost, the canceled context makes Close drop the writes that are still buffered.
	err = errors.Join(err, fs.Close(locked))
	if unlockErr := lock.Unlock(ctx); !errors.Is(unlockErr, ashlar.NoSession) {
		err = errors.Join(err, unlockErr)
	}
	return t.result, err
}

// transfer is one call of ReceiveVolume.
type transfer struct {
	dir      string // see stateName
	identity string // see VolumeIdentity
	volume   *client.Volume
	fs       *file.FS
	docs     ashlar.DocumentStore
	sessions masterconn.Sessions
	session  ashlar.SessionID // which holds the lock
	src      Source
	opts     ReceiveOptions
	result   Received
}

func (t *transfer) run(ctx context.Context) error {
	h, name := t.src.Header(), t.volume.Name()
	snapshots, err := t.volume.Snapshots()
	if err != nil {
		return err
	}
	find := func(s Snapshot) int {
		return slices.IndexFunc(snapshots, func(x client.VolumeSnapshot) bool { return x.Owner == origin(h.Source, s) })
	}
	named := func(s Snapshot) bool {
		return slices.ContainsFunc(snapshots, func(x client.VolumeSnapshot) bool { return x.Name == s.Name })
	}
	want := progress{From: h.From.ID, To: origin(h.Source, h.To)}
	saved, err := readProgress(t.volume, t.dir, snapshots)
	switch {
	case err != nil:
		return err
	case find(h.To) >= 0:
		t.result.Existed = true
		return t.watch(ctx, wire.WatchEnd) // an interrupted call may have left it
	case find(otherForm(h.To)) >= 0:
		return errOtherForm(name, h.To)
	case !h.Full() && find(otherForm(h.From)) >= 0:
		return errOtherForm(name, h.From)
	case named(h.To) && h.Source == t.identity:
		return ashlar.E("receive", ashlar.Exist, fullName(name, h.To.Name), errors.New("the stream came from this volume, and cannot be sent back into it; receive a full stream into a new volume"))
	case named(h.To):
		return ashlar.E("receive", ashlar.Exist, fullName(name, h.To.Name), errors.New("the volume has another snapshot with this name; delete it first"))
	case !h.Full() && find(h.From) < 0 && named(h.From):
		return ashlar.E("receive", ashlar.NotExist, name, fmt.Errorf("the volume has a snapshot %q, but did not receive it from the stream's source; "+
			"changes cannot be sent back from a copy to its original, or between unrelated volumes; receive a full stream into a new volume", h.From.Name))
	case !h.Full() && find(h.From) < 0:
		return ashlar.E("receive", ashlar.NotExist, name, fmt.Errorf("the stream starts from snapshot %q, which the volume has not received; send from a snapshot that both sides have", h.From.Name))
	}
	if saved.From == want.From && saved.To == want.To {
		switch err := t.watch(ctx, wire.WatchResume); {
		case err == nil:
			return t.receive(ctx, saved)
		case !errors.Is(err, ashlar.Conflict) || !t.opts.KeepDiverged || h.Full() || h.Start != Position{}:
			return t.explainWriter(err)
		}
	}
	switch {
	case h.Start != Position{}:
		return ashlar.E("receive", ashlar.Invalid, name, errors.New("the volume has no interrupted transfer of this stream; send it without --resume"))
	case h.Full():
		err = t.begin(ctx, saved, t.checkEmpty)
	default:
		err = t.beginAt(ctx, saved, snapshots[find(h.From)])
	}
	if err != nil {
		return err
	}
	return t.receive(ctx, want)
}

// receive applies the stream from a position on, and takes the snapshot.
func (t *transfer) receive(ctx context.Context, p progress) error {
	state, err := openState(ctx, t.fs, t.dir)
	if err != nil {
		return err
	}
	if err := errors.Join(apply(ctx, t.src, state, p, t.opts), state.close(ctx)); err != nil {
		if changed := t.watch(ctx, wire.WatchCheck); errors.Is(changed, ashlar.Conflict) {
			return errors.Join(err, t.explainWriter(changed))
		}
		return err
	}
	if err := t.recordCopies(ctx); err != nil {
		return err
	}
	if _, err := t.volume.CreateSnapshot(client.SnapshotOptions{Name: t.src.Header().To.Name, Owner: p.To}); err != nil {
		return t.explainWriter(err)
	}
	return errors.Join(state.save(ctx, progress{}), t.watch(ctx, wire.WatchEnd))
}

// watch makes the masters record whether another client changes the volume. They then refuse the received snapshot.
func (t *transfer) watch(ctx context.Context, step wire.WatchStep) error {
	h := t.src.Header()
	m := &wire.WatchVolume{Volume: t.fs.Volume().ID, Owner: origin(h.Source, h.To), Step: step}
	return t.sessions.DoIn(ctx, t.session, superuser, m, &wire.Empty{})
}

// begin abandons any unfinished transfer and starts the watch. It calls check before, so that a refused stream
// abandons nothing, and again afterwards, because the volume may have changed in between.
func (t *transfer) begin(ctx context.Context, unfinished progress, check func() error) error {
	err := check()
	if err == nil && unfinished != (progress{}) { // the new watch must not vouch for it
		err = t.volume.RemoveXattr(path.Join(client.SnapshotsDir, t.dir), progressName)
	}
	if err == nil {
		err = t.watch(ctx, wire.WatchBegin)
	}
	if err != nil {
		return err
	}
	return check()
}

// beginAt is begin for a volume that must equal a received snapshot.
func (t *transfer) beginAt(ctx context.Context, unfinished progress, base client.VolumeSnapshot) error {
	diverged := false
	err := t.begin(ctx, unfinished, func() error {
		err := t.checkUnchanged(ctx, base)
		if diverged = errors.Is(err, ashlar.Conflict) && t.opts.KeepDiverged; diverged {
			return nil
		}
		return err
	})
	if err == nil && diverged {
		t.result.Diverged = divergedName()
		_, err = t.volume.Rollback(base, t.result.Diverged, nil)
	}
	return err
}

// explainWriter adds the next step to a failure of the watch.
func (t *transfer) explainWriter(err error) error {
	if !errors.Is(err, ashlar.Conflict) {
		return err
	}
	next := "send the changes again without --resume, and add --keep-diverged to keep the volume's state in a snapshot and roll back"
	if h := t.src.Header(); h.Full() {
		next = "receive the stream into a new volume"
	}
	return ashlar.E("receive", ashlar.Conflict, t.volume.Name(), errors.New("the target has changed during the transfer, so it differs from the sent snapshot; stop its other writers, then "+next))
}

// checkEmpty allows only the directory of the snapshots.
func (t *transfer) checkEmpty() error {
	entries, err := t.volume.ReadDir(".")
	if err == nil && (len(entries) > 1 || len(entries) == 1 && entries[0].Name() != client.SnapshotsDir) {
		return ashlar.E("receive", ashlar.NotEmpty, t.volume.Name(), errors.New("a full stream needs an empty volume; create a new volume"))
	}
	return err
}

// checkUnchanged fails with ashlar.Conflict if the volume differs from a received snapshot.
func (t *transfer) checkUnchanged(ctx context.Context, base client.VolumeSnapshot) error {
	own, err := stateInodes(t.volume, t.dir)
	if err != nil {
		return err
	}
	diverged := errDiverged(t.volume.Name(), base.Name)
	return eachChange(ctx, t.fs, base.ID, 0, func(changes []wire.Change) error {
		if slices.ContainsFunc(changes, func(c wire.Change) bool { return !slices.Contains(own, c.Inode&inodeMask) }) {
			return diverged
		}
		return nil
	})
}

// ResumePosition returns the position from which an interrupted transfer into a volume or image can resume.
func ResumePosition(ctx context.Context, c *client.Client, target string, image bool) (Position, error) {
	if image {
		token, err := c.ReceiveCheckpoint(ctx, target)
		if err != nil {
			return Position{}, err
		}
		at, _, err := parseCheckpoint(token)
		return at, err
	}
	id, saved, err := unfinishedTransfer(ctx, c, target)
	if err != nil || saved == (progress{}) {
		return Position{}, err
	}
	err = plumbing.Wire(c.Admin()).Do(ctx, &wire.WatchVolume{Volume: id, Owner: saved.To, Step: wire.WatchCheck}, &wire.Empty{})
	if errors.Is(err, ashlar.Conflict) { // the transfer can only start again
		return Position{}, nil
	}
	return saved.Next, err
}

// unfinishedTransfer returns zero progress if the volume has none.
func unfinishedTransfer(ctx context.Context, c *client.Client, volume string) (id ashlar.VolumeID, p progress, err error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return id, p, err
	}
	v = v.WithContext(ctx).WithCred(superuser)
	snapshots, err := v.Snapshots()
	if err != nil {
		return id, p, err
	}
	if id, err = c.VolumeID(ctx, volume); err == nil {
		p, err = readProgress(v, stateName(c, id), snapshots)
	}
	return id, p, err
}

// CheckNoTransfer fails with [ashlar.Busy] while a volume has only a part of a stream, and so shows no instant of its source.
func CheckNoTransfer(ctx context.Context, c *client.Client, op, volume string) error {
	_, p, err := unfinishedTransfer(ctx, c, volume)
	if err != nil || p == (progress{}) {
		return err
	}
	return ashlar.E(op, ashlar.Busy, volume, errors.New("the volume has an unfinished transfer; finish it, or return to the last received snapshot with `ashlar snapshot rollback`"))
}
