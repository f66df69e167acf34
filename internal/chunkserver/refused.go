package chunkserver

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters refuse a registration if one disk is unknown to them, or does not match their metadata.
// The chunkserver then asks which disks they refuse, and registers without those. It keeps asking, so
// that status shows the cause, and so that a disk joins when an administrator has accepted it.

var (
	errAllRefused = ashlar.E("register", ashlar.Fenced, "", errors.New("the masters refuse every disk of this node"))
	errAdmitted   = errors.New("the chunkserver is registering again to add a disk that the masters no longer refuse")
)

// isRefused reports whether the masters refused a disk when they were last asked.
func (s *Server) isRefused(uuid wire.UUID) bool {
	_, refused := s.refused.Load(uuid)
	return refused
}

// chooseDisks sorts the open disks into l.present and l.refused.
func (l *incarnation) chooseDisks() error {
	for _, d := range l.s.present() {
		if l.s.isRefused(d.store.UUID()) {
			l.refused = append(l.refused, d)
		} else {
			l.present = append(l.present, d)
		}
	}
	if len(l.present) == 0 && len(l.refused) > 0 {
		return errAllRefused
	}
	return nil
}

// explainRefusal finds the disks for which a registration has failed. It reports whether the log
// now has the cause. Only run calls it.
func (s *Server) explainRefusal(refusal error) bool {
	if kind := ashlar.KindOf(refusal); kind != ashlar.Fenced && kind != ashlar.WrongCluster {
		return false
	}
	changed, err := s.checkDisks(s.ctx, s.present())
	if ashlar.KindOf(err) == ashlar.Unsupported { // a leader before 0.8.0 judges only whole registrations
		s.refused.Clear()
	}
	return err == nil && (changed || errors.Is(refusal, errAllRefused))
}

// checkDisks asks the leader which of some disks it refuses. It logs and reports any change.
func (s *Server) checkDisks(ctx context.Context, disks []*disk) (changed bool, err error) {
	q := &wire.CheckDisks{Node: s.cfg.Name}
	for _, d := range disks {
		q.Disks = append(q.Disks, wire.OfferedDisk{DiskInfo: d.info(), Position: d.watch.position.get(), Used: d.watch.position.used})
	}
	ctx, cancel := context.WithTimeout(ctx, positionCall)
	defer cancel()
	var reply wire.RefusedDisks
	if err := s.cfg.Leader.Call(ctx, q, &reply); err != nil {
		return false, err
	}
	for _, d := range q.Disks {
		i := slices.IndexFunc(reply.Disks, func(r wire.RefusedDisk) bool { return r.UUID == d.UUID })
		if i < 0 {
			_, was := s.refused.LoadAndDelete(d.UUID)
			changed = changed || was
			continue
		}
		r := reply.Disks[i]
		if old, _ := s.refused.Swap(d.UUID, r); old != r {
			s.log.Error("the masters refuse a disk; the node continues without it", "disk", d.Path, "cause", r.Cause, "next", r.Next)
			changed = true
		}
	}
	return changed, nil
}

// refusedLoop ends the incarnation when the masters admit a disk that they refused at its beginning.
func (l *incarnation) refusedLoop() {
	for refused := slices.Clone(l.refused); len(refused) > 0 && l.ctx.Err() == nil; {
		refused = slices.DeleteFunc(refused, func(d *disk) bool { return d.detached.Load() })
		if _, err := l.s.checkDisks(l.ctx, refused); err != nil {
			l.s.log.Debug("cannot ask the masters about the disks that they have refused", "err", err)
		}
		if slices.ContainsFunc(refused, func(d *disk) bool { return !l.s.isRefused(d.store.UUID()) && !d.detached.Load() }) {
			l.cancel(errAdmitted)
		}
		l.s.sleep(l.ctx, reopenEvery)
	}
}

// admittedPositions is positions without the refused disks. Those keep the position that they came with.
func (s *Server) admittedPositions() (wire.DiskPositions, []*watch) {
	have, open := s.positions()
	refused := map[wire.UUID]bool{}
	for _, d := range have.Disks {
		refused[d.UUID] = s.isRefused(d.UUID)
	}
	have.Disks = slices.DeleteFunc(have.Disks, func(d wire.DiskPosition) bool { return refused[d.UUID] })
	return have, slices.DeleteFunc(open, func(w *watch) bool { return refused[w.store.UUID()] })
}
