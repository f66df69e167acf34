package nfs

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// NFS 3 (RFC 1813) is five programs. All of them answer at the port of NFS, which is so the only one that has to be
// the same wherever an address moves to.
var (
	nfs3Program  = portmap.Program{Number: program, Version: 3}
	aclProgram   = portmap.Program{Number: 100227, Version: 3}
	mountProgram = portmap.Program{Number: 100005, Version: 3}
	nlmProgram   = portmap.Program{Number: 100021, Version: 4}
	nsmProgram   = portmap.Program{Number: 100024, Version: 1}
	// mount1Program is what showmount of BSD asks. It mounts nothing: that would be for NFS 2.
	mount1Program = portmap.Program{Number: mountProgram.Number, Version: 1}

	programs = []portmap.Program{
		{Number: program, Version: version, TCPOnly: true}, nfs3Program, aclProgram, mount1Program, mountProgram, nlmProgram, nsmProgram,
	}
)

const (
	// handle3Max is the longest file handle that version 3 can say, in bytes.
	handle3Max = 64
	// datagramIOMax is ioMax over UDP.
	datagramIOMax = 32 << 10

	// errNotSync is the one status that version 4 has not.
	errNotSync status = 10002
)

// server3 is what a Server has for version 3.
type server3 struct {
	off       bool
	mounts    mounts
	replies   replies
	callbacks callbacks
	grants    sync.Map // grantCookie to func(taken bool)
}

func newServer3() *server3 {
	return &server3{replies: replies{by: map[callID]*reply{}}, callbacks: callbacks{portmap: portmap.Port, lines: map[route]*line{}}}
}

// programs returns what is served.
func (s *Server) programs() []portmap.Program {
	if s.v3.off {
		return programs[:1]
	}
	return programs
}

// serve3 carries out a call that is not of NFS 4.
func (c *request) serve3() oncrpc.Status {
	switch c.call.Program {
	case mountProgram.Number:
		return c.serveMount()
	case nlmProgram.Number:
		return c.serveNLM()
	case nsmProgram.Number:
		return c.serveNSM()
	case aclProgram.Number:
		return (&call3{request: c}).run(aclProcedures)
	}
	return (&call3{request: c}).run(procedures3)
}

// call3 is a call of NFS 3. Each begins with a file handle, which is the current one.
type call3 struct {
	*request
	id callID // unless it only reads
	// subject is that file, and other the directory that RENAME and LINK make a name in.
	subject, other seen
}

// seen is a file with the attributes that it had when a call began.
type seen struct {
	node
	was ashlar.Attr
	// watch is set for a call that changes metadata.
	watch file.Watch
}

// procedure3 is what is known of one.
type procedure3 struct {
	do func(*call3) status
	// failed, unless nil, writes what follows any other status than ok.
	failed func(*call3)
	effect effect
}

// effect is what a procedure does to files.
type effect uint8

const (
	reads effect = iota
	// writes must not be carried out twice at a time.
	writes
	// changes, besides, must not be carried out again when the call is sent again.
	changes
)

// The procedures, by number.
var procedures3 = []procedure3{
	1:  {(*call3).getAttr, nil, reads},
	2:  {(*call3).setAttr, (*call3).changed, changes},
	3:  {(*call3).lookup, (*call3).unchanged, reads},
	4:  {(*call3).access, (*call3).unchanged, reads},
	5:  {(*call3).readLink, (*call3).unchanged, reads},
	6:  {(*call3).read, (*call3).unchanged, reads},
	7:  {(*call3).write, (*call3).changed, writes},
	8:  {(*call3).create, (*call3).changed, changes},
	9:  {(*call3).mkdir, (*call3).changed, changes},
	10: {(*call3).symlink, (*call3).changed, changes},
	11: {(*call3).mknod, (*call3).changed, changes},
	12: {func(c *call3) status { return c.remove(false) }, (*call3).changed, changes},
	13: {func(c *call3) status { return c.remove(true) }, (*call3).changed, changes},
	14: {(*call3).rename, (*call3).renamed, changes},
	15: {(*call3).link, (*call3).linked, changes},
	16: {func(c *call3) status { return c.readDir(false) }, (*call3).unchanged, reads},
	17: {func(c *call3) status { return c.readDir(true) }, (*call3).unchanged, reads},
	18: {(*call3).fsStat, (*call3).unchanged, reads},
	19: {(*call3).fsInfo, (*call3).unchanged, reads},
	20: {(*call3).pathConf, (*call3).unchanged, reads},
	21: {(*call3).commit, (*call3).changed, reads},
}

