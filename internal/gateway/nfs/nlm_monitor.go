package nfs

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
)

// The procedures of NSM, by which machines tell each other that they were started anew (X/Open XNFS, chapter 11), that
// are for other machines to call.
const procStat, procNotify = 1, 6

// serveNSM executes a call of NSM. Gateways never send one, because to clients they never restart.
func (c *request) serveNSM() oncrpc.Status {
	switch c.call.Procedure {
	case procStat:
		c.w.Uint32(0) // STAT_SUCC
		c.w.Uint32(1) // an odd state: it is up
		return oncrpc.Success
	case procNotify:
		return c.restarted(true)
	}
	return oncrpc.NoProcedure
}

// restarted implements SM_NOTIFY, and FREE_ALL of NLM, whose clients have no NSM state. A machine can only report its
// own restart.
func (c *request) restarted(counted bool) oncrpc.Status {
	id := c.identify(c.call.XID)
	machine, nsmState := string(c.r.Opaque(netobjMax)), c.r.Uint32()
	if c.r.Err() != nil {
		return oncrpc.MalformedArgs
	}
	if !counted {
		nsmState = 0
	}
	if c.hasNoExports() || slices.ContainsFunc(c.shown(), c.refusesPort) {
		return oncrpc.Success
	}
	return c.single(id, true, func() status {
		st := c.asLocker(machine, func(l *locker) status { return c.statusOf(l.restarted(c.ctx, nsmState)) })
		if st == ok {
			st = c.asVisitor(func(v *visitor) status { return c.unshareAll(v, machine) })
		}
		c.unsure = st != ok // there is no way to say so
		return st
	})
}

// refusesPort tells whether an export is for the client's machine, but not for whoever calls from it.
func (c *request) refusesPort(x *export) bool {
	return x.Rule(c.call.Conn.Remote.Addr()) != nil && c.rule(x) == nil
}
