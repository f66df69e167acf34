// Package health is the one source of what is wrong with a cluster: what its leader says, what
// gateways and their services lack, and what masters say when they have no leader. The command
// status, the console, metrics and alerts show it, each in its way.
package health

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// partTimeout is how long each part of a report is waited for that is not the leader's status.
const partTimeout = time.Second

// Cluster is a way to ask a cluster, without a session.
type Cluster struct {
	Leader *masterconn.Leader
	RPC    *rpc.Client
}

// Report is the state of a cluster, with all its problems in Status.Problems, worst first.
// As JSON it is what "ashlar status -json" prints.
type Report struct {
	*wire.Status
	Gateways  []client.GatewayInfo `json:"gateways,omitempty"`
	Addresses *address.View        `json:"-"` // nil if there are none
	SMB       *smb.Status          `json:"-"` // nil if it is not known
	Schedules []schedule.Info      `json:"-"`
	// Leaderless is set if no leader answered: Status has Health, Problems and Masters only.
	Leaderless *Leaderless `json:"-"`
	// Partial: something could not be read, so a problem that is missing may not be over.
	Partial bool `json:"-"`
}

// Documents implements client.DocumentReader.
func (c Cluster) Documents(ctx context.Context, prefix string) ([]client.Document, uint64, error) {
	return client.ReadDocuments(ctx, prefix, c.Leader.Call)
}

// Ask implements client.Asker.
func (c Cluster) Ask(ctx context.Context, addr string, m, reply wire.Message) error {
	return c.RPC.Call(ctx, addr, m, reply)
}

// Look makes a report, without a leader if none answers within patience.
func (c Cluster) Look(ctx context.Context, patience time.Duration) (*Report, error) {
	call, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var reply wire.StatusReply
	if err := c.Leader.Call(call, &wire.GetStatus{}, &reply); err != nil {
		if ctx.Err() == nil && (call.Err() != nil || ashlar.KindOf(err).Retryable()) {
			return c.WithoutLeader(ctx, nil), nil
		}
		return nil, err
	}
	st, err := reply.Get()
	if err != nil {
		return nil, err
	}
	return c.Complete(ctx, st), nil
}

// Complete adds to a leader's status what the leader does not know, as far as there are answers.
func (c Cluster) Complete(ctx context.Context, st *wire.Status) *Report {
	r := &Report{Status: st}
	for _, part := range []func(context.Context, *Report) ([]wire.Risk, error){c.schedules, c.gateways, c.addresses, c.smb, c.alerts} {
		ctx, cancel := context.WithTimeout(ctx, partTimeout)
		risks, err := part(ctx, r)
		cancel()
		r.Problems = append(r.Problems, risks...)
		r.Partial = r.Partial || err != nil && ashlar.KindOf(err) != ashlar.Corrupt // which would never end
	}
	label(r.Problems)
	return r
}

// Gateways describes the gateways as far as they answer.
func (c Cluster) Gateways(ctx context.Context) []client.GatewayInfo {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	all, _ := client.DescribeGateways(ctx, c) // who does not answer is shown as silent
	return all
}

func (c Cluster) schedules(ctx context.Context, r *Report) (_ []wire.Risk, err error) {
	r.Schedules, err = schedule.List(ctx, c)
	return scheduleRisks(r.Schedules, err), err
}

func (c Cluster) gateways(ctx context.Context, r *Report) (_ []wire.Risk, err error) {
	if r.Gateways, err = client.DescribeGateways(ctx, c); r.Gateways == nil {
		return nil, err
	}
	return gatewayRisks(r.Gateways), nil // an error is of one that is shown as silent
}

func (c Cluster) addresses(ctx context.Context, r *Report) ([]wire.Risk, error) {
	all, err := client.ReadAddresses(ctx, c)
	if err != nil || len(all.List) == 0 {
		return nil, err
	}
	r.Addresses = address.ViewOf(all, r.Gateways)
	return addressRisks(r.Addresses), nil
}

func (c Cluster) smb(ctx context.Context, r *Report) ([]wire.Risk, error) {
	st, err := smb.ReadStatus(ctx, c, r.Gateways)
	if err != nil {
		return nil, err
	}
	r.SMB = st
	return smbRisks(st), nil
}
