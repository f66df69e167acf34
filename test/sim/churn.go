package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	withChurn = "churn" // small files are created, and later rewritten, truncated or deleted

	churnPause = 6 * time.Second
	churnFiles = 4
	// churnChunks is the most chunks that a file has.
	churnChunks = 3
)

// churnedFile is an open file and the content that it must have.
type churnedFile struct {
	name   string
	h      *file.Handle
	blocks [][]byte
	size   uint64
	err    error // the first; the content is unknown then
}

// churn creates small files, waits, and changes them. A replica that fails in between returns with
// chunks that were since overwritten, truncated, deleted, or deleted and created again. An incremental
// catch-up must find all of these. The oracle checks the files, at the end on every replica.
func (w *worker) churn() {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout+2*churnPause)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		w.linger(churnPause)
		return
	}
	cred := ashlar.Cred{Checked: true}
	var files []*churnedFile
	for range churnFiles {
		f := &churnedFile{name: fmt.Sprintf("churned%d", w.value())}
		if f.h, _, f.err = v.fs.Create(ctx, cred, &wire.Make{Parent: w.c.archive, Name: f.name, Mode: 0o666, Exclusive: true}, file.Write); tolerate(f.err) {
			break
		}
		for i := range 1 + w.rng.IntN(churnChunks) {
			f.write(ctx, 2*i, blockOf(w.value()))
		}
		files = append(files, f)
	}
	w.linger(churnPause)
	for _, f := range files {
		action := w.rng.IntN(4)
		if action == 0 {
			_ = f.h.Close(ctx) // nothing is expected of the file
			_, _ = v.fs.Remove(ctx, cred, w.c.archive, f.name, false)
			continue
		}
		if action > 1 && f.err == nil {
			keep := w.rng.IntN(len(f.blocks))
			f.blocks, f.size = f.blocks[:keep], churnOffset(keep)
			f.err = f.h.Truncate(ctx, f.size)
		}
		f.write(ctx, w.rng.IntN(2*churnChunks), blockOf(w.value()))
		err := errors.Join(f.err, f.h.Close(ctx))
		w.c.trace.add("client %d changes %s: %v", w.id, f.name, err)
		if tolerate(err) {
			continue
		}
		it := &item{name: f.name, dir: w.c.archive, inode: f.h.Inode(), blocks: f.blocks, size: f.size, frozen: true}
		for i := range f.blocks {
			it.offsets = append(it.offsets, churnOffset(i))
		}
		w.c.expect(it)
	}
}

// churnOffset returns the offset of a position. The positions 2n and 2n+1 are adjacent blocks of one chunk.
func churnOffset(i int) uint64 {
	return uint64(i/2)*ashlar.ChunkSizeMin + uint64(i%2)*history.BlockSize
}

// write writes and syncs the block at a position. Positions that it skips are holes.
func (f *churnedFile) write(ctx context.Context, i int, block []byte) {
	if f.err != nil {
		return
	}
	for len(f.blocks) <= i {
		f.blocks = append(f.blocks, make([]byte, history.BlockSize))
	}
	f.blocks[i], f.size = block, max(f.size, churnOffset(i)+history.BlockSize)
	f.err = errors.Join(f.h.WriteAt(ctx, block, churnOffset(i)), f.h.Sync(ctx, false))
}
