package master

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errStandby is the answer of a node that is not a master. Its kind is that of a request without a handler.
var errStandby = ashlar.E("request", ashlar.Unsupported, "", errors.New("this node is not a master"))

// Standby registers the role's handlers on the server, which is not serving yet. The role touches no file and
// rejects all requests until Activate is called. This lets a running node become a master.
func Standby(cfg Config) (*Role, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	r := newRole(cfg)
	r.now.Store(&masterRun{why: errStandby, over: make(chan struct{})})
	return r, nil
}

// Activate starts a role that is on standby. It does nothing if the role is active or has been stopped.
func (r *Role) Activate() {
	r.startMu.Lock()
	defer r.startMu.Unlock()
	if !r.Active() && r.ctx.Err() == nil {
		r.run(begin(r.cfg))
	}
}

// Active reports whether the node has the master role.
func (r *Role) Active() bool { return r.active.Load() }

// AddPeers tells the role about masters that its configuration may not name.
func (r *Role) AddPeers(peers []Peer) { r.cfg.addPeers(peers) }

func (c *Config) addPeers(peers []Peer) {
	for _, p := range peers {
		if p.Name != c.Name {
			c.recovery.addContact(p.Addr, true)
		}
	}
}

// whenActive wraps a handler so that it rejects requests while the role is on standby.
func (r *Role) whenActive(h rpc.Handler) rpc.Handler {
	return func(ctx context.Context, q *rpc.Request) (wire.Message, error) {
		if !r.Active() {
			return nil, errStandby
		}
		return h(ctx, q)
	}
}
