package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// Before the masters are lost, a client changes a volume in all the ways that a restore cannot infer from
// the disks. Further clients truncate and clone files until the moment of the loss.
const (
	replayedVolume  = "replayed"
	replayedChanges = 40
	busyPrefix      = "busy"
	busyFiles       = 3
	// archiveDelay is the age from which a change must survive the loss of the masters.
	archiveDelay = time.Second
)

// replayCheck has the state that must survive the loss of the masters.
type replayCheck struct {
	r      *run
	rng    *rand.Rand
	before map[string]string
	busy   []*changingFile
}

// changingFile has the synced content of a file, and its content after the change in progress.
type changingFile struct {
	name         string
	synced, next []byte
}

// newReplayCheck creates the volume, and takes the last backup before the loss.
func (r *run) newReplayCheck(purpose string) (*replayCheck, error) {
	policy := ashlar.Policy{ChunkSize: ashlar.ChunkSizeMin, StripeWidth: 2, StripeUnit: ashlar.ChunkSizeMin}
	err := r.withAdministrator(func(ctx context.Context, _ *sdk.Client) error {
		return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.SetVolume{Name: replayedVolume, Mode: 0o777, Policy: policy}, &wire.VolumeReply{})
	})
	if err != nil && !errors.Is(err, ashlar.Exist) {
		return nil, err
	}
	c := &replayCheck{r: r, rng: newRand(r.c.conf.Seed, "replay "+purpose)}
	err = errors.Join(c.change(), r.askLeader(&wire.SetMetadataBackup{SetInterval: true}, &wire.Empty{}))
	for q, state := (&wire.TakeMetadataBackup{Nonce: r.c.random()}), new(wire.JobState); err == nil && len(state.Result) == 0; {
		err = r.askLeader(q, state)
	}
	return c, err
}

func (c *replayCheck) inVolume(ctx context.Context, f func(*sdk.Volume) error) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	return c.r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		v, err := k.Volume(ctx, replayedVolume)
		if err != nil {
			return err
		}
		return f(v.WithContext(ctx))
	})
}

func writeSynced(v *sdk.Volume, name string, flag int, data []byte, off int) error {
	f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE|flag, 0o666)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, int64(off))
	return errors.Join(err, f.Sync(), f.Close())
}

func (c *replayCheck) data() []byte {
	return bytes.Repeat([]byte{byte(1 + c.rng.IntN(255))}, 1+c.rng.IntN(2*history.BlockSize))
}

// change makes random changes to a few files and to the snapshots.
func (c *replayCheck) change() error {
	return c.inVolume(context.Background(), func(v *sdk.Volume) error {
		for range replayedChanges {
			if err := c.changeOnce(v); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
				return fmt.Errorf("change the volume %s: %w", replayedVolume, err)
			}
		}
		return v.Sync()
	})
}

func (c *replayCheck) changeOnce(v *sdk.Volume) error {
	name, other, off := fmt.Sprint("f", c.rng.IntN(5)), fmt.Sprint("f", c.rng.IntN(5)), c.rng.IntN(3*ashlar.ChunkSizeMin)
	switch c.rng.IntN(10) {
	case 0:
		return writeSynced(v, name, os.O_TRUNC, c.data(), 0)
	case 1, 2:
		return v.Truncate(name, int64(off))
	case 3:
		return v.Clone(name, other)
	case 4:
		return v.Rename(name, other)
	case 5:
		return v.Remove(name)
	case 6:
		all, err := v.Snapshots()
		if err == nil && len(all) > 1 {
			err = v.DeleteSnapshot(all[c.rng.IntN(len(all))])
		}
		if err == nil {
			_, err = v.CreateSnapshot(sdk.SnapshotOptions{Name: fmt.Sprint("s", c.rng.Uint32())})
		}
		return err
	}
	return writeSynced(v, name, 0, c.data(), off)
}

