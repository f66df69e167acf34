package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A chunkserver closes its failed and removed disks, so that an administrator can unmount them.

var errDetached = errors.New("the disk has failed or was removed, and the node has closed it")

// changeLoop makes the changes to the node's set of disks, one at a time.
func (s *Server) changeLoop() {
	tick := s.clk.NewTicker(reopenEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case change := <-s.changes:
			change()
		case <-tick.C():
			s.closeUnused()
		}
	}
}

// uuid returns the UUID of an open disk, or else of the last disk in its directory. Server.openMu must be held.
func (d *disk) uuid() (wire.UUID, bool) {
	if w := cmp.Or(d.watch, d.opened); w != nil {
		return w.store.UUID(), true
	}
	return d.s.diskList.uuidAt(d.path)
}

// noteReported marks the disks whose permanent failure a renewal has reported.
func (l *incarnation) noteReported(reported []wire.DiskInfo) {
	for i, d := range l.present {
		if text := reported[i].Error; text != "" && !strings.HasPrefix(text, wire.StalledPrefix) {
			d.failureReported.Store(true)
		}
	}
}

// closeUnused closes the disks whose failure the masters know, and those that they have removed.
func (s *Server) closeUnused() {
	for _, d := range s.listDisks() {
		if d.failureReported.Load() {
			s.detach(d, &disk{s: s, conf: d.conf, path: d.path, labels: d.labels, broken: d.failed()})
		}
	}
	idle, q := map[*disk]wire.UUID{}, new(wire.FindRetiredDisks)
	disks := s.listDisks()
	for _, d := range disks {
		s.openMu.Lock()
		w := cmp.Or(d.watch, d.opened)
		uuid, known := d.uuid()
		s.openMu.Unlock()
		// A removed disk first offers its former replicas for repairs, and deletes them (I-16).
		if known && (w == nil || !w.works() || s.isRefused(uuid) || len(w.store.Groups()) == 0) {
			idle[d], q.Disks = uuid, append(q.Disks, uuid)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, reopenEvery)
	defer cancel()
	var retired wire.RetiredDisks
	if len(idle) == 0 || s.cfg.Leader.Call(ctx, q, &retired) != nil {
		return // the next round asks again
	}
	for _, d := range disks {
		if uuid, ok := idle[d]; ok && slices.Contains(retired.Disks, uuid) {
			s.retire(d)
			if _, was := s.refused.LoadAndDelete(uuid); was {
				_, _ = s.checkDisks(s.ctx, nil) // it ends the warning, which otherwise expires
			}
		}
	}
}

func (s *Server) listDisks() []*disk {
	s.openMu.Lock()
	defer s.openMu.Unlock()
	return slices.Clone(s.disks)
}

// retire closes a disk, and records that the node must not open its directory again.
func (s *Server) retire(d *disk) {
	if err := s.diskList.retire(d.path); err != nil {
		s.log.Warn("cannot record the removal of a disk; the node will open it briefly at its next start", "disk", d.path, "err", err)
	}
	s.detach(d, nil)
	s.cfg.Meter.RemoveDisk(d.path)
	s.log.Info("the node no longer uses a directory as a disk, so you can unmount it", "disk", d.path)
}

// detach takes a disk out of the node's set, and closes it. Unless next is nil, it takes the disk's place.
func (s *Server) detach(d, next *disk) {
	s.openMu.Lock()
	w := cmp.Or(d.watch, d.opened)
	if w != nil && !w.works() {
		s.failedDisks[w.store.UUID()] = true
	}
	// A stalled disk may have responded meanwhile, and have a successor at its path.
	i := slices.IndexFunc(s.disks, func(o *disk) bool { return o.path == d.path })
	if i >= 0 {
		s.disks[i].detached.Store(true)
		w = cmp.Or(s.disks[i].watch, s.disks[i].opened)
		if s.disks = slices.Delete(s.disks, i, i+1); next != nil {
			s.disks = slices.Insert(s.disks, i, next)
		}
	}
	s.openMu.Unlock()
	if i < 0 || w == nil {
		return
	}
	ctx, closed := context.WithCancel(s.ctx)
	s.keepers.Go(func() { defer closed(); w.abandon() })
	s.sleep(ctx, 2*stallPeriod) // a hanging disk is closed whenever it responds
}

// abandon cuts the disk off, and closes it when no operation is in progress.
func (w *watch) abandon() {
	w.store.Retire()
	w.fs.Cut(errDetached)
	s := w.d.s
	s.sleep(s.ctx, stallPeriod) // for requests that are between two operations
	for w.fs.Busy() {
		s.sleep(context.Background(), stallPeriod)
	}
	if err := w.close(w.store.Abandon); err != nil && !errors.Is(err, errDetached) && !chunkstore.IsStalled(err) {
		s.log.Warn("cannot close a disk cleanly", "disk", w.d.path, "err", err)
	}
}
