package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/sim/survival"
)

// The oracle knows every file, image and snapshot of a run as an item. Clients read items at
// random during the run. At the end all items are read through the cluster, and then from
// each replica alone (replicas.go).

const (
	// auditPause is the longest pause of a client between two reads of items.
	auditPause = 500 * time.Millisecond
	// removeOneIn is how rarely a snapshot is removed after it was read.
	removeOneIn = 8
)

// item is a file, image or snapshot.
type item struct {
	name    string
	dir     ashlar.Inode // in which it has that name; 0 if the name is not checked
	inode   ashlar.Inode
	offsets []uint64 // of the blocks that are checked
	// key is the prefix of the blocks' keys in the history. For a snapshot these are the keys
	// of its source. It is "" if the history does not judge the item.
	key string

	// frozen says that the item never changes. Unless its content is known from the start, the
	// first read of each block sets it.
	frozen bool
	blocks [][]byte
	size   uint64 // of a frozen item; the first read sets it unless it is known
	// writtenOnce says that the item ends with data and was never larger. Every restore must keep its size.
	writtenOnce bool
	// A snapshot's first read counts as a read of its source between these two times.
	call, taken int64

	removed    bool // or its removal has begun
	unreadable bool // the last read met damage
}

// dropFinalHole stops checking the zeros at the end of an item. The disks do not store them, so an inexact
// restore cannot know the size.
func (it *item) dropFinalHole(content [][]byte) {
	n := len(content)
	for n > 1 && bytes.Equal(content[n-1], zeros[:len(content[n-1])]) {
		n--
	}
	it.offsets, it.blocks = it.offsets[:n], it.blocks[:n]
}

// spaced returns n offsets.
func spaced(n int, step uint64) []uint64 {
	out := make([]uint64, n)
	for i := range out {
		out[i] = uint64(i) * step
	}
	return out
}

func blockOf(value uint64) []byte {
	b := make([]byte, history.BlockSize)
	history.Fill(b, value)
	return b
}

// expect gives the oracle an item.
func (c *Cluster) expect(it *item) *item {
	if it.blocks == nil {
		it.blocks = make([][]byte, len(it.offsets))
	}
	c.items = append(c.items, it)
	return it
}

// expectSnapshot gives the oracle a snapshot that was requested at call and has just been acknowledged.
func (c *Cluster) expectSnapshot(source *item, dir ashlar.Inode, name string, inode ashlar.Inode, call int64) *item {
	return c.expect(&item{
		name: name, dir: dir, inode: inode, offsets: source.offsets, key: source.key, frozen: true, call: call, taken: int64(c.trace.Now()),
	})
}

// locate asks the masters where the data of an item is.
func (w *worker) locate(ctx context.Context, it *item) (*object.Ref, uint64, error) {
	var e wire.Entry
	var m wire.Message = &wire.GetAttr{Inode: it.inode}
	if it.dir != 0 {
		m = &wire.Lookup{Parent: it.dir, Name: it.name}
	}
	err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &e)
	if !it.removed && (errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Stale) || err == nil && e.Attr.Inode != it.inode) {
		w.wrong("%s is gone at %v: %v", it.name, w.c.trace.Now(), err)
	}
	return &object.Ref{Object: e.Object, Owner: it.inode}, e.Attr.Size, err
}

// readItem reads the blocks of an item and judges them. Wrong data is noted as a failure of
// the run. The error only says that the item could not be read.
func (w *worker) readItem(ctx context.Context, it *item) ([][]byte, error) {
	ref, size, err := w.locate(ctx, it)
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", it.name, err)
	}
	if it.frozen && !it.removed && size < it.offsets[len(it.offsets)-1]+history.BlockSize {
		w.wrong("%s has only %d bytes at %v", it.name, size, w.c.trace.Now())
	}
	if it.frozen && !it.removed {
		if it.size = cmp.Or(it.size, size); size != it.size {
			w.wrong("%s has %d bytes instead of %d at %v", it.name, size, it.size, w.c.trace.Now())
		}
	}
	var blocks [][]byte
	for i, off := range it.offsets {
		b, call := make([]byte, history.BlockSize), w.now()
		switch err := w.store.ReadAt(ctx, ref, b, off); {
		case err == nil && exAmbiguousBlock.applies(w.c.survival.Ambiguous(blockAt(ref, off))):
		case err == nil:
			w.judge(it, ref, i, b, call)
			blocks = append(blocks, b)
		case reportsDamage(err):
			if at := blockAt(ref, off); !it.removed && !w.c.mayBeUnreadable(at) {
				w.wrong("%s is unreadable at offset %d at %v, but no fault explains that for %v: %w%s", it.name, off, w.c.trace.Now(), at, err, w.c.survival.Describe(at))
			}
		case strings.Contains(err.Error(), chunkstore.ErrStripeUnavailable.Error()) && !w.c.allReachable() && exIntactCopyAway.applies(w.c.survival.Damaged(blockAt(ref, off))):
			it.unreadable = true // the read has waited for an absent shard, in place of a damaged one
			return nil, fmt.Errorf("read %s: %w", it.name, errUnreadable)
		default:
			return nil, fmt.Errorf("read %s at offset %d: %w", it.name, off, err)
		}
	}
	if it.unreadable = len(blocks) < len(it.offsets); it.unreadable {
		return nil, fmt.Errorf("read %s: %w", it.name, errUnreadable)
	}
	return blocks, nil
}

