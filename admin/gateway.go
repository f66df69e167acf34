package admin

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// GatewayDocuments begins the names of the documents in which gateways say where
// they are, each in its own:
//
//	gateway/NAME      a Gateway
//	gateway-ports     the relative target ports of all there ever were, by name
const GatewayDocuments = "gateway/"

// gatewayTimeout is how long a gateway may take to answer.
const gatewayTimeout = 3 * time.Second

// Gateway is a node that serves targets, as it says of itself.
type Gateway struct {
	Name string `json:"name"`
	Addr string `json:"addr"` // of the node
	// Portals are where initiators find it, host:port.
	Portals []string `json:"portals"`
	// Port is its relative target port, target port group and portal group tag.
	Port uint16 `json:"port"`
	// Drained: an administrator wants it to serve nobody.
	Drained bool `json:"drained,omitempty"`
	// Away: it was stopped in order.
	Away bool `json:"away,omitempty"`
}

// Gateways lists the gateways that there have been, by name.
func Gateways(ctx context.Context, docs ashlar.DocumentReader) ([]Gateway, error) {
	list, _, err := docs.Documents(ctx, GatewayDocuments)
	if err != nil {
		return nil, err
	}
	out := make([]Gateway, 0, len(list))
	for _, d := range list {
		var g Gateway
		if err := json.Unmarshal(d.Value, &g); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
		out = append(out, g)
	}
	return out, nil
}

// Gateway returns a gateway by name.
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
	return nil, ashlar.E("gateway", ashlar.NotExist, name, errors.New("there are: "+strings.Join(names, ", ")))
}

// ChangeGateway changes what is said of a gateway; change may be called more than
// once.
func ChangeGateway(ctx context.Context, docs ashlar.DocumentStore, name string, change func(*Gateway)) error {
	return state.Change(ctx, docs, GatewayDocuments+name, change)
}

// TargetSessions lists who is logged in to targets, at all gateways. One that can
// not be reached has nobody.
func (c *Conn) TargetSessions(ctx context.Context) ([]ashlar.TargetSession, error) {
	all, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	var out []ashlar.TargetSession
	for i := range all {
		in, err := c.sessionsAt(ctx, &all[i])
		if err != nil && (!ashlar.KindOf(err).Retryable() || ctx.Err() != nil) {
			return out, err
		}
		out = append(out, in...)
	}
	return out, nil
}

// EndTargetSession closes a connection of an iSCSI session, with all of them. The
// initiator may log in again. It fails with ashlar.NotExist.
func (c *Conn) EndTargetSession(ctx context.Context, s ashlar.TargetSession, connection uint16, all bool) error {
	return c.askAll(ctx, &wire.EndTargetSession{Target: s.Target, ID: s.ID, Connection: connection, All: all}, true)
}

// AwaitTargets returns when the configuration of targets as it is now is served by
// all gateways, so that whoever changed it may log in to what there is. It fails if
// that takes long or no gateway answers; the change was made all the same.
func (c *Conn) AwaitTargets(ctx context.Context, t *Targets) error {
	return c.askAll(ctx, &wire.AwaitTargets{Changes: t.Changes()}, false)
}

// askAll asks every gateway. It fails if none does what is asked; of the others only
// what is no sign of absence counts, unless one is enough.
func (c *Conn) askAll(ctx context.Context, m wire.Message, one bool) error {
	all, err := Gateways(ctx, c)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return ashlar.E("targets", ashlar.NotExist, "gateway", errors.New("no node has the role gateway"))
	}
	errs := make([]error, len(all))
	done := make(chan struct{}, len(all))
	for i := range all {
		go func() {
			errs[i] = c.askGateway(ctx, &all[i], m, &wire.Empty{})
			done <- struct{}{}
		}()
	}
	for range all {
		<-done
	}
	if slices.Contains(errs, nil) {
		if one {
			return nil
		}
		errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil || ashlar.KindOf(err).Retryable() })
	}
	if len(errs) == 0 {
		return nil
	}
	return errs[0]
}

// askGateway asks a gateway.
func (c *Conn) askGateway(ctx context.Context, g *Gateway, m, reply wire.Message) error {
	if g.Away {
		return ashlar.E("gateway", ashlar.NotReady, g.Name, errors.New("it was stopped"))
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	return c.wire().Ask(ctx, g.Addr, m, reply)
}
