package scsi

import (
	"context"
	"slices"
)

// Manage performs a task management function on a logical unit, or, of AbortTask
// and QueryTask, on the task with that tag, whatever its LUN; it returns when it
// is done. Of the target resets it is for the transport to end the sessions if it
// wants to.
func (n *Nexus) Manage(ctx context.Context, f Function, lun [8]byte, tag uint64) Response {
	switch f {
	case TargetWarmReset, TargetColdReset:
		return n.target.reset(ctx, n)
	case ClearACA, QueryAsyncedEvent:
		return FunctionNotSupported
	case TaskReassign: // all tasks are still with their connection
		return FunctionNotSupported
	case ITNexusReset:
		return n.reset()
	case AbortTask, QueryTask:
		return n.manageTask(f, tag)
	}
	p := n.find(lun)
	if p == n.nowhere {
		return NoSuchLUN
	}
	all := func(*Task) bool { return true }
	switch f {
	case AbortTaskSet, ClearTaskSet: // the same, as each nexus has its own set
		waitAll(p.abort(all, abortedByNexus))
	case LogicalUnitReset:
		if err := p.unit.reset(ctx, p, n.id, codeUnitReset); err != nil {
			return FunctionRejected
		}
	case QueryTaskSet:
		if p.holds(all) {
			return FunctionSucceeded
		}
	default:
		return FunctionNotSupported
	}
	return FunctionComplete
}

// manageTask performs AbortTask or QueryTask (SAM-5 §7.2, §7.8).
func (n *Nexus) manageTask(f Function, tag uint64) Response {
	one := func(t *Task) bool { return t.cmd.Tag == tag }
	for _, p := range append(slices.Clone(*n.paths.Load()), n.nowhere) {
		switch {
		case p == nil:
		case !p.holds(one):
			if f == AbortTask { // it may be aborted, but still running
				waitAll(p.abort(one, abortedByNexus))
			}
		case f == QueryTask:
			return FunctionSucceeded
		default:
			waitAll(p.abort(one, abortedByNexus))
			return FunctionComplete
		}
	}
	if f == AbortTask {
		return NoSuchTask
	}
	return FunctionComplete
}

// holds tells whether there is a task that matches.
func (p *path) holds(match func(*Task) bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := p.first; t != nil; t = t.next {
		if t.why == notAborted && match(t) {
			return true
		}
	}
	return false
}

// reset is a hard reset (SAM-5 §6.3.2): of each logical unit.
func (t *Target) reset(ctx context.Context, by *Nexus) Response {
	t.mu.Lock()
	units := t.inventory()
	t.mu.Unlock()
	r := FunctionComplete
	for _, u := range units {
		var from *path
		if paths := *by.paths.Load(); int(u.lun) < len(paths) {
			from = paths[u.lun]
		}
		if u.unit.reset(ctx, from, by.id, codeHardReset) != nil {
			r = FunctionRejected
		}
	}
	return r
}

// reset is I_T NEXUS RESET (SAM-5 §7.6): as if the nexus were lost and back.
func (n *Nexus) reset() Response {
	var wait []<-chan struct{}
	paths := *n.paths.Load()
	for _, p := range paths {
		if p != nil {
			wait = append(wait, p.abort(func(*Task) bool { return true }, abortedByNexus)...)
		}
	}
	waitAll(wait)
	for _, p := range paths {
		if p != nil {
			p.lost()
		}
	}
	n.attention(codeNexusLoss)
	return FunctionComplete
}
