package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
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
	if w.rng.IntN(4) == 0 {
		w.readTemporaryClone(ctx, source)
		return
	}
	call, name := w.now(), fmt.Sprintf("clone%d", w.value())
	a, err := fs.Clone(ctx, ashlar.Cred{Checked: true}, &wire.Clone{Source: source.inode, Parent: w.c.archive, Name: name})
	w.c.trace.add("client %d clones %s to %s: %v", w.id, source.name, name, err)
	if !tolerate(err) {
		w.useSnapshot(ctx, w.c.expectSnapshot(source, w.c.archive, name, a.Inode, call))
	}
}

// readTemporaryClone reads a file as an export does. Each block must have a value that the file had during the request.
func (w *worker) readTemporaryClone(ctx context.Context, source *item) {
	var e wire.Entry
	call, cred := w.now(), ashlar.Cred{Checked: true}
	err := w.conn.Do(ctx, cred, &wire.CloneTemporary{Source: source.inode}, &e)
	taken := w.now()
	w.c.trace.add("client %d takes a temporary clone of %s: %v", w.id, source.name, err)
	if tolerate(err) || e.Attr.Inode == 0 {
		return
	}
	h, err := w.files.fs.Open(ctx, cred, e.Attr.Inode, file.Read|file.Direct)
	if tolerate(err) {
		return
	}
	defer func() { tolerate(h.Close(ctx)) }()
	for i, off := range source.offsets {
		b := make([]byte, history.BlockSize)
		if _, err := h.ReadAt(ctx, b, off); tolerate(err) {
			return
		}
		if ref := (&object.Ref{Object: h.Object()}); !exAmbiguousBlock.applies(w.c.survival.Ambiguous(blockAt(ref, off))) {
			w.recordRead(&history.Op{Client: w.id, Kind: history.BlockRead, Key: fmt.Sprintf("%s/%d", source.key, i), Call: call, Return: taken}, b)
		}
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
