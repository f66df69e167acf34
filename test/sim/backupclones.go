package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/test/harness/randomtree"
)

// The volume of the backup job has one file with data, which the clients clone. No backup may store
// that data twice. In volumes of their own, the clients also change clones and check the streams.

const (
	originalName = "original"
	originalSize = 256 << 10 // the size from which a backup looks for clones
	originalData = 8 << 10   // the rest of the file is a hole
	clonesMax    = 6
)

func makeOriginal(ctx context.Context, c *sdk.Client, volume string) error {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	return writeDurably(v.WithContext(ctx).WithCred(ashlar.Cred{}), originalName, bytes.Repeat([]byte{1}, originalData), originalSize-originalData)
}

func writeDurably(v *sdk.Volume, name string, data []byte, offset int64) error {
	f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Sync(), f.Close())
}

// cloneOriginal sometimes adds a clone that never changes.
func (w *worker) cloneOriginal(v *sdk.Volume) error {
	if n := w.rng.IntN(3 * clonesMax); n < clonesMax {
		if err := v.Clone(originalName, fmt.Sprint("clone", n)); !errors.Is(err, ashlar.Exist) {
			return err
		}
	}
	return nil
}

func (w *worker) checkStoredOnce(backups []repository.Backup) {
	for _, b := range backups {
		// A backup cannot recognize a clone while it cannot read the original.
		if b.Bytes > originalData && !exErrorsAfterDiskFault.applies(w.c.disksFailed) && !exIntactCopyAway.applies(w.c.survival.AnyDamaged()) {
			w.wrong("backup %s has %d bytes of data, and all files are clones of one with %d bytes", b.ID, b.Bytes, originalData)
		}
	}
}

// checkChangedClones clones and changes the files of a new volume between two snapshots. A stream with
// Clone records must lead to the same files as a stream without them.
func (w *worker) checkChangedClones(ctx context.Context, c *sdk.Client, volume string) error {
	if err := makeOriginal(ctx, c, volume); err != nil {
		return err
	}
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return err
	}
	v = v.WithContext(ctx).WithCred(ashlar.Cred{})
	files, snapshots := []string{originalName}, []string{"older", "newer"}
	for i, name := range snapshots {
		if err := v.Clone(files[w.rng.IntN(len(files))], name); err != nil {
			return err
		}
		files = append(files, name)
		if err := writeDurably(v, files[w.rng.IntN(len(files))], []byte{byte(2 + i)}, w.rng.Int64N(originalSize)); err != nil {
			return err
		}
		if _, err := v.CreateSnapshot(sdk.SnapshotOptions{Name: name}); err != nil {
			return err
		}
	}
	clones, err := randomtree.CheckClones(ctx, c, volume, snapshots[0], snapshots[1])
	if errors.Is(err, randomtree.ErrWrongStream) {
		w.wrong("%v", err)
	}
	w.c.trace.add("client %d finds %d clones in the streams of %s", w.id, clones, volume)
	return err
}
