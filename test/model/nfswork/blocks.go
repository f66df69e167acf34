package nfswork

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	usesMax        = 8 // reads and writes while a file is open
	thinkMax       = 30 * time.Millisecond
	uncommittedMax = 200 * time.Millisecond
)

func blockKey(path string, block int) string { return fmt.Sprintf("%s/%d", path, block) }

// useBlocks opens a file, and reads and writes some blocks.
func (w *Worker) useBlocks(ctx context.Context) error {
	path := w.anyFile()
	return w.with(ctx, path, nfstest.How{}, func(f *nfstest.File) error {
		for range 1 + w.Rand.IntN(usesMax) {
			use, block := w.WriteBlock, w.Rand.IntN(w.Mount.work.Blocks)
			if w.Rand.IntN(2) == 0 || w.Notes.Full(blockKey(path, block)) {
				use = w.read
			}
			if err := use(ctx, f, path, block); err != nil {
				return err
			}
			w.linger(thinkMax)
		}
		return nil
	})
}

func (w *Worker) read(ctx context.Context, f *nfstest.File, path string, block int) error {
	o := history.Op{Kind: history.BlockRead, Key: blockKey(path, block)}
	p := make([]byte, history.BlockSize)
	w.Notes.Begin(&o)
	if _, err := f.ReadAt(ctx, p, uint64(block)*history.BlockSize); err != nil {
		return failed("read", err)
	}
	w.Notes.Read(&o, p)
	return nil
}

// WriteBlock writes a block to stable storage, at once or by a commit some time later. It counts from the
// answer to its WRITE, unless the commit had it sent again.
func (w *Worker) WriteBlock(ctx context.Context, f *nfstest.File, path string, block int) error {
	o := history.Op{Kind: history.BlockWrite, Key: blockKey(path, block), Value: w.NewID(), Sync: true, Again: true}
	p := make([]byte, history.BlockSize)
	history.Fill(p, o.Value)
	write, stable := f.WriteAt, w.Rand.IntN(2) == 0
	if stable {
		write = f.WriteSync
	}
	before := w.Mount.Counts()
	w.Notes.Begin(&o)
	err := write(ctx, p, uint64(block)*history.BlockSize)
	o.Return, o.Again = w.Notes.Now(), w.Mount.Counts() != before
	if err == nil && !stable {
		w.linger(uncommittedMax)
		if err = f.Sync(ctx); w.Mount.Counts().Rewritten != before.Rewritten {
			o.Return, o.Again = w.Notes.Now(), true
		}
	}
	if err != nil {
		o.Return, o.Again = history.Never, true
	}
	w.Notes.Record(&o)
	return failed("write", err)
}
