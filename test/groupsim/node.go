package groupsim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted/sortedtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

const (
	groupID  = ashlar.PGID(1)
	storeDir = "/disk"
	reserve  = 1 << 20
	// callTimeout is the time after which a caller gives up. Its request can still arrive.
	callTimeout = 400 * time.Millisecond
	leaseTime   = 300 * time.Millisecond
)

// node is a machine with one disk.
type node struct {
	id     ashlar.DiskID
	fs     *vfs.Mem
	memory []byte
	backup *vfs.Mem
	proc   *process // nil while it is down
	gone   bool
	// old says that the old release has used the disk, and imported that the new one has.
	old, imported          bool
	lostChunk, lostCatalog bool // of the old release

	// The network loses the messages from and to the node until these times.
	mute, deaf time.Duration
	// It cannot reach the masters from isolated until reachable.
	isolated, reachable time.Duration
	// trap is called after that many more calls of the disk.
	trap      func()
	trapCalls int
	// unclean says that it has lost power or its past since it last joined.
	unclean bool
	// journalDamaged says that a sector of the journal is damaged. A start repairs it.
	journalDamaged bool

	// The masters' view.
	registered bool
	// suspect says that the disk is incomplete or restored.
	suspect bool
	sent    ashlar.Epoch
	rejoin  time.Duration
	// joined is the last epoch in which the replica has joined.
	joined ashlar.Epoch
	// search precedes the deletion of its replaced replica.
	search job
}

// process is a running chunkserver. It is the Host of its replica.
type process struct {
	*owner
	s    *sim
	node *node
	// openDisk has no delays. Its disk is for the oracle.
	openDisk
	replica *replica.Replica
	// registered says that the masters know this process, and not an earlier one.
	registered bool
	tiering    bool
}

func (s *sim) storeConfig(n *node) store.Config {
	return store.Config{
		FS: n.fs, Dir: storeDir, Engine: sortedtest.Engine{}, Memory: n.memory, Stripes: &s.tier, Sizes: s.knobs.sizes, Manual: true,
		Clock: storeClock{k: s.kernel}, Random: s.rng.Uint64,
	}
}

func (s *sim) addMachine() *node {
	n := &node{id: ashlar.DiskID(len(s.nodes) + 1), fs: vfs.NewMem(), memory: make([]byte, store.MemorySize), search: job{}}
	s.nodes = append(s.nodes, n)
	return n
}

func (s *sim) addNode() *node {
	n := s.addMachine()
	if err := errors.Join(vfs.MakeDir(n.fs, storeDir), store.Create(s.storeConfig(n))); err != nil {
		s.fail("create a store: %v", err)
	}
	s.start(n)
	return n
}

// start starts a node's process. A disk whose store cannot open is gone.
func (s *sim) start(n *node) {
	if n.proc != nil || n.gone {
		return
	}
	o, err := s.openDisk(n, n.fs)
	if err != nil {
		if s.logf("disk %d does not open: %v", n.id, err); !s.counts.indexLost {
			s.fail("disk %d does not open: %v", n.id, err)
		}
		n.gone = true
		return
	}
	p, st := &process{owner: &owner{k: s.kernel}, s: s, node: n, openDisk: o}, o.store
	if s.knobs.lazy {
		p.disk = replica.InStore(st, groupID)
	}
	p.replica, err = replica.Open(replica.Config{ID: n.id, Disk: slowDisk{o.disk, p}, Old: o.old, Host: p, Scheduler: p.owner, Limits: s.knobs.limits})
	if err == nil && st.Incomplete() != "" {
		err = st.MarkComplete()
	}
	if err == nil && o.importer != nil {
		err = o.importer.MarkComplete(groupID)
	}
	if err != nil {
		s.fail("start disk %d: %v", n.id, err)
		return
	}
	s.logf("disk %d starts, unclean %v, with %s", n.id, p.replica.State().Unclean(st.Life()), describe(p.replica.State()))
	n.imported = true
	n.proc, n.journalDamaged, n.suspect = p, false, n.suspect || p.replica.State().Incomplete
	s.disturbed++
}

// stop kills a node's process. No task may call it.
func (s *sim) stop(n *node) {
	if p := n.proc; p != nil {
		s.logf("disk %d stops", n.id)
		n.proc, n.trap = nil, nil
		p.kill()
		p.close()
		s.disturbed++
	}
}

