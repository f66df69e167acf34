package chunkserver

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var clientRequests = []wire.Message{
	&wire.Attach{}, &wire.Read{}, &wire.ReadDirect{}, &wire.Runs{}, &wire.Sync{}, &wire.SyncBatch{}, &wire.Write{}, &wire.CopyRange{}, &wire.LastLoss{},
}

// allowKeys opens the requests of clients to keys that do not administer.
func (s *Server) allowKeys() {
	for _, m := range clientRequests {
		s.cfg.Server.Allow(m.Kind(), s.granted)
	}
}

// granted refuses a key's request unless it has a grant for every layer that it names. What lies
// under a layer shows through it without one: a stack is of one volume.
func (s *Server) granted(r *rpc.Request) error {
	const read, write = false, true
	h := &r.Peer.Principal
	switch m := r.Msg.(type) {
	case *wire.Attach, *wire.LastLoss: // they name no layer
		return nil
	case *wire.Read:
		return s.takeGrant(h, &m.Address, read)
	case *wire.ReadDirect:
		return s.takeGrant(h, &m.Address, read)
	case *wire.Sync:
		return s.takeGrant(h, &m.Address, read)
	case *wire.SyncBatch:
		return s.takeGrant(h, &m.Address, read)
	case *wire.Runs:
		if err := s.takeGrant(h, &m.Address, read); err != nil || m.Than == 0 {
			return err
		}
		return s.takeGrant(h, &wire.Address{Layer: m.Than, Grant: m.ThanGrant}, read)
	case *wire.Write:
		m.By = h
		return s.takeGrant(h, &m.Address, write)
	case *wire.CopyRange:
		return cmp.Or(s.takeGrant(h, &m.Address, write), s.takeGrant(h, &m.Source, read))
	}
	return ashlar.Permission
}

// takeGrant judges the grant of an address and takes it out: other nodes need none, and those of
// an earlier release know none.
func (s *Server) takeGrant(h *wire.Principal, a *wire.Address, write bool) error {
	t, err := s.cfg.Ring.Granted(h.ID, a.Layer, a.Grant)
	a.Grant = ""
	kind := ashlar.Permission
	switch {
	case errors.Is(err, trust.ErrGrantSignature):
		kind = ashlar.WrongGeneration // so the client asks the masters again, which replaces a grant from before a rotation
	case err == nil && a.Gen <= t.Gen && (t.Write || !write):
		return nil
	}
	return ashlar.E("request", kind, fmt.Sprintf("layer %x", uint64(a.Layer)), fmt.Errorf("key %s has no valid access grant for this data", h.Name))
}

// openTicket opens the ticket that a holder shows.
func (s *Server) openTicket(h *wire.Principal, ticket []byte) (*wire.Ticket, error) {
	if h.Kind == wire.PrincipalSecret || h.Kind == wire.PrincipalNode {
		return rpc.OpenTicket(s.cfg.Secret, ticket)
	}
	secrets, err := s.cfg.Ring.TicketSecrets(h.ID)
	if err != nil {
		return nil, err
	}
	t, err := rpc.OpenTicket(secrets[0], ticket)
	if err != nil && len(secrets) > 1 {
		return rpc.OpenTicket(secrets[1], ticket)
	}
	return t, err
}
