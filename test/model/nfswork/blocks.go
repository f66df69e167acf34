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

// useBlocks opens a file, and reads and writes some blocks. It also truncates the file that is meant for that.
func (w *Worker) useBlocks(ctx context.Context) error {
	path := w.anyFile()
	truncates := w.Rand.IntN(3) == 0
	if truncates {
		path = w.Mount.work.Truncated
	}
	return w.with(ctx, path, nfstest.How{}, func(f *nfstest.File) error {
		for range 1 + w.Rand.IntN(usesMax) {
			use, block := w.WriteBlock, w.Rand.IntN(w.Mount.work.Blocks)
			if w.Rand.IntN(2) == 0 || w.Notes.Full(blockKey(path, block)) {
				use = w.read
			}
			if truncates && w.Rand.IntN(4) == 0 {
				use = w.truncate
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
	before := f.Counts()
	w.Notes.Begin(&o)
	err := write(ctx, p, uint64(block)*history.BlockSize)
	o.Return, o.Again = w.Notes.Now(), f.Counts() != before
	if err == nil && !stable {
		w.linger(uncommittedMax)
		if err = f.Sync(ctx); f.Counts().Rewritten != before.Rewritten {
			o.Return, o.Again = w.Notes.Now(), true
		}
	}
	if err != nil {
		o.Return, o.Again = history.Never, true
	}
	w.Notes.Record(&o)
	return failed("write", err)
}

// truncate sets the size of a file to a number of blocks. In the history it writes zeros to all later
// blocks, because a read beyond the end counts as zeros. Unlike a write it must take effect only once.
func (w *Worker) truncate(ctx context.Context, f *nfstest.File, path string, blocks int) error {
	ops := make([]history.Op, w.Mount.work.Blocks-blocks)
	for i := range ops {
		ops[i] = history.Op{Kind: history.BlockWrite, Key: blockKey(path, blocks+i), Sync: true}
		w.Notes.Begin(&ops[i])
	}
	err := f.Truncate(ctx, uint64(blocks)*history.BlockSize)
	for i := range ops {
		if ops[i].Return = w.Notes.Now(); err != nil {
			ops[i].Return = history.Never
		}
		w.Notes.Record(&ops[i])
	}
	return failed("truncate", err)
}