// latency returns the time that a message takes. Some take far longer than a caller waits.
func (s *sim) latency() time.Duration {
	switch {
	case s.now < s.congested && s.rng.IntN(6) == 0, s.rng.IntN(1000) < s.knobs.late:
		return s.upTo(3 * callTimeout)
	case s.rng.IntN(8) == 0:
		return s.upTo(10 * time.Millisecond)
	}
	return s.upTo(time.Millisecond)
}

// call runs a handler in a process, as a request from a node or, if that is nil, from a client. Like a TCP
// connection, the request reaches only the process that ran when it was sent.
func (s *sim) call(ctx context.Context, from, to *node, handler func(*process) error) error {
	lost := func(from, to *node) bool { return from != nil && s.now < from.mute || to != nil && s.now < to.deaf }
	p, caller, dropped, done := to.proc, s.current.owner, lost(from, to), make(chan struct{})
	var err error
	finished := false
	finish := func(result error) {
		if !finished {
			finished, err = true, result
			close(done)
		}
	}
	defer caller.After(callTimeout, func() { finish(ashlar.Timeout) })()
	s.after(s.latency(), func() {
		switch {
		case dropped:
		case p == nil || p.dead:
			finish(ashlar.Unreachable)
		default:
			p.Go(func() {
				if result := handler(p); !lost(to, from) {
					s.after(s.latency(), func() { finish(result) })
				}
			})
		}
	})
	if caller.Wait(ctx, done); ctx.Err() != nil {
		err = ashlar.Canceled
	}
	if errors.Is(err, ashlar.Timeout) {
		s.disturbed++
	}
	return err
}