// run carries the call out.
func (c *call3) run(procedures []procedure3) oncrpc.Status {
	if c.call.Procedure >= uint32(len(procedures)) {
		return oncrpc.NoProcedure
	}
	p := &procedures[c.call.Procedure]
	if p.effect == reads {
		c.answer(p)
		return c.outcome()
	}
	c.id = c.identify(c.call.XID)
	return c.single(c.id, p.effect == changes || c.call.Conn.Datagram(), func() status { return c.answer(p) })
}

// answer writes the results of a procedure.
func (c *call3) answer(p *procedure3) status {
	start := c.w.Len()
	c.w.Uint32(uint32(ok))
	do := func() status {
		if st := c.see(&c.subject); st != ok {
			return st
		}
		if p.effect == changes {
			c.subject.watch = c.watch(&c.cur, &c.subject.was)
		}
		return p.do(c)
	}
	st := c.readHandle()
	if st == errWrongSec && c.mounts() {
		st = ok
	}
	if st == ok && c.cur.above != nil && c.hasNoExports() {
		st = errAccess
	}
	if st == ok {
		st = c.asVisitor(func(v *visitor) status {
			if p.effect == changes {
				return c.resumable(v, c.id, do)
			}
			return do()
		})
	}
	c.did.Failed = st != ok
	if st != ok && c.answerable() {
		c.w.Truncate(start)
		c.w.Uint32(uint32(status3(st)))
		if p.failed != nil {
			p.failed(c)
		}
	}
	return st
}

// mounts tells whether the call is one that a machine makes to mount, when it may have no ticket (RFC 2623, 2.3.2).
func (c *call3) mounts() bool {
	const getAttr, fsInfo = 1, 19
	return c.call.Program == program && c.cur.ino == c.cur.export.root && (c.call.Procedure == getAttr || c.call.Procedure == fsInfo)
}

// outcome returns what becomes of a call whose results were written.
func (c *request) outcome() oncrpc.Status {
	switch {
	case !c.answerable():
		return oncrpc.HangUp
	case c.r.Err() != nil:
		return oncrpc.MalformedArgs
	}
	return oncrpc.Success
}

// readHandle reads a file handle, and makes it the current one.
func (c *call3) readHandle() (st status) {
	c.cur, st = c.find(c.r.Opaque(handle3Max))
	return st
}

// see looks at the current file. Version 3 opens none, so it has none that is without a name.
func (c *call3) see(s *seen) (st status) {
	if s.was, st = c.attr(&c.cur); st == ok && s.was.Nlink == 0 {
		st = errStale
	}
	if st == errStale && c.begun() { // it was there when the call took effect
		st = ok
	}
	if st == ok {
		s.node = c.cur
	}
	return st
}

// readOther reads the second file handle, and makes it the current one.
func (c *call3) readOther() status {
	if st := c.readHandle(); st != ok {
		return st
	}
	st := c.see(&c.other)
	if st == ok {
		c.other.watch = c.watch(&c.cur, &c.other.was)
	}
	return st
}

// status3 returns the nfsstat3 that is nearest to a status. Most have the same number.
func status3(st status) status {
	switch st {
	case errSymlink:
		return errNotDir
	case errWrongType:
		return errInval
	case errBadName, errFileOpen, errLocked, errWrongSec:
		return errAccess
	}
	if st > errDelay {
		return errIO
	}
	return st
}

// ioMax returns the most data in one call or answer, in bytes.
func (c *call3) ioMax() uint32 {
	if c.call.Conn.Datagram() {
		return datagramIOMax
	}
	return ioMax
}
