package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// binding is the cluster of a Client. It can change once, and only before the first connection. Sessions,
// inode numbers and buffered writes of one cluster therefore never reach its successor (I-7).
type binding struct {
	mu        sync.Mutex
	connected bool
	successor ashlar.ClusterID // zero unless the cluster has changed
}

// identity returns the identity for a new connection.
func (c *Client) identity() Identity {
	c.binding.mu.Lock()
	defer c.binding.mu.Unlock()
	id := c.id
	id.Cluster = cmp.Or(c.binding.successor, id.Cluster)
	return id
}

// bind records the outcome of a handshake. It returns false if the cluster has changed during the handshake.
func (c *Client) bind(cluster ashlar.ClusterID, connected bool) bool {
	c.binding.mu.Lock()
	defer c.binding.mu.Unlock()
	if cluster != cmp.Or(c.binding.successor, c.id.Cluster) {
		return false
	}
	c.binding.connected = c.binding.connected || connected
	return true
}

// MayFollowSuccessor reports whether the client has only a client key, and is not bound to a cluster yet.
func (c *Client) MayFollowSuccessor() bool {
	c.binding.mu.Lock()
	defer c.binding.mu.Unlock()
	key := c.id.KeyRing.Credential()
	return !c.binding.connected && c.binding.successor.IsZero() && len(c.id.Secret) == 0 && key != nil && key.Principal.Kind == wire.PrincipalKey
}

// FollowSuccessor handles the refusal of a client for which MayFollowSuccessor was true. If a node at addrs
// belongs to a successor of the key's cluster, the client gets a certificate from it, and is bound to that
// cluster. The result is then nil. Otherwise it is the successor's error, or the refusal.
func (c *Client) FollowSuccessor(ctx context.Context, addrs []string, refusal error) error {
	if !errors.Is(refusal, ashlar.WrongCluster) && !errors.Is(refusal, trust.ErrOtherCluster) {
		return refusal
	}
	key := c.id.KeyRing.Credential()
	reply, err := c.recertify(ctx, key, addrs)
	if reply != nil {
		key, err = trust.NewCredential(key.Key, reply.Certificate, reply.Authority)
	}
	c.binding.mu.Lock()
	switch {
	case !c.binding.successor.IsZero(): // by a concurrent call
	case reply == nil || err != nil || c.binding.connected:
		c.binding.mu.Unlock()
		return cmp.Or(err, refusal)
	default:
		c.binding.successor = reply.Cluster
		c.id.KeyRing.SetCredential(key)
		c.o.Logger.Info("the key's cluster was restored into a new cluster; using the new cluster", "cluster", reply.Cluster.String())
	}
	c.binding.mu.Unlock()
	for _, addr := range addrs {
		if t, err := c.target(addr); err == nil {
			t.pardon(classControl)
		}
	}
	return nil
}

// recertify asks all addresses at once. It returns neither a reply nor an error if it finds no successor.
func (c *Client) recertify(ctx context.Context, key *trust.Credential, addrs []string) (_ *wire.Recertified, failure error) {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout+HandshakeTimeout)
	defer cancel()
	id := c.id
	id.Cluster, id.KeyRing = ashlar.ClusterID{}, key.SuccessorKeyRing()
	asker := NewClient(id, c.o)
	defer asker.Close()
	type result struct {
		reply wire.Recertified
		err   error
	}
	results := make(chan *result, len(addrs))
	for _, addr := range addrs {
		go func() {
			r := new(result)
			r.err = asker.Call(ctx, addr, &wire.Recertify{PublicKey: key.Key.Public}, &r.reply)
			results <- r
		}()
	}
	for range addrs {
		switch r := <-results; {
		case r.err == nil:
			return &r.reply, nil
		case errors.Is(r.err, trust.ErrOtherCluster):
		case errors.Is(r.err, ashlar.Auth):
			return nil, r.err
		case errors.Is(r.err, ashlar.NotReady):
			failure = ashlar.E("connect", ashlar.NotReady, "", fmt.Errorf("the key belongs to another cluster, and the server cannot tell yet whether it has replaced that cluster: %w", r.err))
		}
	}
	return nil, failure
}
