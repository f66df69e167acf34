package master

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// machine is what the log drives: consensus.StateMachine over the store. It
// applies batches and runs no logic, so masters of different releases agree.
type machine Master

var _ consensus.StateMachine = (*machine)(nil)

// applier is scratch space of the apply goroutine.
type applier struct {
	ops      []kv.Op
	event    bool // one is among ops
	accepted []bool
	document bool // one is among ops
	trust    bool // the authority's record is
}

// Apply implements consensus.StateMachine. A batch that was evaluated for
// another place in the log changes nothing, at any master (I-3).
func (a *machine) Apply(entries []consensus.Entry) error {
	m := (*Master)(a)
	s := &m.replays
	s.ops, s.accepted, s.document, s.trust = s.ops[:0], s.accepted[:0], false, false
	var now int64
	var touched uint64
	s.event = false
	for _, e := range entries {
		s.accepted = append(s.accepted, false)
		if e.Data == nil {
			continue
		}
		b, err := decodeBatch(e.Data)
		if err != nil {
			return err
		}
		if b.Term != e.Term || b.Index != e.Index {
			m.log.Warn("skipping a batch of metadata changes, because it was prepared for a different position in the Raft log",
				"index", e.Index, "term", e.Term, "for_index", b.Index, "for_term", b.Term)
			continue
		}
		s.accepted[len(s.accepted)-1] = true
		if m.log.Enabled(m.ctx, slog.LevelDebug) {
			m.log.Debug("applied a Raft log entry", "index", e.Index, "note", b.Note)
		}
		s.ops = append(s.ops, b.Ops...)
		now = b.Time
		if m.concerns(b.Ops) {
			touched = e.Index
			if l := m.core.Load(); l != nil {
				l.views.record(e.Index, b.Ops)
			}
		}
	}
	last := entries[len(entries)-1].Index
	if now != 0 {
		s.ops = append(s.ops, kv.Op{Key: key.Time(), Value: timeRecord(now)})
	}
	if err := m.store.Apply(s.ops, last); err != nil {
		return err
	}
	if touched != 0 {
		m.touch(touched)
	}
	if l := m.core.Load(); l != nil {
		if s.event {
			l.features.events.Applied()
		}
		l.features.reclaim.Applied(s.ops)
		l.orphans.applied(s.ops)
		if s.document {
			if err := m.Read(func(tx meta.Tx) error { return l.features.records.Applied(tx, s.ops) }); err != nil {
				return err
			}
		}
		if s.trust {
			if err := m.Read(l.features.keys.Load); err != nil {
				return err
			}
		}
		l.applied(entries, s.accepted)
	}
	return nil
}

// concerns tells whether chunkservers wait for one of the changes.
func (m *Master) concerns(ops []kv.Op) bool {
	hit := false
	for i := range ops {
		k := ops[i].Key
		if len(k) < 3 || k[0] != 0 || k[1] != 0 {
			continue
		}
		switch {
		case placement.Concerns(k), key.Kind(k[2]) == key.KindFence:
			hit = true
		case key.Kind(k[2]) == key.KindEvents:
			m.replays.event = true
		case key.Kind(k[2]) == key.KindCluster:
			m.initialised.Store(true)
		case key.Kind(k[2]) == key.KindDocuments:
			m.replays.document = true
		case key.Kind(k[2]) == key.KindAuthority:
			m.replays.trust = true
		}
	}
	return hit
}

// timeRecord is key.Time's record: version 1, then the time.
func timeRecord(now int64) []byte {
	return binary.LittleEndian.AppendUint64(append(make([]byte, 0, 9), 1), uint64(now))
}

func (a *machine) AppliedIndex() uint64 { return a.store.Applied() }

func (a *machine) Flush() (uint64, error) { return a.store.Flushed() }

func (a *machine) Checkpoint(dir string) (uint64, error) { return a.store.Checkpoint(dir) }

func (a *machine) Restore(dir string) (uint64, error) {
	m := (*Master)(a)
	index, err := m.store.Restore(path.Clean(dir))
	if err != nil {
		return 0, err
	}
	m.touch(index)
	return index, m.checkInitialised()
}

func (a *machine) LeaderChanged(now consensus.Leadership) {
	m := (*Master)(a)
	defer m.leaderMoved()
	select {
	case <-m.booted: // a group of one elects itself while Start returns
	case <-m.ctx.Done():
		return
	}
	if old := m.core.Load(); old != nil && (!now.Self || old.term != now.Term) {
		m.core.Store(nil)
		m.log.Info("this master is no longer the leader", "term", old.term)
		m.wg.Go(old.stop)
	}
	m.leadership.Store(&now)
	if !now.Self || m.core.Load() != nil || m.ctx.Err() != nil {
		return
	}
	l := newLeaderCore(m, now.Term)
	if err := m.Read(l.loadFeatures); err != nil {
		l.cancel()
		m.handOn(err)
		return
	}
	m.log.Info("this master is now the leader", "term", now.Term, "applied", m.store.Applied())
	m.touch(m.store.Applied())
	m.core.Store(l)
	l.start()
}

// handOn has another master lead, since this one can not read its state: the others have
// the same.
func (m *Master) handOn(err error) {
	if m.ctx.Err() != nil || !m.handing.CompareAndSwap(false, true) {
		return
	}
	m.log.Error("cannot read the metadata store; transferring leadership to another master", "err", err)
	m.wg.Go(func() {
		defer m.handing.Store(false)
		ctx, cancel := context.WithTimeout(m.ctx, memberCall)
		defer cancel()
		if err := m.node.Load().TransferLeadership(ctx); err != nil {
			m.log.Error("cannot transfer leadership away from the master with the unreadable metadata store", "err", err)
		}
	})
}

// unreadable is the answer when this master's disk does not give what it holds: whoever
// asks tries again, and finds another that leads.
func (l *leaderCore) unreadable(op string, err error) error {
	select {
	case l.m.readFailed <- struct{}{}:
	default:
	}
	if errors.Is(err, ashlar.Corrupt) && len(*l.m.members.Load()) == 1 {
		return ashlar.E(op, ashlar.IO, "", err) // there is no other master to try
	}
	l.m.handOn(err)
	return ashlar.E(op, ashlar.NotReady, "", err)
}
