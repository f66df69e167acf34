package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	withMerges = "merges" // files are changed between a snapshot and its removal
	withInodes = "inodes" // a disk with scarce space lacks inodes instead of bytes

	mergePause = 10 * time.Second
	// mergeBlocks is the size of a file before its snapshot. It ends within its second chunk.
	mergeBlocks = ashlar.ChunkSizeMin/history.BlockSize + 3
)

// changeAndMerge writes a file, takes a snapshot, changes the file and removes the snapshot. The
// oracle then checks the file while its layers are merged, and at the end on every replica.
func (w *worker) changeAndMerge() {
	w.linger(mergePause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	cred, name := ashlar.Cred{Checked: true}, fmt.Sprintf("merged%d", w.value())
	h, _, err := v.fs.Create(ctx, cred, &wire.Make{Parent: w.c.archive, Name: name, Mode: 0o666, Exclusive: true}, file.Write)
	if tolerate(err) {
		return
	}
	blocks := map[uint64][]byte{}
	write := func(numbers []int) (err error) {
		for _, n := range numbers {
			off := uint64(n) * history.BlockSize
			blocks[off] = pageOf(w.value())
			err = errors.Join(err, h.WriteAt(ctx, blocks[off], off))
		}
		return errors.Join(err, h.Sync(ctx, false))
	}
	if err = write(w.rng.Perm(mergeBlocks)[w.rng.IntN(3):]); err == nil { // with up to two holes
		_, err = v.fs.Clone(ctx, cred, &wire.Clone{Source: h.Inode(), Parent: w.c.archive, Name: name + ".snapshot"})
	}
	if err == nil {
		// A few changes are copied down, and many cause a copy up. Some of them append.
		changes := []int{1, 3, mergeBlocks - 4}[w.rng.IntN(3)]
		err = write(w.rng.Perm(mergeBlocks + 2)[:changes])
		_, _ = v.fs.Remove(ctx, cred, w.c.archive, name+".snapshot", false) // the file is the same if it stays
	}
	err = errors.Join(err, h.Close(ctx))
	w.c.trace.add("client %d changes %s and removes its snapshot: %v", w.id, name, err)
	if tolerate(err) {
		return
	}
	it := &item{name: name, dir: w.c.archive, inode: h.Inode(), offsets: slices.Sorted(maps.Keys(blocks)), frozen: true}
	for _, off := range it.offsets {
		it.blocks = append(it.blocks, blocks[off])
	}
	w.c.expect(it)
}

// diskTrouble returns the disk fault with a name.
func (conf *Config) diskTrouble(name string) Trouble {
	t := diskFaults[name]
	if t.Scarce && conf.has(withInodes) {
		t.Scarce, t.FewInodes = false, true
	}
	return t
}
