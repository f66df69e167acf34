package nfs

import (
	"crypto/sha256"
	"slices"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
)

// State protection by a machine's credential, SP4_MACH_CRED (RFC 8881, 2.10.8.3): who can not sign as the machine
// neither ends its sessions nor uses them by another connection.

var (
	// machineOnly is BIND_CONN_TO_SESSION, EXCHANGE_ID, CREATE_SESSION, DESTROY_SESSION and DESTROY_CLIENTID. Linux
	// takes no other list (nfs4_sp4_select_mode).
	machineOnly = bitsOf(41, 42, 43, 44, 57)
	// machineToo is what it may do for a user whose ticket is over: CLOSE, DELEGRETURN, LOCKU, OPEN_DOWNGRADE,
	// FREE_STATEID and TEST_STATEID.
	machineToo = bitsOf(4, 8, 14, 21, 45, 55)
)

// boundMax is how many connections a session remembers. A client binds an older one again.
const boundMax = 64

// principal is by whom a client was made.
type principal struct {
	uid  uint32
	name [sha256.Size]byte // under Kerberos
}

func (c *request) principal() principal {
	if c.call.Flavor == oncrpc.AuthGSS {
		return principal{name: sha256.Sum256([]byte(c.call.Principal.Name))}
	}
	return principal{uid: c.call.UID}
}

// signed tells whether the call's arguments are.
func (c *request) signed() bool { return c.call.Service >= oncrpc.Integrity }

// speaksFor tells whether the call may do what is machineOnly for a client.
func (c *request) speaksFor(x *caller) bool {
	return !x.protected || c.signed() && c.principal() == x.principal
}

// cleansUp tells whether an operation is one that the machine does for its users, by whichever flavor.
func (c *compound) cleansUp(op uint32) bool {
	x := c.session.caller
	return x.protected && op < 32*uint32(len(machineToo)) && machineToo.has(int(op)) && c.speaksFor(x)
}

// bind lets a connection be used for the session.
func (s *session) bind(c *oncrpc.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.takes(c) {
		s.bound = append(s.bound[max(0, len(s.bound)+1-boundMax):], c.Number)
	}
}

// takes tells whether new calls may come by a connection. A former session has none. mu must be held.
func (s *session) takes(c *oncrpc.Conn) bool {
	return !s.caller.protected || s.former || slices.Contains(s.bound, c.Number)
}
