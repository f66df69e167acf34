package sim

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// Each host starts guests on one attached image, without regard for the other hosts, and restarts their servers.
// Most guests are the destination of a migration. The others get the image only while it has no owner.
//
// Writes are ordered by ticket, and then by time. A block must never return to a write before its last
// durable one. A write that began after a newer ticket had written must neither succeed nor appear.

const (
	withHandover = "handover"

	handoverImageName = "default/handover"
)

// handoverWrite is the oracle's record of a write.
type handoverWrite struct {
	ticket, value uint64
	block         int
	forbidden     bool
}

func (a handoverWrite) before(b handoverWrite) bool {
	return a.ticket < b.ticket || a.ticket == b.ticket && a.value < b.value
}

// handoverDisk is the oracle's knowledge of the image.
type handoverDisk struct {
	uuid             string
	inode            ashlar.Inode
	writes           map[uint64]handoverWrite // by value; 0 is the initial content
	attempted, owner uint64                   // the newest tickets that have sent and completed a write
	durable          [nbdBlocks]handoverWrite
}

type attachedGuest struct {
	*worker
	state    nbdimage.DiskState
	unsynced [nbdBlocks]handoverWrite
}

func (r *run) makeHandoverImage(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		info, err := k.CreateImage(ctx, handoverImageName, sdk.CreateImage{Size: nbdBlocks * ashlar.ChunkSizeImage})
		if err == nil {
			r.c.handover = handoverDisk{uuid: info.UUID, inode: info.Inode, writes: map[uint64]handoverWrite{0: {}}}
			r.c.expect(&item{name: handoverImageName, inode: info.Inode, offsets: spaced(nbdBlocks, ashlar.ChunkSizeImage)})
		}
		return err
	})
}

// runAttachedGuest runs one guest until it is fenced.
func (w *worker) runAttachedGuest() {
	w.linger(8 * time.Second)
	g := &attachedGuest{worker: w, state: nbdimage.NewDiskState(w.rng.IntN(4) != 0)}
	for !g.state.Fenced && w.think() {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		tolerate(w.command(ctx, g.serve))
		cancel()
		w.linger(time.Second)
	}
	if t := g.state.Ticket; g.state.Fenced && (t.Migration || t.Used) && w.c.handover.attempted <= t.Number {
		w.wrong("ticket %d was fenced, although no newer ticket has sent a write", t.Number)
	}
}

// serve is one run of the guest's server.
func (g *attachedGuest) serve(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
	id := nbdimage.Identity{Client: c, Name: handoverImageName, Pool: "default", UUID: g.c.handover.uuid}
	disk, err := nbdimage.OpenDisk(ctx, id, g.state, func(s nbdimage.DiskState) error { g.state = s; return nil }, g.c.logger(g.name))
	if err != nil {
		return err
	}
	defer disk.Close()
	for !g.state.Fenced && g.rng.IntN(50) != 0 && g.think() {
		err := g.request(disk)
		if g.c.trace.add("request with ticket %d: %v", g.state.Ticket.Number, err); !errors.Is(err, ashlar.Fenced) {
			tolerate(err)
		}
	}
	return nil
}

func (g *attachedGuest) request(disk *nbdimage.Disk) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	d, block, ticket := &g.c.handover, g.rng.IntN(nbdBlocks), g.state.Ticket.Number
	off := uint64(block) * ashlar.ChunkSizeImage
	switch n := g.rng.IntN(10); {
	case n < 5:
		least, data := d.durable[block], make([]byte, history.BlockSize)
		if err := disk.ReadAt(ctx, data, off); err != nil {
			return err
		}
		if g.isAmbiguous(d.inode, off) {
			return nil
		}
		for _, value := range history.Values(data) {
			if w, ok := d.writes[value]; !ok || value != 0 && w.block != block {
				g.wrong("block %d of the attached image has the value %d, which was never written there", block, value)
			} else if w.forbidden || w.before(least) {
				g.wrong("block %d of the attached image has the write %+v, although %+v was durable", block, w, least)
			}
		}
	case n < 8:
		w := handoverWrite{ticket: ticket, value: uint64(len(d.writes)), block: block, forbidden: ticket < d.owner}
		d.writes[w.value], d.attempted = w, max(d.attempted, ticket)
		if err := disk.WriteAt(ctx, blockOf(w.value), off, false); err != nil {
			return err
		}
		if w.forbidden {
			g.wrong("ticket %d has written after ticket %d", ticket, d.owner)
		}
		if d.owner != 0 && d.owner < ticket {
			g.c.takeovers.paths.Handovers++
		}
		g.unsynced[block], d.owner = w, max(d.owner, ticket)
	default:
		defer clear(g.unsynced[:])
		if err := disk.Sync(ctx); err != nil {
			return err
		}
		for i, w := range g.unsynced {
			if d.durable[i].before(w) {
				d.durable[i] = w
			}
		}
	}
	return nil
}
