package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A client changes a volume of its own, takes snapshots of it, and rolls it back to any of them. A second
// session keeps files open meanwhile.

const (
	withRollbacks = "volume-rollbacks"

	rollbackTop     = "top" // the directory that is compared
	rollbackPause   = 3 * time.Second
	rollbackChanges = 6 // at most, between two snapshots
	rollbackNames   = 4 // in each directory
)

// rolledVolume is a volume that only one worker uses.
type rolledVolume struct {
	*worker
	v, other *sdk.Volume // in two sessions
	mount    *file.FS    // in a third one, which buffers changes of names
	open     []*sdk.File // of either session
	tree     fileStates  // as it was last read
	visible  bool        // the volume lists /.snapshots
	intact   func() bool // no fault may have lost a change
}

// rollBackVolume uses a new volume until the run ends or a call fails, whose effect may still come later.
func (w *worker) rollBackVolume() {
	ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
	defer cancel()
	name, began := fmt.Sprint("rolled", w.value()), w.now()
	policy := ashlar.Policy{ChunkSize: ashlar.ChunkSizeMin, StripeWidth: 4, StripeUnit: ashlar.ChunkSizeMin}
	if tolerate(w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.SetVolume{Name: name, Mode: 0o777, Policy: policy}, &wire.VolumeReply{})) {
		return
	}
	first, v, err := w.openVolume(ctx, name)
	if tolerate(err) {
		return
	}
	defer disconnect(first)
	second, other, err := w.openVolume(ctx, name)
	if tolerate(err) {
		return
	}
	defer disconnect(second)
	mounted, err := w.mountVolume(ctx, w.name, name, fmt.Sprint(w.id))
	if tolerate(err) {
		return
	}
	defer disconnect(mounted.client)
	sessions := func() []ashlar.SessionID {
		return []ashlar.SessionID{first.Session(), second.Session(), mounted.conn.Session()}
	}
	opened := sessions()
	r := &rolledVolume{worker: w, v: v, other: other, mount: mounted.fs, intact: func() bool {
		return !exExpiredOrder.applies(slices.Contains(opened, 0) || !slices.Equal(opened, sessions())) &&
			!exSyncAcrossOutage.applies(w.c.outageSince(began)) && !exErrorsAfterDiskFault.applies(w.c.disksFailed) && !tolerate(ctx.Err())
	}}
	for err = r.fill(); err == nil && r.intact() && w.think(); w.linger(rollbackPause) {
		if err = r.round(ctx); err == nil {
			err = r.useSnapdir(ctx)
		}
		if err == nil {
			err = r.alternatePool()
		}
	}
	for _, f := range r.open {
		err = errors.Join(err, f.Close())
	}
	w.c.trace.add("client %d leaves volume %s: %v", w.id, name, err)
	// The masters can report an expiry before the client has replaced its session.
	expired := errors.Is(err, ashlar.OutcomeUnknown) && strings.Contains(err.Error(), "the session expired")
	if w.c.unlessDamaged(err) != nil && !exExpiredOrder.applies(expired) && r.intact() && !exRequestError.applies(errors.Is(err, errNoSnapshot)) {
		w.wrong("volume %s, which only client %d uses, at %v: %w", name, w.id, w.c.trace.Now(), err)
	}
}

// fill makes the first directory and files, so that few changes are refused.
func (r *rolledVolume) fill() error {
	err := r.v.MkdirAll(path.Join(rollbackTop, "dir0"), 0o777)
	for _, name := range []string{"file0", "file1", "dir0/file0"} {
		if err == nil {
			err = r.v.WriteFile(path.Join(rollbackTop, name), blockOf(r.value()), 0o666)
		}
	}
	if err == nil {
		err = r.read(r.v)
	}
	return err
}

// errNoSnapshot marks the failure of a snapshot. Unlike a file operation, it does not wait for every fault to end.
var errNoSnapshot = errors.New("no snapshot")

// round changes the volume, and then takes a snapshot or rolls the volume back.
func (r *rolledVolume) round(ctx context.Context) (err error) {
	for n := 1 + r.rng.IntN(rollbackChanges); n > 0 && err == nil; n-- {
		err = r.change(ctx)
	}
	if err == nil {
		err = r.read(r.either())
	}
	if err != nil {
		return err
	}
	kept := r.c.snapshots.kept(r.v.Name())
	if len(kept) == 0 || r.rng.IntN(3) == 0 {
		s, err := r.takeSnapshot(r.v)
		if err != nil {
			return errors.Join(errNoSnapshot, err)
		}
		return r.compare(s, "before the snapshot")
	}
	if err := r.rollBack(kept[r.rng.IntN(len(kept))]); err != nil {
		return err
	}
	s := kept[r.rng.IntN(len(kept))]
	if err := r.rereadSnapshot(r.either(), s); err != nil || len(kept) < volumeSnapshotsKept && r.rng.IntN(3) > 0 {
		return err
	}
	return s.delete(r.v)
}

func (r *rolledVolume) either() *sdk.Volume { return []*sdk.Volume{r.v, r.other}[r.rng.IntN(2)] }

