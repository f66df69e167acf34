package sim

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// What initiators do.
const (
	burstMax    = 3  // blocks that are asked for at once
	anotherPath = 25 // bursts, about, after which one takes another path for no reason
	triesMax    = 4  // of a change
	patienceMin = 200 * time.Millisecond
	diskStep    = ashlar.ChunkSizeImage / 512
)

// firstInitiator is the number of the first, among clients.
const firstInitiator = 50

// initiator uses the disk by one path at a time, and has one through every gateway.
// What is not answered in time it sends again at once by the next path, and soon
// writes something else there (I-9).
type initiator struct {
	*worker
	patience time.Duration // for one answer
	paths    []string      // names of gateways
	path     int
	conn     *iscsitest.Conn
	seen     [diskBlocks + 1]uint64
	open     map[string]int // by block: changes that it gave up and that may be made yet

	target   iscsitest.Options
	lun      uint8  // of the first blocks
	prefix   string // of the blocks' keys in the history
	writer   int    // its process in the history, which is no session of a client
	fencedAt int64  // when its image was unpublished, or 0
}

// lunOf is the logical unit of a block.
func (i *initiator) lunOf(block int) [8]byte { return [8]byte{1: i.lun + byte(block/diskBlocks)} }

func (i *initiator) keyOf(block int) string { return fmt.Sprintf("%s/%d", i.prefix, block) }

// newInitiator makes an initiator with paths through some gateways.
func (r *run) newInitiator(n int, rec *history.Recorder, paths ...string) *initiator {
	k := r.c.newClient(firstInitiator+n, rec)
	k.name = fmt.Sprintf("i%d", n)
	k.stop = make(chan struct{})
	i := &initiator{
		worker: &worker{client: k, id: 10 * k.id, rng: rand.New(rand.NewPCG(r.c.conf.Seed, uint64(2000+10*k.id)))},
		paths:  paths, open: map[string]int{}, lun: 1, prefix: "disk", writer: -k.id,
		target: iscsitest.Options{Target: diskTarget, Initiator: "iqn.2026-01.com.example:" + k.name},
	}
	i.path = n % len(paths)
	return i
}

// startInitiators has initiators use the disk.
func (r *run) startInitiators() {
	var paths []string
	for _, m := range r.c.machines {
		if m.roles.gateway {
			paths = append(paths, m.name)
		}
	}
	for n := range r.c.conf.Initiators {
		i := r.newInitiator(n+1, r.rec, paths...)
		r.initiators = append(r.initiators, i)
		i.use()
	}
}

// use works until finish is called.
func (i *initiator) use() {
	defer setNode(setNode(i.node))
	i.done.Go(func() {
		defer i.leave()
		for i.think() {
			switch n := i.rng.IntN(200); {
			case i.c.reserved.owes(i):
				i.reserve() // until it is known who has it
			case n == 0:
				i.activate()
			case n == 1:
				i.reserve()
			case n < 22:
				i.useReserved()
			default:
				i.burst()
			}
		}
	})
}

// leave closes the path that is in use, without a logout.
func (i *initiator) leave() {
	if i.conn != nil {
		_ = i.conn.Close()
		i.conn = nil
	}
}

// lose leaves a path that failed for the next.
func (i *initiator) lose() {
	i.leave()
	i.path = (i.path + 1) % len(i.paths)
}

// do sends a command of which nothing is noted.
func (i *initiator) do(cmd *iscsitest.Command) (*iscsitest.Result, error) {
	err := i.login()
	for err == nil {
		var r *iscsitest.Result
		cmd.Tag = 0
		if r, err = i.conn.Do(cmd); err == nil && senseKey(r) != unitAttention {
			return r, nil
		}
	}
	tolerate(err)
	i.lose()
	return nil, err
}

// login opens the path that is to be used, if it is not open, and gives it time.
func (i *initiator) login() error {
	if i.conn != nil {
		i.conn.SetDeadline(time.Now().Add(i.patience))
		return nil
	}
	i.patience = patienceMin << i.rng.IntN(6)
	ctx, cancel := context.WithTimeout(context.Background(), i.patience)
	defer cancel()
	nc, err := i.c.net.Dialer(i.name)(ctx, portalOf(i.paths[i.path]))
	if err != nil {
		return err
	}
	c := iscsitest.New(nc)
	c.SetDeadline(time.Now().Add(i.patience))
	if err := c.Login(i.target); err != nil {
		_ = c.Close()
		return err
	}
	i.conn = c
	return nil
}

// asking is a command and what is noted of it.
type asking struct {
	history.Op
	block int
	cmd   iscsitest.Command
	begun bool
	done  bool
	// refused: it was not done, because another has the logical unit reserved.
	refused bool
	failure error // the status and sense data, if the gateway refused the command
}

// prepare makes a command that reads, writes or compares and writes a block.
func (i *initiator) prepare(kind history.Kind, block int, value uint64) *asking {
	a := &asking{block: block, Op: history.Op{Client: i.id + block, Kind: kind, Key: i.keyOf(block)}}
	cdb := make([]byte, 16)
	binary.BigEndian.PutUint64(cdb[2:], uint64(block%diskBlocks)*diskStep)
	cdb[13] = history.BlockSize / 512 // COMPARE AND WRITE has its length there, too
	a.cmd = iscsitest.Command{LUN: i.lunOf(block), CDB: cdb}
	if kind == history.BlockRead {
		cdb[0], a.cmd.In = opRead, history.BlockSize
		return a
	}
	a.Value = value
	data := make([]byte, 2*history.BlockSize)
	history.Fill(data[history.BlockSize:], value)
	cdb[0], a.cmd.Out = opWrite, data[history.BlockSize:]
	if kind == history.BlockSwap {
		a.Old = i.seen[block]
		history.Fill(data[:history.BlockSize], a.Old)
		cdb[0], a.cmd.Out = opCompareAndWrite, data
	}
	if a.Sync = i.c.conf.syncs(i.rng); a.Sync {
		cdb[1] = forceUnitAccess
	}
	return a
}

