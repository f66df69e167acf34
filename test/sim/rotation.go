package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	withRotation = "rotation" // long-lived files are changed, truncated and snapshotted, and are rarely read

	rotationPause  = 2 * time.Second
	rotationChunks = 3
	rotationBlocks = 3 // at the start of each chunk
	rotationKept   = 2 // snapshots
)

// pageOf returns a block that ends with its own CRC-32C, as the pages of some databases do. All such
// blocks have the same CRC-32C, so a repair that trusts it can return an outdated block.
func pageOf(value uint64) []byte {
	b := blockOf(value)[:history.BlockSize-crc32.Size]
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// rotatedFile is an open file, the content that it must have, and its snapshots.
type rotatedFile struct {
	*worker
	name      string
	h         *file.Handle
	blocks    written
	snapshots []*item // oldest first
}

// rotateSnapshots keeps changing one file, takes a snapshot after each change, and removes the oldest.
// Most blocks stay untouched, so their damage is still there when a truncation or a merge reaches them.
// The calls wait out all faults. They write only whole blocks, so none may report damage.
func (w *worker) rotateSnapshots() {
	f := &rotatedFile{worker: w, name: fmt.Sprintf("rotated%d", w.value()), blocks: written{}}
	var err error
	for step := f.create; err == nil && w.think(); step = f.rotate {
		ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
		err = step(ctx)
		cancel()
		w.c.trace.add("client %d rotates %s: %v", w.id, f.name, err)
		w.linger(rotationPause)
	}
	if reportsDamage(err) && !exErrorsAfterDiskFault.applies(w.c.disksFailed) {
		w.wrong("damage has stopped the rotation of %s before %v: %w", f.name, w.c.trace.Now(), err)
	}
	if f.h != nil && !tolerate(errors.Join(err, shut(f.h))) {
		w.c.expect(f.blocks.item(f.name, f.h.Inode()))
	}
}

func (f *rotatedFile) create(ctx context.Context) (err error) {
	if f.ownMount(ctx) == nil {
		return errors.New("the volume is not mounted")
	}
	m := &wire.Make{Parent: f.c.archive, Name: f.name, Mode: 0o666, Exclusive: true}
	if f.h, _, err = f.view.fs.Create(ctx, ashlar.Cred{Checked: true}, m, file.Write); err != nil {
		return err
	}
	return f.write(ctx, f.rng.Perm(rotationChunks*rotationBlocks))
}

func rotationOffset(block int) uint64 {
	return uint64(block/rotationBlocks*ashlar.ChunkSizeMin + block%rotationBlocks*history.BlockSize)
}

// write writes and syncs blocks.
func (f *rotatedFile) write(ctx context.Context, blocks []int) (err error) {
	for _, block := range blocks {
		off := rotationOffset(block)
		f.blocks[off] = pageOf(f.value())
		err = errors.Join(err, f.h.WriteAt(ctx, f.blocks[off], off))
	}
	return errors.Join(err, f.h.Sync(ctx, false))
}

// truncate ends the file at the start of a block, or within it.
func (f *rotatedFile) truncate(ctx context.Context, block int) error {
	off, kept := rotationOffset(block), f.rng.IntN(4)*1000
	last := slices.Concat(f.blocks[off][:kept], zeros[kept:history.BlockSize])
	f.blocks.truncate(off)
	f.blocks[off] = last
	return f.h.Truncate(ctx, off+uint64(kept))
}

func (f *rotatedFile) rotate(ctx context.Context) error {
	const blocks = rotationChunks * rotationBlocks
	changed := f.rng.Perm(blocks)[:1+f.rng.IntN(2)]
	if f.rng.IntN(4) == 0 {
		if err := f.truncate(ctx, blocks/3+f.rng.IntN(blocks-blocks/3)); err != nil {
			return fmt.Errorf("truncate: %w", err)
		}
		changed = append(changed, blocks-1) // restores the size
	}
	if err := f.write(ctx, changed); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	call, m := f.now(), &wire.Clone{Source: f.h.Inode(), Parent: f.c.archive, Name: fmt.Sprint(f.name, ".", f.value())}
	a, err := f.view.fs.Clone(ctx, ashlar.Cred{Checked: true}, m)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	it := f.blocks.item(m.Name, a.Inode)
	it.dir, it.call, it.taken = m.Parent, call, f.now()
	if f.snapshots = append(f.snapshots, f.c.expect(it)); len(f.snapshots) > rotationKept {
		if oldest := f.snapshots[0]; !oldest.removed {
			f.removeItem(ctx, oldest)
		}
		f.snapshots = f.snapshots[1:]
	}
	return nil
}
