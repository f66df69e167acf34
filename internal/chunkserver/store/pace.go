package store

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/journal"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// checkpointLoad is the load at which a checkpoint starts.
	checkpointLoad = 0.75
	// freeLoad is the load that is admitted at the start of a checkpoint. More follows with its progress.
	freeLoad = 0.25
	// stallMax is the longest wait for the progress of a checkpoint, whose last steps report none.
	stallMax = 25 * time.Millisecond
	// paddingSize is the room in the journal that the sync of a transaction can need.
	paddingSize = 2 * journal.PageSize
)

// pacer admits transactions to the active memtable at the pace of the checkpoints, so that many short
// waits replace one long one. The load of a memtable is the fraction that it has used of its cost or of its
// third of the journal.
type pacer struct {
	sizes   *Sizes
	journal *journal.Journal
	clock   clock.Clock
	wake    func() // asks for a checkpoint

	// queue keeps waiting transactions in order.
	queue sync.Mutex
	// running is held for reading from admit to leave. A checkpoint takes it to switch the memtables.
	running sync.RWMutex

	mu       sync.Mutex
	changed  sync.Cond
	cost     int
	start    uint64 // of the active memtable's records
	released uint64 // the start of the oldest records
	reserved uint64 // bytes of the running transactions
	allowed  float64
	refusal  error // for the transactions that would have to wait
	closed   error // for all transactions
}

func (p *pacer) init(s *Store) {
	p.sizes, p.journal, p.clock, p.wake, p.changed.L = &s.sizes, s.journal, s.clock, s.wake, &p.mu
	p.start, p.released, p.allowed = s.index.Root().JournalStart, s.index.Root().JournalStart, 1
}

// load returns the load of the active memtable. p.mu must be held.
func (p *pacer) load() float64 {
	return max(float64(p.cost)/float64(p.sizes.Cost), float64(p.journal.End()+p.reserved-p.start)/float64(p.sizes.Journal/3))
}

// full reports whether a transaction must wait. A replay can leave more than one memtable's records. p.mu must be held.
func (p *pacer) full(allowed float64) bool {
	return p.load() >= allowed || p.journal.End()+p.reserved-p.released >= p.sizes.Journal/3*2
}

// due reports whether the active memtable needs a checkpoint.
func (p *pacer) due() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.load() >= checkpointLoad
}

// admit waits until a transaction may start. Unless it fails, the caller must call leave with the same size.
func (p *pacer) admit(cost int, size uint64) error {
	p.queue.Lock()
	defer p.queue.Unlock()
	if err := p.await(); err != nil {
		return err
	}
	p.running.RLock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed != nil {
		p.running.RUnlock()
		return p.closed
	}
	p.cost, p.reserved = p.cost+cost, p.reserved+size+paddingSize
	if p.allowed == 1 && p.load() >= checkpointLoad {
		p.wake()
	}
	return nil
}

func (p *pacer) await() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.full(p.allowed) {
		return nil
	}
	least := 0.0
	defer p.clock.AfterFunc(stallMax, func() { p.update(func() { least = 1 }) })()
	for p.closed == nil && p.full(max(p.allowed, least)) {
		if p.refusal != nil {
			return p.refusal
		}
		p.wake()
		p.changed.Wait()
	}
	return nil
}

// update changes the pacer, and wakes the waiting transaction.
func (p *pacer) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.changed.Signal()
}

func (p *pacer) leave(size uint64) {
	p.update(func() { p.reserved -= size + paddingSize })
	p.running.RUnlock()
}

// charge adds to the cost of the active memtable.
func (p *pacer) charge(cost int) {
	if cost > 0 {
		p.update(func() { p.cost += cost })
	}
}

// switched starts a new memtable, whose records begin at an offset.
func (p *pacer) switched(start uint64) {
	p.update(func() { p.cost, p.start, p.allowed = 0, start, freeLoad })
}

// progress says which fraction of the checkpoint is done.
func (p *pacer) progress(done float64) {
	p.update(func() { p.allowed = freeLoad + done*(checkpointLoad-freeLoad) })
}

// finished says that the checkpoint has released its records.
func (p *pacer) finished() { p.update(func() { p.released, p.allowed = p.start, 1 }) }

// refuse makes transactions fail instead of waiting, or wait again if err is nil.
func (p *pacer) refuse(err error) { p.update(func() { p.refusal = err }) }

// close makes all later transactions fail.
func (p *pacer) close(err error) {
	p.update(func() {
		if p.closed == nil {
			p.closed = err
		}
	})
}
