package rpc

import (
	"net"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Actor returns the peer as the event log names it.
func (p *Peer) Actor() wire.Actor {
	a := wire.Actor{Key: p.Principal.String(), Addr: p.Addr, Host: p.Name, Command: p.Command}
	if p.Principal.Kind != wire.PrincipalSecret {
		a.KeyID = p.Principal.ID
	}
	if host, _, err := net.SplitHostPort(p.Addr); err == nil {
		a.Addr = host
	}
	return a
}
