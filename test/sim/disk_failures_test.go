package sim

import (
	"errors"
	"log/slog"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestOnlyADiskThatFailsOfABadSectorIsAViolation(t *testing.T) {
	for _, cause := range []error{vfs.ErrBadSector, syscall.EIO} {
		var violation error
		fsys := errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
			if op.Kind == errfs.Write && inChunks(op.Path) {
				return cause
			}
			return nil
		})
		cluster := ashlar.ClusterID{1}
		if err := chunkstore.Format(fsys, "/disk", cluster); err != nil {
			t.Fatal(err)
		}
		d, err := chunkstore.Open(chunkstore.Config{
			FS: fsys, Dir: "/disk", Cluster: cluster, BootID: "b", Reserve: 1, Logger: slog.New(diskFailureLog{slog.DiscardHandler, &violation}),
		})
		if err != nil {
			t.Fatal(err)
		}
		err = d.Write(chunkstore.Key{Group: 1, Layer: 1}, &chunkstore.Write{Len: ashlar.BlockSize, Zero: true, ChunkSize: ashlar.ChunkSizeMax, Epoch: 1})
		_ = d.Close() // it has failed
		if !errors.Is(err, cause) || (violation != nil) != errors.Is(cause, vfs.ErrBadSector) {
			t.Errorf("the write returns %v, and the violation is %v", err, violation)
		}
	}
}
