package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// clonePause is the longest pause of a client between two clones.
const clonePause = 3 * time.Second

// clone clones a shared file while others write to it. Mostly it reads the clone at once,
// and often it then removes it, so that its layers are merged.
func (w *worker) clone() {
	w.linger(clonePause)
	source, fs := w.c.shared[w.rng.IntN(sharedFiles)], w.files.fs
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	call, name := w.now(), fmt.Sprintf("clone%d", w.value())
	a, err := fs.Clone(ctx, ashlar.Cred{Checked: true}, &wire.Clone{Source: source.inode, Parent: w.c.archive, Name: name})
	w.c.trace.add("client %d clones %s to %s: %v", w.id, source.name, name, err)
	if !tolerate(err) {
		w.useSnapshot(ctx, w.c.expectSnapshot(source, w.c.archive, name, a.Inode, call))
	}
}

// useSnapshot leaves a new snapshot alone, reads it, or reads and removes it.
func (w *worker) useSnapshot(ctx context.Context, it *item) {
	n := w.rng.IntN(5)
	if n == 0 {
		return
	}
	if _, err := w.readItem(ctx, it); !tolerate(err) && n > 2 {
		w.removeItem(ctx, it)
	}
}
