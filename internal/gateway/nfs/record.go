package nfs

import (
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A call of any NFS version runs on behalf of a client record.

// farewell is how long a connection stays silent whose address has gone. A client that heard of its end at once would
// connect before another gateway has the address, and wait a second for that.
const farewell = time.Second

// visit returns the record of a client at the address that was called. The caller must call its Exit. The status is
// errStaleClientID if there is no record.
func (c *request) visit(who clientstate.Who) (*clientstate.Record, status) {
	who.At, who.From, who.Epoch = c.call.Conn.Local.Addr(), c.call.Conn.Remote.Addr(), c.call.Conn.Epoch
	rec, err := c.s.records.Enter(c.ctx, who)
	if errors.Is(err, ashlar.NotExist) {
		return nil, errStaleClientID
	}
	return rec, c.statusOf(err)
}

// admit attaches the call to a client record. Whatever it returns, leave ends the call.
func (c *request) admit(who clientstate.Who) (st status) {
	if c.record, st = c.visit(who); st == ok {
		c.ctx = c.record.Context(c.ctx)
	}
	return st
}

// answerable tells whether it is known what became of the call.
func (c *request) answerable() bool { return !c.unsure && c.ctx.Err() == nil }

// leave ends a call, and returns whether it is answered. If not the client sends it again, and it goes on from what
// the masters know of it.
func (c *request) leave() oncrpc.Status {
	answer := c.answerable()
	if rec := c.record; rec != nil {
		if !answer {
			rec.Abandon()
		}
		answer = rec.Exit() && answer
	}
	if answer {
		return oncrpc.Success
	}
	if !c.s.records.HasAddress(c.call.Conn.Local.Addr()) {
		clock.Sleep(c.ctx, clock.Real, farewell)
	}
	return oncrpc.HangUp
}

// hasNoExports reports whether nothing is exported to the client on its connection. No state is kept for such a client.
func (c *request) hasNoExports() bool {
	return !c.anyBelow(c.exports.top, func(*admin.ExportRule) bool { return true })
}

// step distinguishes the changes of one operation. The numbers are stored in client records.
type step uint8

const (
	stepName       step = 1
	stepSize       step = 3
	stepAttrs      step = 4
	stepXattr      step = 5
	stepDefaultACL step = 6
	stepClone      step = 7
)

func (c *request) stepOf(s step) uint16 { return uint16(c.operation)<<8 | uint16(s) }

// done returns a step of the present operation, and whether it was made already.
func (c *request) done(s step) (clientstate.Step, bool) {
	if i := slices.IndexFunc(c.progress.Steps, func(x clientstate.Step) bool { return x.Name == c.stepOf(s) }); i >= 0 {
		return c.progress.Steps[i], true
	}
	return clientstate.Step{}, false
}

// begun tells whether any step of the present operation was made already: what it had to check may not hold any more.
func (c *request) begun() bool {
	return slices.ContainsFunc(c.progress.Steps, func(x clientstate.Step) bool { return uint8(x.Name>>8) == c.operation })
}

// unlessBegun returns the status of an operation. It withholds the reply to one that is delayed after a step,
// because the client would repeat that step in a new call (I-3).
func (c *request) unlessBegun(st status) status {
	if st == errDelay && c.begun() {
		c.unsure = true
	}
	return st
}

// overtaken tells whether a step of a later operation was.
func (c *request) overtaken() bool {
	return slices.ContainsFunc(c.progress.Steps, func(x clientstate.Step) bool { return uint8(x.Name>>8) > c.operation })
}

// onceOf has do ask the masters for one change, unless another gateway has made that for this call (I-3). It returns
// the file that the change was of.
func (c *request) onceOf(s step, do func() (ashlar.Attr, status)) (clientstate.Step, status) {
	if made, yes := c.done(s); yes {
		return made, ok
	}
	plain := c.ctx
	c.ctx = c.record.Stepping(plain, c.progress, c.stepOf(s))
	a, st := do()
	c.ctx = plain
	made := clientstate.Step{Name: c.stepOf(s), Inode: a.Inode, Gen: a.Gen}
	if st == ok {
		c.progress.Steps = append(c.progress.Steps, made)
	}
	return made, st
}

// once is onceOf where the file is known.
func (c *request) once(s step, do func() status) status {
	_, st := c.onceOf(s, func() (ashlar.Attr, status) { return ashlar.Attr{}, do() })
	return st
}

// setOnce sets attributes of the current file.
func (c *request) setOnce(s step, cred ashlar.Cred, m *wire.SetAttr) status {
	m.Inode = c.cur.ino
	if _, done := c.done(s); done && m.Valid&wire.SetSize != 0 { // the masters record a truncation when it begins
		return c.statusOf(c.cur.export.fs.AwaitTruncation(c.ctx, m.Inode))
	}
	return c.once(s, func() status {
		_, err := c.cur.export.fs.SetAttr(c.ctx, cred, m)
		return c.statusOf(err)
	})
}

// opened returns a handle of the current file, which is a regular one that the client may use so. done must be called.
func (c *request) opened(write bool) (h *file.Handle, done func(), st status) {
	h, done, err := c.record.File(c.ctx, c.cur.export.fs, c.cur.ino, write)
	return h, done, c.statusOf(err)
}

// fileOnce is opened for a client that does not have the file open.
func (c *request) fileOnce(write bool) (h *file.Handle, done func(), st status) {
	access := accessFor(write)
	if st := c.mayOpen(access, true); st != ok {
		return nil, nil, st
	}
	if st := c.undenied(access); st != ok {
		return nil, nil, st
	}
	return c.opened(write)
}

func accessFor(write bool) wire.Share {
	if write {
		return wire.ShareWrite
	}
	return wire.ShareRead
}

// mayOpen checks that the current file is a regular one that the client may open. trusted says that its owner may
// whatever the mode says.
func (c *request) mayOpen(access wire.Share, trusted bool) status {
	a, st := c.regular()
	if st == ok && access&wire.ShareWrite != 0 {
		st = c.may(&a, mayWrite, trusted)
	}
	if st == ok && access&wire.ShareRead != 0 {
		if st = c.may(&a, mayRead, trusted); st == errAccess { // a program that may only be executed is read for that
			st = c.may(&a, mayExec, trusted)
		}
	}
	return st
}

// undenied checks that no open of the current file denies an access (RFC 8881, 9.1.2).
func (c *request) undenied(access wire.Share) status {
	if v, is := c.record.State.(*visitor); is && v.shares.reserved(c.cur.ino, access) {
		return ok
	}
	denied, err := c.record.Denied(c.ctx, c.cur.export.fs, c.cur.ino, access)
	if denied {
		return errLocked
	}
	return c.statusOf(err)
}
