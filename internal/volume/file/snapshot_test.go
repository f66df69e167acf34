package file

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAHandleStaysStaleWhenTheSlotOfItsSnapshotIsReused(t *testing.T) {
	fs := &FS{o: Options{Clock: clock.Real}}
	i := &inode{fs: fs, id: ashlar.InPartition[ashlar.Inode](wire.FirstSnapshotSlot, 7)}
	i.merge(&wire.Entry{Attr: ashlar.Attr{Gen: 1, Version: 5}, Object: wire.Object{Layer: 9}}, false)
	old := fs.handle(i, Read)
	i.merge(&wire.Entry{Attr: ashlar.Attr{Gen: 2, Version: 3}, Object: wire.Object{Layer: 8}}, false)
	if _, err := old.ReadAt(t.Context(), make([]byte, 1), 0); !errors.Is(err, ashlar.Stale) {
		t.Errorf("a read through the old handle: %v", err)
	}
	if h := fs.handle(i, Read); h.intact() != nil || h.Object().Layer != 8 {
		t.Errorf("a new handle has layer %d: %v", h.Object().Layer, h.intact())
	}
}
