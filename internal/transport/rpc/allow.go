package rpc

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Allow lets keys that do not administer send requests of a kind; all others are refused to
// them. vet, unless it is nil, sees each of theirs before any handler does, and its error is
// the answer. It may change Request.Msg, and must not block. Allow must not be called once
// Serve was.
func (s *Server) Allow(k wire.Kind, vet func(*Request) error) {
	if vet == nil {
		vet = func(*Request) error { return nil }
	}
	s.allowed[k] = vet
}

// vet tells why a request must not be served.
func (s *Server) vet(r *Request) error {
	h := &r.Peer.Principal
	if h.Administers() {
		return nil
	}
	if h.Kind == wire.PrincipalToken {
		switch r.Msg.(type) {
		case *wire.Join, *wire.GetJoinRules:
			return nil
		}
		return ashlar.E("request", ashlar.Auth, "", errors.New("a join token can be used only to join the cluster"))
	}
	if h.Kind == wire.PrincipalPredecessorKey {
		if _, ok := r.Msg.(*wire.Recertify); ok {
			return nil
		}
		return ashlar.E("request", ashlar.Auth, "", errors.New("a key of a replaced cluster can be used only to get a new certificate"))
	}
	if vet := s.allowed[r.Msg.Kind()]; vet != nil {
		return vet(r)
	}
	return ashlar.E("request", ashlar.Auth, strings.TrimPrefix(fmt.Sprintf("%T", r.Msg), "*wire."),
		fmt.Errorf("key %s is not an administrator key; create one with `ashlar key create --admin`", h.Name))
}

// Peers returns who is at the other end of each connection, but for those by the secret of a
// process that has shown a certificate too: they are being replaced.
func (s *Server) Peers() []*Peer {
	var peers []*Peer
	certified := map[ashlar.Incarnation]bool{s.id.Incarnation: s.id.KeyRing.Credential() != nil} // it may have dialed itself before it served
	for _, c := range s.standing() {
		peers = append(peers, c.peer)
		if c.peer.Principal.Kind != wire.PrincipalSecret && c.peer.Incarnation != 0 {
			certified[c.peer.Incarnation] = true
		}
	}
	return slices.DeleteFunc(peers, func(p *Peer) bool { return p.Principal.Kind == wire.PrincipalSecret && certified[p.Incarnation] })
}

// review holds a connection to what the key ring says now.
func (c *ServerConn) review() {
	if err := c.server.id.KeyRing.Admits(&c.peer.Principal, c.peer.Addr); err != nil {
		c.close(err) // it is told why when it dials again
	} else if c.link.privacy.untold() {
		c.sayAlive()
	}
}