// blockAt returns the position of a block that a chunkserver was asked for.
func blockAt(ref *object.Ref, off uint64) survival.Block {
	x, _ := ref.Layout.Locate(off, history.BlockSize) // the request has located it
	return survival.BlockAt(x, ref.Layout.ChunkSize)
}

// judge checks one block of an item, which was read from call until now.
func (w *worker) judge(it *item, ref *object.Ref, i int, b []byte, call int64) {
	o := history.Op{Client: w.id, Kind: history.BlockRead, Key: fmt.Sprintf("%s/%d", it.key, i), Call: call, Return: w.now()}
	switch {
	case it.removed:
		return
	case it.blocks[i] != nil:
		if !bytes.Equal(b, it.blocks[i]) {
			w.wrong("%s has changed: at %v block %d (layer %x, %v) holds the values %v instead of %v",
				it.name, w.c.trace.Now(), i, uint64(ref.Layer), blockAt(ref, it.offsets[i]), history.Values(b), history.Values(it.blocks[i]))
		}
		return
	case it.frozen:
		it.blocks[i], o.Call, o.Return = b, it.call, it.taken
	}
	if it.key != "" {
		w.recordRead(&o, b)
	}
}

// audit reads an item that never changes. Sometimes it removes a snapshot, whose layer is
// then merged.
func (w *worker) audit() {
	w.linger(auditPause)
	frozen := slices.DeleteFunc(slices.Clone(w.c.items), func(it *item) bool { return !it.frozen || it.removed })
	it := frozen[w.rng.IntN(len(frozen))] // the files of the setup are never removed
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	if _, err := w.readItem(ctx, it); !tolerate(err) && it.taken != 0 && it.dir != 0 && w.rng.IntN(removeOneIn) == 0 {
		w.removeItem(ctx, it)
	}
}

func (w *worker) removeItem(ctx context.Context, it *item) {
	it.removed = true
	err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.Remove{Parent: it.dir, Name: it.name}, &wire.Entry{})
	tolerate(err)
	w.c.trace.add("client %d removes %s: %v", w.id, it.name, err)
}

// eachItem has the administrator visit the items. While clients work, it leaves out items that
// may change: a client that writes them may hold data in its cache. It also leaves out items with
// destroyed blocks, which only readItems checks.
func (r *run) eachItem(visit func(context.Context, *worker, *item) error) error {
	defer setNode(setNode(r.admin.node))
	w := &worker{client: r.admin, rng: r.admin.rng}
	for _, it := range r.c.items {
		if it.removed || it.unreadable || exAccessWithoutLease.applies(!it.frozen && !r.idle) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		err := visit(ctx, w, it)
		cancel()
		if err != nil && !errors.Is(err, errUnreadable) {
			return err
		}
	}
	return nil
}

// readItems reads every item through the cluster.
func (r *run) readItems() error {
	for _, it := range r.c.items {
		it.unreadable = false
	}
	return r.eachItem(func(ctx context.Context, w *worker, it *item) error {
		for {
			// A working client can clone the item after its lookup. A mount then repeats the lookup too.
			if _, err := w.readItem(ctx, it); r.idle || !errors.Is(err, ashlar.WrongGeneration) || ctx.Err() != nil {
				return err
			}
			<-time.After(100 * time.Millisecond)
		}
	})
}

// outageSince reports whether power has failed since a time, in a run in which that may lose
// unsynced data.
func (c *Cluster) outageSince(t int64) bool { return c.lastOutage > 0 && c.lastOutage >= t }
