package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExportClient is a machine that uses exports, at one address and by one version of NFS.
type ExportClient struct {
	// ID is the session that its locks are listed under.
	ID       ashlar.SessionID `json:"id"`
	Protocol string           `json:"protocol"` // nfs3 or nfs4
	From     string           `json:"from"`     // its address, as of its first call
	At       string           `json:"at"`       // the address that it has mounted
	// Gateway is which serves it; none if it was not heard since its last one went.
	Gateway string `json:"gateway"`
	// OpenFiles and LockedFiles count those that it has had open for more than a moment, and that it has locks of.
	OpenFiles   int `json:"open_files"`
	LockedFiles int `json:"locked_files"`
}

// ExportSessions begins the names of the sessions by which gateways serve exports; the gateway's follows.
const ExportSessions = "nfs "

// ExportClients lists them by ID.
func (c *Client) ExportClients(ctx context.Context) ([]ExportClient, error) {
	out := []ExportClient{}
	for from := ashlar.SessionID(0); ; {
		var r wire.TenantList
		if err := c.meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.ListTenants{From: from, Count: true}, &r); masterconn.OldLeader(err) {
			return nil, masterconn.ErrOldLeader
		} else if err != nil {
			return nil, err
		}
		if len(r.List) == 0 {
			return out, nil
		}
		for i := range r.List {
			t := &r.List[i]
			x := ExportClient{ID: t.ID, At: t.At, Gateway: strings.TrimPrefix(t.HostName, ExportSessions), OpenFiles: int(t.Opens), LockedFiles: int(t.Locked)}
			x.Protocol, x.From, _ = strings.Cut(t.Label, " ")
			out, from = append(out, x), t.ID+1
		}
	}
}

// EvictExportClient takes a client's locks and open files away, after the calls that it has under way. It may come again.
// If ctx ends first no gateway may serve it until this is called again, or c closed.
func (c *Client) EvictExportClient(ctx context.Context, id ashlar.SessionID) error {
	session, _, err := c.locks.WaitSession(ctx)
	if err != nil {
		return err
	}
	ask := func(ctx context.Context, body, reply wire.Message) error {
		return c.locks.DoIn(ctx, session, ashlar.Cred{Checked: true}, body, reply)
	}
	var t wire.Tenant
	for err = ashlar.Busy; errors.Is(err, ashlar.Busy); {
		if err = ask(ctx, &wire.FindTenant{ID: id, Want: true}, &t); err == nil {
			err = ask(ctx, &wire.TakeTenant{At: t.At, Name: t.Name}, &t)
		}
	}
	ctx = masterconn.For(ctx, &masterconn.Acting{Host: session, Tenancy: wire.Tenancy{Turn: t.Turn}})
	for gone := new(wire.TenantAnswer); err == nil && !gone.Yes; {
		err = ask(ctx, &wire.ClearTenant{Forget: true}, gone)
	}
	if errors.Is(err, ashlar.NotExist) {
		return ashlar.E("evict", ashlar.NotExist, fmt.Sprintf("client %d", uint64(id)), nil)
	}
	return err
}
