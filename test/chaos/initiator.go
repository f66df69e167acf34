package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// With -iscsi every node is a gateway, too, and clients are initiators: each has a
// path through every gateway and uses the blocks of one image together with all
// others. What is not answered it sends again by the next path, with the patience that
// docs/operations recommends to initiators (I-9).
const (
	diskTarget = "iqn.2026-01.com.example:chaos"
	diskImage  = "default/chaos"
	diskBlocks = 8 // of a round
	diskAll    = 16384
	// patience is how long an initiator waits before it gives a command up.
	patience = 6 * time.Second
	// initiatorsEach is how many initiators a client process has.
	initiatorsEach = 3
)

// portal returns the iSCSI address of a host.
func portal(h *harness.Host) string { return net.JoinHostPort(h.IP, strconv.Itoa(admin.ISCSIPort)) }

// makeDisk makes the image and its target.
func (c *cluster) makeDisk(ctx context.Context) error {
	if err := c.ashlar(ctx, "image", "create", diskImage, "--size", strconv.Itoa(diskAll*history.BlockSize)); err != nil {
		return err
	}
	return c.ashlar(ctx, "target", "create", diskTarget, "--lun", diskImage, "--allow", "ALL")
}

// gatewayName begins the names of gateways' sessions, and imageLock those of the locks
// that say who has an image.
const (
	gatewayName = "gateway "
	imageLock   = "image/"
)

// owner returns the node whose gateway has the image, or the address: one that runs, so that whatever
// is done to it hits who is at work.
func (c *cluster) owner(ctx context.Context) (*node, error) {
	ctx, cancel := context.WithTimeout(ctx, askShort)
	defer cancel()
	for m := (&wire.ListLocks{Limit: 100}); ; {
		var r wire.ListLocksReply
		if err := c.admin.do(ctx, m, &r); err != nil {
			return nil, nothing("nobody says who is the owner")
		}
		for _, l := range r.Locks {
			for _, n := range c.nodes {
				if strings.HasPrefix(l.Name, c.owned) && !l.Waiting && l.Client == gatewayName+n.Name && !n.proc.paused && !n.proc.Exited() {
					return n, nil
				}
			}
		}
		if m.After = r.Next; m.After == nil {
			return nil, nothing("no gateway that runs is the owner")
		}
	}
}

// initiator has a path through every gateway.
type initiator struct {
	login   iscsitest.Options
	portals []string
	now     int
	conn    *iscsitest.Conn
}

var errNotDone = errors.New("the gateway did not do it")

// try sends a command by the path that is in use, once it was told all unit
// attentions. A path that fails is left for the next one.
func (i *initiator) try(ctx context.Context, cmd iscsitest.Command) (*iscsitest.Result, error) {
	for {
		if i.conn == nil {
			dctx, cancel := context.WithTimeout(ctx, patience)
			conn, err := iscsitest.Dial(dctx, i.portals[i.now], i.login)
			cancel()
			if err != nil {
				i.now = (i.now + 1) % len(i.portals)
				return nil, err
			}
			i.conn = conn
		}
		i.conn.SetDeadline(time.Now().Add(patience))
		c := cmd
		r, err := i.conn.Do(&c)
		if err != nil {
			_ = i.conn.Close()
			i.conn = nil
			i.now = (i.now + 1) % len(i.portals)
			return nil, err
		}
		if r.Status == 2 && len(r.Sense) > 2 && r.Sense[2]&0xf == 6 {
			continue // a unit attention: it was not executed
		}
		return r, nil
	}
}

func (w *worker) diskCommand(op byte, block int, in int, out []byte) iscsitest.Command {
	cdb := make([]byte, 16)
	cdb[0] = op
	binary.BigEndian.PutUint64(cdb[2:], uint64(w.work.First+block)*history.BlockSize/512)
	if op == 0x89 { // COMPARE AND WRITE
		cdb[13] = history.BlockSize / 512
	} else {
		binary.BigEndian.PutUint32(cdb[10:], history.BlockSize/512)
	}
	return iscsitest.Command{LUN: [8]byte{1: 1}, CDB: cdb, In: in, Out: out}
}