// loseMasters changes the volume, notes the state of all volumes, and calls lose while clients are busy.
func (c *replayCheck) loseMasters(lose func() error) (err error) {
	if err := c.change(); err != nil {
		return err
	}
	if c.before, err = c.inventory(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var created, ended sync.WaitGroup
	failures := make([]error, busyFiles)
	for i := range busyFiles {
		f := &changingFile{name: fmt.Sprint(busyPrefix, c.rng.Uint32())}
		c.busy = append(c.busy, f)
		created.Add(1)
		ended.Go(func() {
			done := sync.OnceFunc(created.Done)
			defer done()
			failures[i] = c.inVolume(ctx, func(v *sdk.Volume) error { return c.keepBusy(v, f, done) })
		})
	}
	created.Wait()
	time.Sleep(archiveDelay + time.Duration(c.rng.Int64N(int64(archiveDelay))))
	err = errors.Join(errors.Join(failures...), lose())
	cancel()
	ended.Wait()
	return err
}

// keepBusy appends to a file, and truncates or clones it, until a call fails.
func (c *replayCheck) keepBusy(v *sdk.Volume, f *changingFile, created func()) error {
	for {
		f.next = slices.Concat(f.synced, c.data())
		err := writeSynced(v, f.name, 0, f.next[len(f.synced):], len(f.synced))
		if err != nil {
			return err
		}
		f.synced = f.next
		created()
		time.Sleep(time.Duration(c.rng.IntN(100)) * time.Millisecond)
		if c.rng.IntN(2) == 0 {
			f.next = f.synced[:1+c.rng.IntN(len(f.synced))]
			err = v.Truncate(f.name, int64(len(f.next)))
		} else if err = v.Clone(f.name, f.name+".clone"); err == nil {
			err = v.Remove(f.name + ".clone")
		}
		if err != nil {
			return err
		}
		f.synced = f.next
	}
}

// inventory describes every file and snapshot of all volumes, by path.
func (c *replayCheck) inventory() (map[string]string, error) {
	all := map[string]string{}
	return all, c.r.command(repairTimeout, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		volumes, err := k.Admin().Volumes(ctx)
		if err != nil {
			return err
		}
		for _, info := range volumes {
			if strings.HasPrefix(info.Name, "recovered-") {
				continue
			}
			v, err := k.Volume(ctx, info.Name)
			if err != nil {
				return err
			}
			v = v.WithContext(ctx)
			snapshots, err := v.Snapshots()
			for _, s := range snapshots {
				err = cmp.Or(err, describeTree(all, fmt.Sprint(info.Name, "@", s.ID), v.InSnapshot(s)))
			}
			if err = cmp.Or(err, describeTree(all, info.Name, v)); err != nil {
				return fmt.Errorf("list the volume %s: %w", info.Name, err)
			}
		}
		return nil
	})
}

// describeTree adds the files of a volume or snapshot. The oracle checks the contents in other volumes.
func describeTree(all map[string]string, prefix string, v *sdk.Volume) error {
	return fs.WalkDir(v, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || strings.HasPrefix(name, busyPrefix) {
			return err
		}
		if name == "lost+found" || name == wire.SnapshotsDir {
			return fs.SkipDir
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var content []byte
		if v.Name() == replayedVolume && !d.IsDir() {
			content, err = v.ReadFile(name)
		}
		all[prefix+":/"+name] = fmt.Sprintf("inode %x, %v, %d bytes, checksum %x", info.Sys().(*ashlar.Attr).Inode, info.Mode(), info.Size(), crc32.ChecksumIEEE(content))
		if d.IsDir() && !fs.ValidPath(name) { // the SDK cannot enter it
			return fs.SkipDir
		}
		return err
	})
}

// verify checks that the restore was exact.
func (c *replayCheck) verify() error {
	var page wire.ChangedFiles
	var report report.MetadataRestore
	if err := errors.Join(c.r.askLeader(&wire.ListChangedFiles{}, &page), json.Unmarshal(page.Restore, &report)); err != nil {
		return err
	}
	c.r.c.trace.add("the restore has replayed %d entries, and changed %v", report.Replayed, report.Changes)
	after, err := c.inventory()
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(sortedKeys(c.before), sortedKeys(after)) {
		if c.before[name] != after[name] {
			return fmt.Errorf("%s was %q, and is %q after the restore %s", name, c.before[name], after[name], page.Restore)
		}
	}
	if !report.Exact {
		return fmt.Errorf("the restore was inexact: %s", report.InexactCause)
	}
	return errors.Join(c.r.readItems(), c.inVolume(context.Background(), c.verifyBusy))
}

// verifyBusy checks that the busy files have their synced content. The last change may have happened in part.
func (c *replayCheck) verifyBusy(v *sdk.Volume) error {
	for _, f := range c.busy {
		got, err := v.ReadFile(f.name)
		n := min(len(f.synced), len(f.next))
		if err != nil || !bytes.HasPrefix(got, f.synced[:n]) || len(got) > max(len(f.synced), len(f.next)) {
			return errors.Join(fmt.Errorf("after the restore, %s has other content: %d bytes instead of %d or %d", f.name, len(got), len(f.synced), len(f.next)), err)
		}
	}
	return nil
}
