package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// GatewayInfo is a gateway with its current activity.
type GatewayInfo struct {
	// Gateway is the gateway's registration.
	Gateway
	// Answers reports that the gateway has responded to the caller.
	Answers bool `json:"answers"`
	// Images lists the images that the gateway owns, under the names that they had when it acquired
	// them.
	Images []string `json:"images"`
	// Sessions lists the gateway's iSCSI sessions.
	Sessions []report.TargetSession `json:"sessions"`
}

// State returns "serves" (in service), "drained", "silent" (unresponsive) or "stopped".
func (g *GatewayInfo) State() string {
	switch {
	case g.Away:
		return "stopped"
	case !g.Answers:
		return "silent"
	case g.Drained:
		return "drained"
	}
	return "serves"
}

// GatewayInfos describes all gateways, by name. If ctx ends before all have responded, it returns
// the partial result with an error.
func (c *Conn) GatewayInfos(ctx context.Context) ([]GatewayInfo, error) {
	all, err := Gateways(ctx, c)
	if err != nil {
		return nil, err
	}
	owners, _, err := state.ImageOwners(ctx, c)
	if err != nil {
		return nil, err
	}
	out := make([]GatewayInfo, len(all))
	done := make(chan error, len(all))
	for i := range all {
		out[i] = GatewayInfo{Gateway: all[i], Images: []string{}, Sessions: []report.TargetSession{}}
		for _, o := range owners {
			if o.Gateway == all[i].Name && o.Session != 0 {
				out[i].Images = append(out[i].Images, o.Source)
			}
		}
		slices.Sort(out[i].Images)
		go func() {
			in, err := c.sessionsAt(ctx, &all[i])
			out[i].Answers = err == nil
			out[i].Sessions = append(out[i].Sessions, in...)
			if ashlar.KindOf(err).Retryable() && ctx.Err() == nil {
				err = nil // Answers reports it
			}
			done <- err
		}()
	}
	var first error
	for range all {
		first = cmp.Or(first, <-done)
	}
	return out, first
}

// GatewayInfo describes one gateway. It fails with [ashlar.NotExist] if there is no such gateway.
func (c *Conn) GatewayInfo(ctx context.Context, name string) (*GatewayInfo, error) {
	all, err := c.GatewayInfos(ctx)
	if err != nil {
		return nil, err
	}
	for i := range all {
		if all[i].Name == name {
			return &all[i], nil
		}
	}
	return nil, cmderr.Hintf(ashlar.E("gateway", ashlar.NotExist, name, nil), "`ashlar gateway list` lists all gateways")
}

// sessionsAt lists the iSCSI sessions of one gateway.
func (c *Conn) sessionsAt(ctx context.Context, g *Gateway) ([]report.TargetSession, error) {
	return state.ListTargetSessions(func(m, reply wire.Message) error { return c.askGateway(ctx, g, m, reply) })
}

// DrainGateway drains a gateway, or returns it to service if drained is false. A drained gateway
// asks its initiators to log out, and the other gateways take over its images and floating
// addresses. Use [Conn.WaitGatewayDrained] to wait for that. DrainGateway fails with [ashlar.Busy]
// if no other gateway is in service.
func (c *Conn) DrainGateway(ctx context.Context, name string, drained bool) error {
	if _, err := c.Gateway(ctx, name); err != nil {
		return err
	}
	if drained {
		all, err := c.GatewayInfos(ctx)
		if err != nil {
			return err
		}
		serves := func(g GatewayInfo) bool { return g.State() == "serves" }
		if slices.ContainsFunc(all, func(g GatewayInfo) bool { return g.Name == name && serves(g) }) &&
			!slices.ContainsFunc(all, func(g GatewayInfo) bool { return g.Name != name && serves(g) }) {
			err := ashlar.E("drain gateway", ashlar.Busy, name, errors.New("no other gateway is in service"))
			return cmderr.Hintf(err, "add the gateway role to another node first; `ashlar gateway list` lists all gateways")
		}
	}
	return ChangeGateway(ctx, c, name, func(g *Gateway) { g.Drained = drained })
}

// ForgetGateway deletes the registration of a gateway. A running gateway registers again.
func (c *Conn) ForgetGateway(ctx context.Context, name string) error {
	d, err := state.Find(ctx, c, GatewayDocuments+name)
	if err != nil || d.Version == 0 {
		return err
	}
	d.Value = nil
	return c.PutDocuments(ctx, d)
}

// drainPollInterval is the pause between the checks of WaitGatewayDrained.
const drainPollInterval = 100 * time.Millisecond

// WaitGatewayDrained waits until a gateway has no images, iSCSI sessions or floating addresses, or
// has lost its session with the masters. It fails if ctx ends first, or if the gateway keeps its
// session for 30 seconds without responding.
func (c *Conn) WaitGatewayDrained(ctx context.Context, name string) error {
	for {
		g, err := c.GatewayInfo(ctx, name)
		if err != nil {
			return err
		}
		holds, err := c.holdsAddress(ctx, name)
		if err == nil && !g.Answers {
			err = c.confirm(ctx, &g.Gateway, &wire.ListTargetSessions{}, &wire.TargetSessions{})
		}
		if errors.Is(err, errFenced) {
			return nil
		}
		if err != nil || g.Answers && len(g.Images) == 0 && len(g.Sessions) == 0 && !holds {
			return err
		}
		if !clock.Sleep(ctx, clock.Real, drainPollInterval) {
			return ctx.Err()
		}
	}
}

// holdsAddress reports whether a gateway claims a floating address that still exists.
func (c *Conn) holdsAddress(ctx context.Context, gateway string) (bool, error) {
	all, _, err := ReadAddresses(ctx, c)
	if err != nil {
		return false, err
	}
	nodes, err := state.AddressNodes(ctx, c)
	return slices.ContainsFunc(all, func(a Address) bool {
		_, has := nodes[gateway].Has[a.Net.Addr()]
		return has
	}), err
}
