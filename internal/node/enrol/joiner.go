package enrol

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// joinTimeout is how long the maker of a token may take to answer, an election included.
const joinTimeout = 15 * time.Second

// Joiner is a machine with a valid, unused join token.
type Joiner struct {
	Cluster ashlar.ClusterID
	Masters []config.Master

	machine Machine
	token   *wire.Token
}

// NewJoiner asks the node that created a token for the identity of its cluster.
func NewJoiner(ctx context.Context, token string) (*Joiner, error) {
	return Machine{}.NewJoiner(ctx, token)
}

// NewJoiner is the function [NewJoiner] on the machine m.
func (m Machine) NewJoiner(ctx context.Context, token string) (*Joiner, error) {
	t, err := trust.ParseToken(token)
	if err != nil {
		return nil, err
	}
	g := &Joiner{machine: m, token: t}
	r, err := g.ask(ctx, &wire.Join{})
	if err != nil {
		return nil, err
	}
	g.Cluster = r.Cluster
	if g.Masters, err = config.ParseMasters(r.Masters); err != nil {
		return nil, err
	}
	return g, nil
}

// Join uses up the token for a node, and returns the cluster's secret. It writes the node's file if the masters already
// have a CA.
func (j *Joiner) Join(ctx context.Context, name, file string) (secret []byte, err error) {
	key, err := trust.NewKeyPair()
	if err != nil {
		return nil, err
	}
	r, err := j.ask(ctx, &wire.Join{Name: name, PublicKey: key.Public})
	if err != nil || len(r.Certified.Certificate) == 0 {
		return r.Secret, err
	}
	var voucher [][]byte
	if len(r.Voucher) > 0 {
		voucher = append(voucher, r.Voucher)
	}
	c, err := trust.NewCredential(key, r.Certified.Certificate, r.Certified.Trust.Authority, voucher...)
	if err != nil {
		return nil, err
	}
	return r.Secret, j.machine.save(file, &trust.Stored{Credentials: []*trust.Credential{c}, Trust: &r.Certified.Trust, Secret: r.Secret})
}

// Rules returns the cluster's requirements. It does not use up the token.
func (j *Joiner) Rules(ctx context.Context) (r wire.JoinRules, err error) {
	err = j.call(ctx, "", &wire.GetJoinRules{}, &r)
	return r, err
}

func (j *Joiner) ask(ctx context.Context, m *wire.Join) (r wire.Joined, err error) {
	err = j.call(ctx, m.Name, m, &r)
	return r, err
}

func (j *Joiner) call(ctx context.Context, name string, request, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	c := rpc.NewClient(rpc.Identity{Role: wire.RoleClient, Name: name, KeyRing: trust.TokenKeyRing(j.token)}, j.machine.RPC)
	defer c.Close()
	return c.Call(ctx, j.token.Addr, request, reply)
}