// burst asks for some blocks at once. Changes that are not answered are sent again.
func (i *initiator) burst() {
	if i.rng.IntN(anotherPath) == 0 {
		i.leave()
		i.path = i.rng.IntN(len(i.paths))
	}
	var all []*asking
	for _, block := range i.rng.Perm(diskBlocks)[:1+i.rng.IntN(burstMax)] {
		kind := []history.Kind{history.BlockRead, history.BlockRead, history.BlockWrite, history.BlockWrite, history.BlockSwap}[i.rng.IntN(5)]
		if i.c.unanswered.full(i.keyOf(block)) {
			kind = history.BlockRead
		}
		all = append(all, i.prepare(kind, block, i.value()))
	}
	for range triesMax {
		i.ask(all)
		var again []*asking
		for _, a := range all {
			if !a.done && a.Kind.Changes() && !i.c.unanswered.full(a.Key) {
				again = append(again, i.prepare(a.Kind, a.block, a.Value))
			}
		}
		if all = again; len(all) == 0 {
			return
		}
	}
}

// ask sends commands by the path in use and waits for the answers. A path that fails is
// left for the next.
func (i *initiator) ask(all []*asking) {
	open := map[uint32]*asking{}
	start := func(a *asking) error {
		a.cmd.Tag, a.begun = 0, true
		if a.Kind.Changes() {
			i.c.byName[i.paths[i.path]].sent()
		}
		tag, err := i.conn.Start(&a.cmd)
		open[tag] = a
		return err
	}
	err := i.login()
	for _, a := range all {
		if a.Call = i.now(); err == nil {
			err = start(a)
		}
	}
	for err == nil && len(open) > 0 {
		var r *iscsitest.Result
		if r, err = i.conn.Wait(); err != nil {
			break
		}
		a := open[r.Tag]
		delete(open, r.Tag)
		if senseKey(r) == unitAttention { // it was not executed
			err = start(a)
			continue
		}
		i.take(a, r)
	}
	if err == nil {
		return
	}
	gateway := i.paths[i.path]
	i.lose()
	for _, a := range all {
		if a.begun && !a.done && a.Return == 0 {
			i.end(a, err)
			i.strand(gateway, a)
		}
	}
}

var errNotDone = errors.New("the gateway did not do it")

var errMedium = errors.New("medium error")

// take notes an answer.
func (i *initiator) take(a *asking, r *iscsitest.Result) {
	switch {
	case r.Status == statusGood:
		a.done = true
	case r.Status == statusConflict:
		a.done, a.refused = true, true
		return
	case a.Kind == history.BlockSwap && senseKey(r) == miscompare:
		a.done, a.Differs = true, true
	default:
		a.failure = fmt.Errorf("%w: status %d sense %x", errNotDone, r.Status, r.Sense)
		if senseKey(r) == mediumError {
			a.failure = errors.Join(a.failure, errMedium)
		}
		i.end(a, a.failure)
		return
	}
	if a.Kind == history.BlockRead {
		i.answerRead(&a.Op, r.In, nil)
	} else {
		i.end(a, nil)
		i.changed(a.Key)
	}
	if !a.Differs {
		i.seen[a.block] = a.Value
	}
}

// end notes how a change ended, or that a read was not answered.
func (i *initiator) end(a *asking, err error) {
	i.answer(&a.Op, err)
	if a.Kind.Changes() {
		a.Process = i.writer
		i.boundByFence(&a.Op)
		i.note(&a.Op)
	}
}

// note records a change. One that is answered is the end of those of the block that the
// initiator gave up before.
func (i *initiator) note(o *history.Op) {
	i.rec.Add(*o)
	if o.Unknown() {
		i.c.unanswered.add(o)
		i.open[o.Key]++
		return
	}
	if n := i.open[o.Key]; n > 0 {
		i.c.unanswered.settled(o.Key, n)
		i.open[o.Key] = 0
	}
}

// read reads a block once.
func (i *initiator) read(block int) error {
	a := i.prepare(history.BlockRead, block, 0)
	if i.ask([]*asking{a}); !a.done {
		return cmp.Or(a.failure, errNotDone)
	}
	return nil
}

// Of SCSI (SBC-3, SPC-4).
const (
	opRead            = 0x88
	opWrite           = 0x8a
	opCompareAndWrite = 0x89
	forceUnitAccess   = 0x08
	mediumError       = 0x3
	unitAttention     = 0x6
	miscompare        = 0xe
)

// senseKey returns why a command was not executed, 0 if it was.
func senseKey(r *iscsitest.Result) byte {
	if r.Status != 2 || len(r.Sense) < 3 {
		return 0
	}
	return r.Sense[2] & 0xf
}

// everyOutsider calls f for all who use gateways: initiators and clients of NFS.
func (r *run) everyOutsider(f func(*client)) {
	for _, i := range r.initiators {
		f(i.client)
	}
	for _, k := range r.mounters {
		f(k.client)
	}
	for _, k := range r.c.s3.clients {
		f(k)
	}
}
