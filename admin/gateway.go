package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// GatewayDocuments is the name prefix of the documents gateway/NAME. Each of them holds a
// [Gateway].
const GatewayDocuments = "gateway/"

// gatewayTimeout bounds a request to a gateway.
const gatewayTimeout = 3 * time.Second

// Gateway is the registration of a node that serves iSCSI, NFS or SMB. The gateway writes it.
type Gateway struct {
	Name    string   `json:"name"`    // name of the node
	Addr    string   `json:"addr"`    // host:port of the node
	Portals []string `json:"portals"` // host:port of each iSCSI portal
	// NodePortals has the node's own IP address with the port of each portal that listens on all
	// addresses. It is empty if the gateway is configured to announce other addresses.
	NodePortals []string `json:"node_portals,omitempty"`
	// Port is the gateway's relative target port, target port group and portal group tag.
	Port    uint16 `json:"port"`
	Drained bool   `json:"drained,omitempty"` // an administrator has drained the gateway
	Away    bool   `json:"away,omitempty"`    // the gateway was stopped cleanly
}

// Gateways lists the registered gateways by name, including stopped ones.
func Gateways(ctx context.Context, docs ashlar.DocumentReader) ([]Gateway, error) {
	list, _, err := docs.Documents(ctx, GatewayDocuments)
	if err != nil {
		return nil, err
	}
	out := make([]Gateway, 0, len(list))
	for _, d := range list {
		var g Gateway
		if err := json.Unmarshal(d.Value, &g); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
		}
		out = append(out, g)
	}
	return out, nil
}

// Gateway returns the registration of a gateway. It fails with [ashlar.NotExist] if there is no
// such gateway.
func (c *Conn) Gateway(ctx context.Context, name string) (*Gateway, error) {
	all, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range all {
		if all[i].Name == name {
			return &all[i], nil
		}
		names = append(names, all[i].Name)
	}
	return nil, ashlar.E("gateway", ashlar.NotExist, name, errors.New("available gateways: "+strings.Join(names, ", ")))
}

// ChangeGateway edits the registration of a gateway. It may call change more than once.
func ChangeGateway(ctx context.Context, docs ashlar.DocumentStore, name string, change func(*Gateway)) error {
	return state.Change(ctx, docs, GatewayDocuments+name, change)
}

// TargetSessions lists the iSCSI sessions of all gateways. It skips unreachable gateways.
func (c *Conn) TargetSessions(ctx context.Context) ([]report.TargetSession, error) {
	all, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	var out []report.TargetSession
	for i := range all {
		in, err := c.sessionsAt(ctx, &all[i])
		if err != nil && (!ashlar.KindOf(err).Retryable() || ctx.Err() != nil) {
			return out, err
		}
		out = append(out, in...)
	}
	return out, nil
}

// EndTargetSession closes one connection of an iSCSI session, or every connection if all is set.
// The initiator may log in again. EndTargetSession fails with [ashlar.NotExist] if no gateway has
// the session or connection.
func (c *Conn) EndTargetSession(ctx context.Context, s report.TargetSession, connection uint16, all bool) error {
	m := &wire.EndTargetSession{Target: s.Target, ID: s.ID, Connection: connection, All: all}
	errs, err := c.eachGateway(ctx, func(g *Gateway) error { return c.askGateway(ctx, g, m, &wire.Empty{}) })
	if err != nil || slices.Contains(errs, nil) {
		return err
	}
	return errs[0]
}

// eachGateway calls fn for all gateways in parallel, and returns the results. It fails if there is no gateway.
func (c *Conn) eachGateway(ctx context.Context, fn func(*Gateway) error) ([]error, error) {
	all, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, ashlar.E("targets", ashlar.NotExist, "gateway", fmt.Errorf("%w: no node has the gateway role", ErrNoGateway))
	}
	errs := make([]error, len(all))
	var calls sync.WaitGroup
	for i := range all {
		calls.Go(func() { errs[i] = fn(&all[i]) })
	}
	calls.Wait()
	return errs, nil
}

// askGateway sends a request to one gateway.
func (c *Conn) askGateway(ctx context.Context, g *Gateway, m, reply wire.Message) error {
	if g.Away {
		return ashlar.E("gateway", ashlar.NotReady, g.Name, errors.New("the gateway is stopped"))
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	return c.wire().Ask(ctx, g.Addr, m, reply)
}

// AllTargetSessions is like [Conn.TargetSessions], but fails with [ashlar.Busy] if a gateway does not respond and
// still has its lock, because that gateway may serve initiators.
func (c *Conn) AllTargetSessions(ctx context.Context) (all []report.TargetSession, err error) {
	gateways, err := c.GatewayInfos(ctx)
	if err != nil {
		return nil, err
	}
	locks, err := c.Locks(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range gateways {
		if !g.Answers && slices.ContainsFunc(locks, func(l ashlar.LockStatus) bool { return l.Name == state.GatewayLocks+g.Name }) {
			text := fmt.Sprintf("cannot check for logged-in initiators: gateway %s does not respond, but may still serve them", g.Name)
			return nil, cmderr.NeedsForcef(reworded{text, ashlar.Busy}, "check that this machine can reach %s, and try again", g.Addr)
		}
		all = append(all, g.Sessions...)
	}
	return all, nil
}