func (p *process) Call(ctx context.Context, disk ashlar.DiskID, request protocol.Request) (*protocol.Reply, error) {
	s := p.s
	var reply *protocol.Reply
	var joined string
	err := s.call(ctx, p.node, s.nodes[disk-1], func(to *process) (err error) {
		s.current.request = request
		reply, err = to.replica.Handle(request)
		if s.trace != nil {
			s.logf("disk %d to %d: %s: %v", p.node.id, disk, describe(request), err)
		}
		if err == nil {
			joined = s.handled(to, request, reply)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if joined != "" && !s.knobs.lazy && joined != s.dump(p) {
		s.fail("disk %d has joined with\n%s\nbut the primary %d has\n%s", disk, joined, p.node.id, s.dump(p))
	}
	return reply, nil
}

func (p *process) Report(ctx context.Context, r replica.Report) error {
	s, done, err := p.s, make(chan struct{}), error(ashlar.Unreachable)
	if !s.isolated(p.node) {
		s.after(s.latency(), func() { err = s.masters.report(r) })
	}
	s.after(s.latency()+s.upTo(5*time.Millisecond), func() { close(done) })
	if p.Wait(ctx, done); ctx.Err() != nil {
		return ashlar.Canceled
	}
	return err
}

func (s *sim) isolated(n *node) bool { return s.now < n.reachable }

func (p *process) Lease() error {
	if n := p.node; !p.registered || p.s.isolated(n) && p.s.now >= n.isolated+leaseTime {
		return ashlar.NoLease
	}
	return nil
}

func (p *process) Admit(id ashlar.SessionID) error {
	if p.s.fenced[id] {
		return ashlar.NoSession
	}
	return nil
}

func (p *process) WriteMin() int             { return 1 }
func (p *process) Replaced() []ashlar.DiskID { return p.s.masters.replaced }

// slowDisk makes the calls of a disk take time, and shows the changes to the oracle.
type slowDisk struct {
	replica.Disk
	p *process
}

func (d slowDisk) wait(limit time.Duration) {
	s, n := d.p.s, d.p.node
	if s.current == nil || s.current.owner != d.p.owner { // the process is starting
		return
	}
	if n.trapCalls--; n.trapCalls <= 0 && n.trap != nil {
		s.after(0, n.trap)
		n.trap = nil
	}
	if s.rng.IntN(1000) < s.knobs.late {
		limit = 2 * callTimeout
	}
	s.sleep(1 + s.upTo(limit))
}

// finish restarts the process if its store has failed, as a chunkserver would.
func (d slowDisk) finish(err error) error {
	if s, n := d.p.s, d.p.node; d.p.store.Failed() != nil {
		if !s.counts.damaged {
			s.fail("the store on disk %d has failed: %v", n.id, d.p.store.Failed())
		}
		s.after(s.upTo(5*time.Millisecond), func() {
			if n.proc == d.p {
				s.stop(n)
				s.start(n)
			}
		})
	} else if kind := ashlar.KindOf(err); kind == ashlar.Invalid || kind == ashlar.NotExist {
		if s.counts.Accepted == 0 {
			s.fail("disk %d refuses a transaction: %v", n.id, err)
		}
	}
	return err
}

func (d slowDisk) Commit(e replica.Edit) error {
	d.wait(500 * time.Microsecond)
	check := d.p.s.committing(d.p, e)
	err := d.Disk.Commit(e)
	if err == nil {
		check()
	}
	if d.p.s.trace != nil {
		d.p.s.logf("disk %d commits %s: %v", d.p.node.id, describe(e), err)
	}
	if d.p.s.rng.IntN(1000) < d.p.s.knobs.steps {
		_, _ = d.p.store.Step() // finish notices a failure
		if d.p.importer != nil && d.p.s.rng.IntN(4) == 0 {
			_, _ = d.p.importer.Step()
		}
	}
	return d.finish(err)
}

func (d slowDisk) Sync() error {
	d.wait(2 * time.Millisecond)
	return d.finish(d.Disk.Sync())
}

func (d slowDisk) Move(mark extent.Version, moves []extent.Move) error {
	d.wait(2 * time.Millisecond)
	d.p.s.counts.Moves += len(moves)
	d.p.s.logf("disk %d moves %v", d.p.node.id, moves)
	return d.finish(d.Disk.Move(mark, moves))
}

func (d slowDisk) Release(mark extent.Version, releases []extent.Release) error {
	if d.wait(2 * time.Millisecond); d.p.s.counts.damaged {
		d.p.s.disturbed++ // the stripe can have a block that no disk had when a running read asked for it
	}
	return d.finish(d.Disk.Release(mark, releases))
}

func (d slowDisk) Relabel(mark extent.Version, spans []extent.Span, nonce uint64) error {
	d.wait(2 * time.Millisecond)
	d.p.s.logf("disk %d relabels %v", d.p.node.id, spans)
	return d.finish(d.Disk.Relabel(mark, spans, nonce))
}

func (d slowDisk) Stripes() (map[string]uint64, error) {
	d.wait(2 * time.Millisecond)
	stripes, err := d.Disk.Stripes()
	return stripes, d.finish(err)
}

func (d slowDisk) Read(layer ashlar.LayerID, position uint64, dst []byte) ([]uint32, []uint64, error) {
	d.wait(300 * time.Microsecond)
	return d.Disk.Read(layer, position, dst)
}

func (d slowDisk) Scan(span extent.Span, limit int) (extent.List, uint64, error) {
	d.wait(100 * time.Microsecond)
	return d.Disk.Scan(span, limit)
}

func (d slowDisk) Changes(after extent.Version) ([]extent.Span, bool, error) {
	d.wait(300 * time.Microsecond)
	return d.Disk.Changes(after)
}

func (d slowDisk) Fetch(layer ashlar.LayerID, blocks []extent.Block) error {
	d.wait(300 * time.Microsecond)
	return d.Disk.Fetch(layer, blocks)
}

// describe returns a short text for a trace.
func describe(v any) string {
	switch v := v.(type) {
	case extent.Version:
		return fmt.Sprintf("%d.%02x.%d", v.Epoch, v.Nonce>>56, v.Op)
	case protocol.State:
		text := fmt.Sprintf("stable %s, %d unfinished, loss %d, incomplete %v, history", describe(v.Stable), len(v.Unfinished), v.Loss, v.Incomplete)
		for _, p := range v.History {
			text += fmt.Sprintf(" %d..%s", p.First, describe(p.Last))
		}
		return text
	case replica.Edit:
		text := "at " + describe(v.Mark)
		for _, c := range v.Changes {
			kind := [...]string{"set", "delete", "merge", "zeros", "data", "missing", "cold", "erase"}[c.Kind]
			text += fmt.Sprintf(" [%s %d %x-%x %s %v]", kind, c.Layer, c.Start, c.End, describe(c.Version), c.Record)
		}
		for _, value := range v.Values {
			text += " " + value.Name
		}
		return text
	case *protocol.Apply:
		return fmt.Sprint("Apply ", v.Link, " ", describe(v.Op.Version), " ", v.Op.Receipt)
	case *protocol.Join:
		return fmt.Sprint("Join ", v.Link, " ", describe(v.Mark))
	case *protocol.List:
		return fmt.Sprint("List ", v.Link, " ", describe(v.After))
	case protocol.Linked:
		return fmt.Sprintf("%T %v", v, v.LinkID())
	}
	return fmt.Sprintf("%T", v)
}
