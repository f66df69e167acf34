package health

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cluster is the former way to reach the leader. Its remaining callers are moving to admin.Conn.
type Cluster struct {
	Leader *masterconn.Leader
	RPC    *rpc.Client
}

// Conn returns the connection.
func (c Cluster) Conn() *admin.Conn { return plumbing.NodeConn(client.Config{}, c.RPC, c.Leader) }

// Documents implements ashlar.DocumentReader.
func (c Cluster) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	return c.Conn().Documents(ctx, prefix)
}

// Ask implements state.Asker.
func (c Cluster) Ask(ctx context.Context, addr string, m, reply wire.Message) error {
	return c.RPC.Call(ctx, addr, m, reply)
}

// Look calls Look.
func (c Cluster) Look(ctx context.Context, d time.Duration) (*Report, error) {
	return Look(ctx, c.Conn(), d)
}

// Complete calls Complete.
func (c Cluster) Complete(ctx context.Context, st *wire.Status) *Report {
	return Complete(ctx, c.Conn(), st)
}

// Gateways calls Gateways.
func (c Cluster) Gateways(ctx context.Context) []admin.GatewayInfo { return Gateways(ctx, c.Conn()) }

// WithoutLeader calls WithoutLeader.
func (c Cluster) WithoutLeader(ctx context.Context, cause error) *Report {
	return WithoutLeader(ctx, c.Conn(), cause)
}
