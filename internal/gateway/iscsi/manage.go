package iscsi

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// dataWait is how long task management waits for data that was asked for of
// tasks that it aborts (RFC 7143 §4.2.3.3). Linux does not send it any more.
const dataWait = time.Second

// fences tells whether a function affects several tasks: those that come after
// it wait until it is done, so that it affects none of them.
func fences(f scsi.Function) bool {
	switch f {
	case scsi.AbortTaskSet, scsi.ClearTaskSet, scsi.LogicalUnitReset, scsi.TargetWarmReset, scsi.TargetColdReset, scsi.ITNexusReset:
		return true
	}
	return false
}

// manage performs a task management function (RFC 7143 §11.5) on a worker.
func (c *conn) manage(r *request) {
	s := c.sess
	f := scsi.Function(r.h[1] &^ pdu.Final)
	if fences(f) {
		s.mu.Lock()
		s.fence++
		s.mu.Unlock()
	}
	c.server.work(jobFunc(func() {
		answer := scsi.FunctionNotSupported
		var then func()
		switch {
		case s.nexus == nil:
		case f == scsi.TaskReassign:
			answer, then = c.reassign(r)
		default:
			s.catchUp(r)
			answer = s.perform(f, r)
		}
		h := r.answer(pdu.TaskResponse, pdu.Final, nil)
		h[2] = byte(answer)
		to := s.complete(r)
		to.send(&r.reply, false, true)
		if then != nil {
			then()
		}
		if fences(f) {
			s.unfence()
		}
		if f == scsi.TargetColdReset && answer == scsi.FunctionComplete {
			s.server.endTarget(s.target)
		}
	}))
}

// endTarget ends all iSCSI sessions of a target (RFC 7143 §11.5.1).
func (s *Server) endTarget(name string) {
	for _, o := range s.Sessions() {
		if o.Target == name {
			_ = s.EndSession(o.TSIH) // it may have ended by itself
		}
	}
}

// perform lets data arrive that is on its way to the tasks that end, has the
// device server do its part, and forgets those that will never run.
func (s *session) perform(f scsi.Function, r *request) scsi.Response {
	lun, tag := r.h.LUN(), r.h.Get(pdu.ReferencedTaskTag)
	var affected func(*request) bool
	switch f {
	case scsi.AbortTask:
		affected = func(t *request) bool { return t.h.Get(pdu.TaskTag) == tag }
	case scsi.AbortTaskSet, scsi.ClearTaskSet, scsi.LogicalUnitReset:
		affected = func(t *request) bool { return t.cmd.LUN == lun }
	case scsi.TargetWarmReset, scsi.TargetColdReset, scsi.ITNexusReset:
		affected = func(*request) bool { return true }
	default:
		return s.nexus.Manage(context.Background(), f, lun, uint64(tag))
	}
	if f == scsi.AbortTask && s.forestall(r) {
		return scsi.FunctionComplete
	}
	incomplete := s.halt(affected)
	answer := s.nexus.Manage(context.Background(), f, lun, uint64(tag))
	s.resolve(incomplete, answer == scsi.FunctionComplete)
	if answer == scsi.FunctionComplete {
		s.awaitTasks(affected)
	}
	return answer
}

// awaitTasks returns when no affected task is left. The initiator may reuse a task's tag after the response to the
// function, so the task's own response must come first.
func (s *session) awaitTasks(affected func(*request) bool) {
	mine := func(r *request) bool { return r.begun && r.h.Opcode() == pdu.Command && affected(r) }
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.tasks {
		if r.delay != nil && mine(r) && r.delay.Stop() {
			go r.do() // it was aborted: there is nothing to do but to end it
		}
	}
	s.await(func(late bool) bool {
		if late || s.answering.Load() > 0 {
			return late
		}
		for _, r := range s.tasks {
			if mine(r) {
				return false
			}
		}
		return true
	})
}

// halt returns the tasks that match and have not got all their data; no more of
// it is asked for. What was asked for has arrived, unless it takes too long.
func (s *session) halt(affected func(*request) bool) map[uint32]*request {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[uint32]*request{}
	for tag, r := range s.tasks {
		if r.begun && !r.ready && r.h.Opcode() == pdu.Command && affected(r) {
			r.aborted = true
			out[tag] = r
		}
	}
	s.await(func(late bool) bool {
		for tag, r := range out {
			if s.tasks[tag] != r {
				continue
			}
			if r.receiving || !late && r.transfer.awaits() {
				return false
			}
		}
		return true
	})
	if s.ending {
		return nil
	}
	return out
}

// await waits until done says so, which is told when dataWait is over, or until the
// iSCSI session ends. mu must be held.
func (s *session) await(done func(late bool) bool) {
	if done(false) {
		return
	}
	late := false
	t := time.AfterFunc(dataWait, func() {
		s.mu.Lock()
		late = true
		s.moved.Broadcast()
		s.mu.Unlock()
	})
	defer t.Stop()
	s.halting.Add(1)
	for !s.ending && !done(late) {
		s.moved.Wait()
	}
	s.halting.Add(-1)
}

// catchUp waits for the commands that were sent before a function, on other
// connections (RFC 7143 §4.2.3.3).
func (s *session) catchUp(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sn := r.h.Get(pdu.CmdSN)
	if s.p.maxConnections > 1 && r.immediate && scsi.Function(r.h[1]&^pdu.Final) != scsi.AbortTask {
		s.await(func(late bool) bool { return late || !pdu.Before(s.expCmd.Load(), sn) })
	}
}

// forestall handles the abort of a command that was sent but has not arrived: it
// counts as received and will be ignored (RFC 7143 §11.6.1).
func (s *session) forestall(r *request) bool {
	s.mu.Lock()
	sn := r.h.Get(pdu.RefCmdSN)
	_, there := s.early[sn]
	if there || s.tasks[r.h.Get(pdu.ReferencedTaskTag)] != nil ||
		pdu.Before(sn, s.expCmd.Load()) || !pdu.Before(sn, r.h.Get(pdu.CmdSN)) {
		s.mu.Unlock()
		return false
	}
	s.early[sn] = nil
	ready := s.advance(nil)
	s.mu.Unlock()
	act(ready)
	return true
}

// resolve forgets tasks of halt that were aborted, or lets them go on.
func (s *session) resolve(tasks map[uint32]*request, aborted bool) {
	for tag, r := range tasks {
		s.mu.Lock()
		if s.ending || s.tasks[tag] != r || r.ready {
			s.mu.Unlock()
			continue
		}
		r.aborted = false
		r.ready = aborted
		c := r.conn
		s.mu.Unlock()
		if aborted {
			s.complete(r)
			r.drop()
			s.answered()
		} else if c.solicit(r) {
			s.server.work(r)
		}
	}
}

// unfence lets the commands go on that waited for task management.
func (s *session) unfence() {
	s.mu.Lock()
	s.fence--
	var first, last *request
	if s.fence == 0 && !s.ending {
		waiting := s.fenced
		s.fenced = nil
		for _, r := range waiting {
			if r = s.begin(r); first == nil {
				first = r
			} else {
				last.next = r
			}
			last = r
		}
	}
	s.mu.Unlock()
	act(first)
}
