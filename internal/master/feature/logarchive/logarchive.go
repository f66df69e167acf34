// Package logarchive copies the committed entries of the Raft log to the data disks.
// It also delays each change to the layers on the disks until its entry is archived.
// See docs/internals/protocol/backup.md.
package logarchive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// copies is on how many disks the log is archived.
	copies = 3
	// flushEvery is how often entries are archived while nothing waits for them.
	flushEvery = 250 * time.Millisecond
	// gapAfter is how long the archive may be incomplete before status reports it.
	gapAfter = 10 * time.Second
)

// Log is the leader's Raft log.
type Log interface {
	// Position returns the position of the last applied entry.
	Position() wire.Position
	// Committed is [consensus.Node.Committed].
	Committed(lo, hi, maxBytes uint64) []consensus.Entry
}

// Archiver archives the log during one term.
type Archiver struct {
	l       leader.Leader
	term    *leader.Term
	log     Log
	changed leader.Signal // the choice of disks may be outdated

	mu       sync.Mutex
	record   record
	streams  []*stream
	archived uint64        // the newest entry that a disk has synced
	fastest  *stream       // the first to sync that entry
	advanced chan struct{} // closed when archived grows
	overdue  uint64        // the entry for which a request has last waited in vain
	required wire.Position // see wire.LeaderPositions
	complete clock.Time    // when a disk last had all entries since the newest backup
}

// New returns the Archiver of a term.
func New(l leader.Leader, log Log) *Archiver {
	return &Archiver{l: l, term: l.Term(), log: log, advanced: make(chan struct{}), complete: l.Term().Began}
}

// Feature declares the task, and the release of held cleanup.
func (a *Archiver) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{{Request: &wire.ReleaseCleanup{}, Serve: a.releaseCleanup}},
		Tasks:      []leader.Task{{Name: "archive the metadata log", Every: flushEvery, Wake: a.changed.Subscribe(), Step: leader.Pass(a.step)}},
		Load:       a.load,
	}
}

// step replaces the disks that have failed, and has the new entries sent.
func (a *Archiver) step(context.Context) error {
	v, err := a.l.Placement()
	if err = cmp.Or(err, a.l.Read(a.load)); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.record.Backup != 0 {
		a.chooseStreams(v)
		a.flush()
	}
	if a.record.Backup == 0 || slices.ContainsFunc(a.streams, (*stream).isComplete) {
		a.complete = a.term.Clock.Now()
	}
	return nil
}

// chooseStreams runs streams to the preferred disks, until enough of them work. A failing stream keeps
// trying, and displaces its substitute when it has caught up. a.mu must be held.
func (a *Archiver) chooseStreams(v *placement.View) {
	old, working := a.streams, 0
	a.streams = nil
	for _, d := range servingDisks(v, a.record.Disks) {
		if working == copies || len(a.streams) == disksMax {
			break
		}
		node := v.Nodes[d.Node]
		var s *stream
		if i := slices.IndexFunc(old, func(s *stream) bool { return s.disk == d.UUID && s.addr == node.Addr }); i >= 0 {
			s = old[i]
			old = slices.Delete(old, i, i+1)
		} else {
			s = a.startStream(d, node)
		}
		if a.streams = append(a.streams, s); s.err == nil {
			working++
		}
	}
	for _, s := range old {
		s.stop()
	}
}

// servingDisks returns the disks that serve, beginning with the preferred ones.
func servingDisks(v *placement.View, preferred []wire.UUID) []*placement.Disk {
	disks := make([]*placement.Disk, len(preferred))
	for _, id := range v.DiskIDs() {
		switch i := slices.Index(preferred, v.Disks[id].UUID); {
		case !v.Serves(id):
		case i >= 0:
			disks[i] = v.Disks[id]
		default:
			disks = append(disks, v.Disks[id])
		}
	}
	return slices.DeleteFunc(disks, func(d *placement.Disk) bool { return d == nil })
}

// flush wakes all streams. a.mu must be held.
func (a *Archiver) flush() {
	for _, s := range a.streams {
		s.flush()
	}
}

// Disks returns the disks to which the log is being archived.
func (a *Archiver) Disks() (disks []wire.UUID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.streams {
		if s.err == nil {
			disks = append(disks, s.disk)
		}
	}
	return disks
}

// NeedsBackup reports whether a backup would start the archive, complete a copy of it, or let it shrink.
func (a *Archiver) NeedsBackup() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.record.Backup == 0 || slices.ContainsFunc(a.streams, func(s *stream) bool {
		return s.err == nil && s.state.Last > a.record.Backup && (s.state.Crowded || !s.isComplete())
	})
}

// Status describes the archive.
func (a *Archiver) Status() *report.MetadataArchiveStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.record.Backup == 0 {
		return &report.MetadataArchiveStatus{State: report.ArchiveOff}
	}
	out := &report.MetadataArchiveStatus{State: report.ArchiveOK, Index: a.record.Backup}
	cause := "no data disk that works has all changes since the newest backup"
	for _, s := range a.streams {
		if out.Bytes = max(out.Bytes, s.state.Bytes); s.state.First <= a.record.Backup+1 {
			out.Index = max(out.Index, s.state.Last)
		}
		if s.isComplete() {
			out.Disks = append(out.Disks, s.name)
		} else if s.err != nil {
			cause = fmt.Sprintf("cannot write to %s: %s", s.name, status.OneLine(s.err))
		}
	}
	out.Lag = max(a.log.Position().Index, out.Index) - out.Index
	if len(out.Disks) == 0 && a.term.Clock.Now().Sub(a.complete) >= gapAfter {
		out.State, out.Error = report.ArchiveGap, cause
	}
	return out
}