// newInitiator makes the initiator of a worker.
func (w *worker) newInitiator() *initiator {
	return &initiator{
		login: iscsitest.Options{Target: diskTarget, Initiator: fmt.Sprintf("iqn.2026-01.com.example:w%d", w.id)}, portals: w.work.Portals, now: w.id % len(w.work.Portals),
	}
}

func diskKey(block int) string { return fmt.Sprintf("disk/%d", block) }

// disk reads, writes or compares and writes one block, until that is answered.
func (w *worker) disk() {
	if w.initiator == nil {
		w.initiator = w.newInitiator()
		w.seen = map[int]uint64{}
	}
	if w.rng.IntN(20) == 0 && w.initiator.conn != nil { // both paths are used
		_ = w.initiator.conn.Close()
		w.initiator.conn, w.initiator.now = nil, w.rng.IntN(len(w.initiator.portals))
	}
	block := w.rng.IntN(diskBlocks)
	what := w.rng.IntN(5)
	if what < 2 || w.notes.full(diskKey(block)) {
		_ = w.readDisk(context.Background(), block) // noted
		return
	}
	old, swap := w.seen[block]
	swap = swap && what == 4
	value := w.value()
	for try := 0; try < len(w.initiator.portals)*2; try++ {
		o := history.Op{Kind: history.BlockWrite, Key: diskKey(block), Value: value, Process: w.id + 1}
		data := make([]byte, history.BlockSize)
		history.Fill(data, value)
		cmd := w.diskCommand(0x8a, block, 0, data)
		if swap {
			o.Kind, o.Old = history.BlockSwap, old
			both := make([]byte, 2*history.BlockSize)
			history.Fill(both[:history.BlockSize], old)
			copy(both[history.BlockSize:], data)
			cmd = w.diskCommand(0x89, block, 0, both)
		}
		w.begin(&o)
		r, err := w.initiator.try(context.Background(), cmd)
		switch {
		case err != nil:
		case r.Status == 0:
			w.end(&o, nil)
			w.seen[block] = value
			return
		case swap && r.Status == 2 && len(r.Sense) > 2 && r.Sense[2]&0xf == 0xe: // MISCOMPARE
			o.Differs = true
			w.end(&o, nil)
			delete(w.seen, block)
			return
		default:
			err = errNotDone
		}
		w.end(&o, err)
		delete(w.seen, block)
	}
}

// readDisk reads a block.
func (w *worker) readDisk(ctx context.Context, block int) error {
	o := history.Op{Client: w.id, Kind: history.BlockRead, Key: diskKey(block), Call: now()}
	r, err := w.initiator.try(ctx, w.diskCommand(0x88, block, history.BlockSize, nil))
	if err == nil && r.Status != 0 {
		err = errNotDone
	}
	if err != nil {
		return err
	}
	if err := w.endRead(&o, r.In, nil); err != nil {
		return err
	}
	w.seen[block] = o.Value
	return nil
}

// readDisks reads every block through every gateway.
func (r *round) readDisks(ctx context.Context, k *worker) error {
	if len(r.work.Portals) == 0 {
		return nil
	}
	k.seen = map[int]uint64{}
	for at := range r.work.Portals {
		k.initiator = k.newInitiator()
		for block := range diskBlocks {
			err := harness.Poll(ctx, repairTimeout, func() error {
				if k.initiator.conn == nil {
					k.initiator.now = at
				}
				return k.readDisk(ctx, block)
			})
			if err != nil {
				return fmt.Errorf("read of %s through %s at the end: %w", diskKey(block), r.work.Portals[at], err)
			}
		}
		_ = k.initiator.conn.Close()
	}
	return nil
}
