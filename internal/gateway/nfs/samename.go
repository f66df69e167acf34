package nfs

import (
	"strings"
	"time"
)

// An NFS 4 client names itself, and Linux derives that name from its host name. To a server, a second machine
// with the same name is the first machine after a reboot, which loses its locks (RFC 8881, 18.35.4).

// reportEvery limits the reports about one name. Two running machines take it from each other all the time.
const reportEvery = 10 * time.Minute

// takeovers is what a gateway remembers about the machines that used one client name. client4.mu guards it.
type takeovers struct {
	previous *[verifierBytes]byte // of the incarnation that was replaced last
	reported time.Time
}

// label is how the client of the call is listed.
func (c *compound) label() string { return "nfs4 " + c.call.Conn.Remote.Addr().String() }

// noteMachine is called before an incarnation gets a session. It lists the client under its current address, and
// reports a machine that displaces another. Behind NAT both have one address. There, only the return of a replaced
// incarnation distinguishes two machines from a reboot.
func (c *compound) noteMachine(l *client4, x *caller) status {
	was, moved, displaces := l.now.Load(), l.record.Label() != c.label(), false
	if x == l.next && was != nil {
		returned := l.takeovers.previous != nil && *l.takeovers.previous == x.verifier
		displaces = (moved || returned) && time.Since(l.takeovers.reported) >= reportEvery
		l.takeovers.previous = new(was.verifier)
	}
	if displaces {
		l.takeovers.reported = time.Now()
		c.s.log.Warn("nfs: two machines use one client name, so the previous machine loses its locks and open files",
			"name", strings.TrimPrefix(l.record.Name(), c.recordPrefix()), "client", c.call.Conn.Remote.Addr(),
			"previous", strings.TrimPrefix(l.record.Label(), "nfs4 "),
			"next", "if both are running, give each a unique host name or nfs4_unique_id, and mount again")
	}
	if !moved && !displaces {
		return ok
	}
	return c.statusOf(l.record.Relabel(c.ctx, c.label(), displaces))
}
