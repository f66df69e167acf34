package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExportClient is an NFS client. A machine counts once for each server address and NFS version.
type ExportClient struct {
	ID       ashlar.SessionID `json:"id"`       // the session under which its locks are listed
	Protocol string           `json:"protocol"` // "nfs3" or "nfs4"
	From     string           `json:"from"`     // the client's address when it last connected
	At       string           `json:"at"`       // the server address that it has mounted
	// Gateway is the name of the gateway that serves the client. It is empty if the client has sent
	// no request since its previous gateway stopped serving it.
	Gateway     string `json:"gateway"`
	OpenFiles   int    `json:"open_files"`   // files that have been open for more than a moment
	LockedFiles int    `json:"locked_files"` // files on which the client holds locks
	Delegations int    `json:"delegations"`  // files of which the client holds a read delegation
	// LeaseExpired is when an unresponsive NFS 4 client's lease expired, and zero if it has not.
	// Such a client keeps its locks and open files until another client needs one of them.
	LeaseExpired time.Time `json:"lease_expired,omitzero"`
}

// ExportClients lists the NFS clients by ID.
func (c *Conn) ExportClients(ctx context.Context) ([]ExportClient, error) {
	expiries, err := c.listLeaseExpiries(ctx)
	if err != nil {
		return nil, err
	}
	all := []ExportClient{}
	for from := ashlar.SessionID(0); ; {
		r, err := c.listClientRecords(ctx, from)
		if err != nil {
			return nil, err
		}
		if len(r.List) == 0 {
			return all, nil
		}
		delegations, err := c.countDelegations(ctx, r.List)
		if err != nil {
			return nil, err
		}
		for i := range r.List {
			t := &r.List[i]
			x := ExportClient{ID: t.ID, At: t.At, Gateway: strings.TrimPrefix(t.GatewayName, state.ExportSessions), OpenFiles: int(t.Opens), LockedFiles: int(t.Locked)}
			x.Delegations = int(delegations[i])
			x.Protocol, x.From, _ = strings.Cut(t.Label, " ")
			x.LeaseExpired = expiries[t.ClientEpoch]
			all, from = append(all, x), t.ID+1
		}
	}
}

// countDelegations returns how many delegations each client holds.
func (c *Conn) countDelegations(ctx context.Context, clients []wire.NFSClientStatus) ([]uint32, error) {
	var m wire.CountDelegations
	for i := range clients {
		m.NFSClients = append(m.NFSClients, clients[i].ID)
	}
	var r wire.DelegationCounts
	if err := c.wire().Call(ctx, &m, &r); err != nil {
		return nil, err
	}
	counts := make([]uint32, len(clients))
	copy(counts, r.Counts)
	return counts, nil
}

// listClientRecords returns one page of NFS client records.
func (c *Conn) listClientRecords(ctx context.Context, from ashlar.SessionID) (r wire.NFSClientList, err error) {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	err = c.wire().WithSession(ctx, func(s *masterconn.Conn) error {
		return s.Do(ctx, ashlar.Cred{Checked: true}, &wire.ListNFSClients{From: from, Count: true}, &r)
	})
	return r, err
}

// listLeaseExpiries returns when the leases of unresponsive NFS clients expired.
func (c *Conn) listLeaseExpiries(ctx context.Context) (map[wire.ClientEpoch]time.Time, error) {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	all := map[wire.ClientEpoch]time.Time{}
	err := c.wire().WithSession(ctx, func(s *masterconn.Conn) error {
		for from := ashlar.SessionID(0); ; {
			var r wire.NFSExpiries
			if err := s.Do(ctx, ashlar.Cred{Checked: true}, &wire.ListNFSExpiries{From: from}, &r); err != nil || len(r.List) == 0 {
				return err
			}
			for _, l := range r.List {
				all[l.ClientEpoch], from = time.Unix(0, l.Since).UTC(), l.ID+1
			}
		}
	})
	return all, err
}

// EvictExportClient waits for an NFS client's requests in progress, and then releases its locks and
// open files. The client may connect again. Config.Timeout does not apply. If ctx ends first, no
// gateway can serve the client until you call the method again or close c.
func (c *Conn) EvictExportClient(ctx context.Context, id ashlar.SessionID) error {
	err := c.wire().WithSession(ctx, func(s *masterconn.Conn) error { return evict(ctx, s, id) })
	if errors.Is(err, ashlar.NotExist) {
		return ashlar.E("evict", ashlar.NotExist, fmt.Sprintf("client %d", uint64(id)), nil)
	}
	return err
}

// evict takes an NFS client's record over from its gateway, and then deletes it.
func evict(ctx context.Context, s *masterconn.Conn, id ashlar.SessionID) error {
	session, _, err := s.WaitSession(ctx)
	if err != nil {
		return err
	}
	ask := func(ctx context.Context, body, reply wire.Message) error {
		return s.DoIn(ctx, session, ashlar.Cred{Checked: true}, body, reply)
	}
	var t wire.NFSClient
	for err = ashlar.Busy; errors.Is(err, ashlar.Busy); {
		if err = ask(ctx, &wire.FindNFSClient{ID: id, Want: true}, &t); err == nil {
			err = ask(ctx, &wire.TakeNFSClient{At: t.At, Name: t.Name}, &t)
		}
	}
	ctx = masterconn.For(ctx, &masterconn.Acting{Gateway: session, OnBehalf: wire.OnBehalf{ClientEpoch: t.ClientEpoch}})
	for gone := new(wire.NFSClientAnswer); err == nil && !gone.Yes; {
		err = ask(ctx, &wire.ClearNFSClient{Forget: true}, gone)
	}
	return err
}
