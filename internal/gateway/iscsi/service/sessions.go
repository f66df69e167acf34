package service

import (
	"context"
	"fmt"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Handle has a node's server answer for the gateway that get returns, nil while
// there is none.
func Handle(s *rpc.Server, get func() *Gateway) {
	serves := func() (*serving, error) {
		if g := get(); g != nil {
			if s := g.now.Load(); s != nil {
				return s, nil
			}
		}
		return nil, ashlar.E("gateway", ashlar.NotReady, "", errStandby)
	}
	handleForwards(s, serves)
	s.Handle((*wire.YieldImage)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return nil, i.yield(ctx, r.Msg.(*wire.YieldImage).UUID)
	})
	s.Handle((*wire.ListTargetSessions)(nil).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return i.list(r.Msg.(*wire.ListTargetSessions).After), nil
	})
	s.Handle((*wire.EndTargetSession)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		m := r.Msg.(*wire.EndTargetSession)
		if err = end(i.server, m); err == nil && i.conf.Report != nil {
			what := fmt.Sprintf("session %d on gateway %s closed", m.ID, i.conf.Name)
			if !m.All {
				what = fmt.Sprintf("connection %d of %s", m.Connection, what)
			}
			i.conf.Report(ctx, wire.Event{Kind: wire.EventTarget, Subject: m.Target, What: what, By: r.Peer.Actor()})
		}
		return nil, err
	})
	s.Handle((*wire.AwaitTargets)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return nil, i.await(ctx, r.Msg.(*wire.AwaitTargets).Changes)
	})
}

// handleForwards has a node's server answer other gateways.
func handleForwards(s *rpc.Server, serves func() (*serving, error)) {
	s.Handle((*wire.GreetGateway)(nil).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return i.greeted(r.Msg.(*wire.GreetGateway))
	})
	s.Handle((*wire.Forward)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return i.forwarded(ctx, r)
	})
	s.Handle((*wire.StillWaits)(nil).Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return nil, i.view.stillWaits(ctx, r.Msg.(*wire.StillWaits))
	})
	s.Handle((*wire.DrainForwards)(nil).Kind(), func(ctx context.Context, _ *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err != nil {
			return nil, err
		}
		return nil, i.senders.drain(ctx, i.conf.Clock)
	})
	s.HandleHere((*wire.Forward)(nil).Kind(), nil)
	s.Handle((*wire.ReadNoMore)(nil).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err == nil {
			i.stops.Add(1)
		}
		return nil, err
	})
	s.Handle((*wire.Withdraw)(nil).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		i, err := serves()
		if err == nil {
			i.senders.withdraw(r.Msg.(*wire.Withdraw))
		}
		return nil, err
	})
}

// await returns when what the change of that number configured is served.
func (s *serving) await(ctx context.Context, changes uint64) error {
	for {
		s.mu.Lock()
		done, next := s.all != nil && s.all.Changes() >= changes, s.applied
		s.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// list describes the iSCSI sessions numbered above after, but for discovery and those
// that are not let in yet.
func (s *serving) list(after uint16) *wire.TargetSessions {
	out := &wire.TargetSessions{}
	for _, o := range s.server.Sessions() {
		if o.TSIH <= after || !s.entered(&o) {
			continue
		}
		if len(out.Sessions) == wire.TargetSessionsPage {
			out.More = true
			break
		}
		t := wire.TargetSession{
			Target: o.Target, ID: o.TSIH, Initiator: o.Initiator.Name, Alias: o.Initiator.Alias, Since: o.Since.UnixNano(),
		}
		for _, c := range o.Conns {
			n := &c.Counters
			t.Connections = append(t.Connections, wire.TargetConnection{
				ID: c.CID, From: c.From.String(), To: c.To.String(), ConnectionUse: wire.ConnectionUse{
					ReceivedBytes: n.ReceivedBytes, SentBytes: n.SentBytes, DataOut: n.DataOut, DataIn: n.DataIn,
					Commands: n.Commands, Responses: n.Responses,
				},
			})
		}
		for _, u := range s.traffic(&o) {
			t.Units = append(t.Units, wire.UnitUse{
				LUN: u.LUN, Reads: u.Reads, ReadBytes: u.ReadBytes, Writes: u.Writes, WriteBytes: u.WroteBytes, Errors: u.Failed,
			})
		}
		out.Sessions = append(out.Sessions, t)
	}
	return out
}

// end closes a session that is still that of the target it is said to be.
func end(s *iscsi.Server, m *wire.EndTargetSession) error {
	for _, o := range s.Sessions() {
		switch {
		case o.TSIH != m.ID || o.Target != m.Target:
		case m.All:
			return s.EndSession(m.ID)
		default:
			return s.EndConnection(m.ID, m.Connection)
		}
	}
	return ashlar.E("end iSCSI session", ashlar.NotExist, strconv.Itoa(int(m.ID))+" of "+m.Target, nil)
}
