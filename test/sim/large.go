package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/sim/limits"
)

const (
	withLarge = "large" // files and images outgrow their segments

	largePause  = 10 * time.Second
	largeRounds = 3
	largeWrites = 4 // in each round
	// Each round extends an object by so many chunks, which is more than a segment.
	largeChunks = 12
)

// largeBucket holds S3 objects. Their layouts have no limit, like those of releases before 0.9.0.
var largeBucket = wire.BucketRef{Name: "large", ID: 1}

// shrinkSegments makes segments one stripe set long, and removes one chunk in each step of a deletion.
func (conf *Config) shrinkSegments() {
	if conf.Limits == nil {
		conf.Limits = limits.Values{}
	}
	conf.Limits["master/meta/placement.segmentBytesMax"] = ashlar.ChunkSizeMin
	conf.Limits["chunkserver.removalTime"] = 0
	conf.Limits["chunkserver/chunkstore.removalBatchMin"] = 1
}

func (r *run) makeLargeBucket(ctx context.Context) error {
	m := &wire.CreateBucket{BucketRef: largeBucket, Volume: volumeName, Path: "/large", NewDirectory: true}
	return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, nil)
}

// written has the blocks of an object by their offsets.
type written map[uint64][]byte

// grow writes random blocks of the first chunks of an object, and one in the last of them.
func (b written) grow(w *worker, chunks int, chunkSize uint64, write func([]byte, uint64) error) (err error) {
	for _, chunk := range append(w.rng.Perm(chunks)[:largeWrites-1], chunks-1) {
		off := uint64(chunk) * chunkSize
		b[off] = blockOf(w.value())
		err = errors.Join(err, write(b[off], off))
	}
	return err
}

// truncate makes the blocks from size on zeros. They are checked when the object has grown again.
func (b written) truncate(size uint64) {
	for off := range b {
		if off >= size {
			b[off] = make([]byte, history.BlockSize)
		}
	}
}

func (b written) item(name string, inode ashlar.Inode) *item {
	it := &item{name: name, inode: inode, offsets: slices.Sorted(maps.Keys(b)), frozen: true}
	for _, off := range it.offsets {
		it.blocks = append(it.blocks, b[off])
	}
	return it
}

// growObject grows a file or an image over several segments. The oracle then checks it and its snapshots.
func (w *worker) growObject() {
	w.linger(largePause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	name, grow := fmt.Sprintf("large%d", w.value()), w.growFile
	if w.rng.IntN(3) == 0 {
		grow = w.growImage
	}
	items, err := grow(ctx, name)
	w.c.trace.add("client %d grows %s: %v", w.id, name, err)
	if !tolerate(err) {
		for _, it := range items {
			w.c.expect(it)
		}
	}
}

// openLarge opens a new file. Half of them are S3 objects, unless the run checks the list of buckets.
func (w *worker) openLarge(ctx context.Context, fs *file.FS, name string) (*file.Handle, error) {
	cred := ashlar.Cred{Checked: true}
	if exLargeWithoutS3.applies(w.c.conf.has(withS3)) || w.rng.IntN(2) == 0 {
		h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: w.c.archive, Name: name, Mode: 0o666, Exclusive: true}, file.Write)
		return h, err
	}
	var staged wire.StageFilesReply
	if err := w.conn.Do(ctx, cred, &wire.StageFiles{BucketRef: largeBucket, Count: 1, Wide: true}, &staged); err != nil {
		return nil, err
	}
	put := &wire.PutObject{BucketRef: largeBucket, Key: name, Inode: staged.Files[0].Inode, Size: 1}
	if err := w.conn.Do(ctx, cred, put, new(wire.BucketObject)); err != nil {
		return nil, err
	}
	return fs.Open(ctx, cred, put.Inode, file.Write)
}

func (w *worker) growFile(ctx context.Context, name string) (items []*item, err error) {
	v := w.ownMount(ctx)
	if v == nil {
		return nil, errors.New("the volume is not mounted")
	}
	h, err := w.openLarge(ctx, v.fs, name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, h.Close(ctx)) }()
	cred, blocks := ashlar.Cred{Checked: true}, written{}
	write := func(p []byte, off uint64) error { return h.WriteAt(ctx, p, off) }
	for round := 1; ; round++ {
		err := errors.Join(blocks.grow(w, round*largeChunks, ashlar.ChunkSizeMin, write), h.Sync(ctx, false))
		if err != nil || round == largeRounds {
			return append(items, blocks.item(name, h.Inode())), err
		}
		if w.rng.IntN(2) == 0 {
			m := &wire.Clone{Source: h.Inode(), Parent: w.c.archive, Name: fmt.Sprint(name, ".", round)}
			a, err := v.fs.Clone(ctx, cred, m)
			if err != nil {
				return nil, err
			}
			if w.rng.IntN(2) == 0 {
				items = append(items, blocks.item(m.Name, a.Inode))
			} else {
				_, _ = v.fs.Remove(ctx, cred, m.Parent, m.Name, false) // the file is the same if it stays
			}
		}
		if size := uint64(1+w.rng.IntN(largeChunks)) * ashlar.ChunkSizeMin; w.rng.IntN(3) == 0 {
			if err := h.Truncate(ctx, size); err != nil {
				return nil, err
			}
			blocks.truncate(size)
		}
	}
}

// growImage enlarges an image while it is open.
func (w *worker) growImage(ctx context.Context, name string) (items []*item, err error) {
	const roundBytes = largeChunks * ashlar.ChunkSizeImage
	err = w.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		info, err := k.CreateImage(ctx, name, sdk.CreateImage{Size: roundBytes})
		if err != nil {
			return err
		}
		image, err := k.OpenImage(ctx, name, sdk.OpenImage{})
		if err != nil {
			return err
		}
		blocks := written{}
		write := func(p []byte, off uint64) error { return image.WriteAt(ctx, p, off, true) }
		for round := 1; ; round++ {
			err := blocks.grow(w, round*largeChunks, ashlar.ChunkSizeImage, write)
			if err != nil || round == largeRounds {
				items = append(items, blocks.item(name, info.Inode))
				return errors.Join(err, image.Close(ctx))
			}
			if w.rng.IntN(2) == 0 {
				err = k.SnapshotImage(ctx, fmt.Sprint(name, "@", round))
			}
			size := uint64(round+1) * roundBytes
			if err := errors.Join(err, k.ResizeImage(ctx, name, size, false)); err != nil {
				return err
			}
			for image.Size() < size && ctx.Err() == nil {
				time.Sleep(thinkMax)
			}
		}
	})
	return items, err
}