// change makes a random change in either session. Some changes are refused, as on any file system.
func (r *rolledVolume) change(ctx context.Context) error {
	pick := func() string {
		dir := []string{"", "", "", "dir0", "dir0", "dir1"}[r.rng.IntN(6)]
		return path.Join(rollbackTop, dir, fmt.Sprint("file", r.rng.IntN(rollbackNames)))
	}
	dir := func() string { return path.Join(rollbackTop, fmt.Sprint("dir", r.rng.IntN(2))) }
	off := func() int64 { return int64(r.rng.IntN(2)*ashlar.ChunkSizeMin + r.rng.IntN(2)*history.BlockSize) }
	v, name, kind := r.either(), pick(), r.rng.IntN(17)
	if files := slices.DeleteFunc(sortedKeys(r.tree), func(n string) bool { return r.tree[n].attr.Type != ashlar.TypeFile }); len(files) > 0 && r.rng.IntN(3) > 0 {
		name = files[r.rng.IntN(len(files))]
	}
	var err error
	switch kind {
	case 0:
		err = v.Mkdir(dir(), 0o777)
	case 1:
		err = v.Rename(dir(), dir())
	case 2:
		err = v.RemoveAll([]string{name, name, dir()}[r.rng.IntN(3)])
	case 3:
		err = v.Rename(name, pick())
	case 4:
		err = v.Link(name, pick())
	case 5:
		err = v.Clone(name, pick())
	case 6:
		err = v.Truncate(name, off())
	case 7:
		err = v.SetXattr(name, fmt.Sprint("user.", r.rng.IntN(2)), fmt.Append(nil, r.value()), 0)
	case 8:
		err = v.WriteFile(name, blockOf(r.value()), 0o666)
	case 9:
		if kept := r.c.snapshots.kept(v.Name()); len(kept) > 0 {
			err = v.Restore(name, path.Join(wire.SnapshotsDir, kept[r.rng.IntN(len(kept))].Name, name))
		}
	case 10, 11:
		var top ashlar.Attr
		if top, err = r.mount.Lookup(ctx, ashlar.Cred{Checked: true}, r.mount.Root(), rollbackTop); err == nil {
			err = replaceFile(ctx, r.mount, top.Inode, path.Base(name), blockOf(r.value()))
		}
	default:
		err = r.writeOpenFile(v, name, off())
	}
	r.c.trace.add("client %d makes change %d to %s: %v", r.id, kind, name, err)
	if slices.Contains([]ashlar.Kind{ashlar.Exist, ashlar.NotExist, ashlar.NotEmpty, ashlar.Busy}, ashlar.KindOf(err)) {
		return nil
	}
	return err
}

// writeOpenFile writes to one of the open files, and may first open another in place of the oldest.
func (r *rolledVolume) writeOpenFile(v *sdk.Volume, name string, off int64) error {
	if len(r.open) == 0 || r.rng.IntN(2) == 0 {
		f, err := v.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666)
		if err != nil {
			return err
		}
		r.open = append(r.open, f)
	}
	_, err := r.open[r.rng.IntN(len(r.open))].WriteAt(blockOf(r.value()), off)
	if len(r.open) > rollbackNames {
		err, r.open = errors.Join(err, r.open[0].Close()), r.open[1:]
	}
	return err
}

// read reads the live tree.
func (r *rolledVolume) read(v *sdk.Volume) (err error) {
	r.tree, err = readTree(rollbackTop, func(name string) (fileState, error) { return readFileState(v, name) })
	return err
}

// compare checks that a snapshot equals the live tree as it was last read.
func (r *rolledVolume) compare(s *volumeSnapshot, when string) error {
	v := r.either()
	tree, err := readTree(rollbackTop, func(name string) (fileState, error) { return r.readInSnapshot(v, s, name) })
	if d := r.tree.difference(tree); err == nil && d != "" && r.intact() {
		r.wrong("volume %s %s differs from snapshot %d at %v: %s", s.Volume, when, s.ID, r.c.trace.Now(), d)
	}
	return err
}

// rollBack rolls the volume back, and checks what both sessions and their open files then show.
func (r *rolledVolume) rollBack(s *volumeSnapshot) error {
	call := r.now()
	safety, err := r.v.Rollback(s.VolumeSnapshot, "", nil)
	if r.c.trace.add("client %d rolls %s back to %d: %v", r.id, s.Volume, s.ID, err); err != nil {
		return errors.Join(errNoSnapshot, err)
	}
	r.c.snapshots.rollbacks++
	err = r.compare(r.expectVolumeSnapshot(safety, call), "before the rollback")
	for _, v := range []*sdk.Volume{r.v, r.other} {
		if err == nil {
			err = r.read(v)
		}
		if err == nil {
			err = r.compare(s, "after the rollback")
		}
	}
	for _, f := range r.open {
		if err == nil {
			err = r.checkOpenFile(f)
		}
	}
	return err
}

// checkOpenFile compares an open file with the tree. A file that has lost its name must stay readable.
func (r *rolledVolume) checkOpenFile(f *sdk.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	data, err := readData(f, uint64(info.Size()))
	for _, name := range sortedKeys(r.tree) {
		if want := r.tree[name]; err == nil && want.attr.Inode == info.Sys().(*ashlar.Attr).Inode && !slices.Equal(data, want.data) {
			return fmt.Errorf("after a rollback, the open file %s has %s instead of %s", name, describeData(data), describeData(want.data))
		}
	}
	return err
}
