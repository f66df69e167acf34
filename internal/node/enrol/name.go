package enrol

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// nameTimeout limits each of the two steps of CheckName.
const nameTimeout = 2 * time.Second

// CheckName fails with ashlar.Exist if a node with that name is running. The name of a node that
// does not respond is free, so that a reinstalled machine can join again. If the cluster has no
// leader, only the configured masters are known.
func CheckName(ctx context.Context, c *admin.Conn, masters []config.Master, name string) error {
	addr := addressOf(ctx, c, masters, name)
	if addr == "" {
		return nil
	}
	// The status alone would still show a node that has just died.
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	if plumbing.Wire(c).Ask(ctx, addr, &wire.GetActivity{}, &wire.ActivityReply{}) == nil {
		return nameInUse(name, addr)
	}
	return nil
}

// addressOf returns the address at which a node may be running, or "".
func addressOf(ctx context.Context, c *admin.Conn, masters []config.Master, name string) (addr string) {
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	nodes, err := c.Nodes(ctx)
	if err != nil {
		for _, m := range masters {
			if m.Name == name {
				addr = m.Addr
			}
		}
		return addr
	}
	// Another node may have taken over the address of a node that is down.
	n, err := admin.FindNode(nodes, name)
	if err != nil || !n.GatewayAnswers && (n.Master == nil || !n.Master.Alive) && (n.Chunkserver == nil || !n.Chunkserver.Alive) {
		return ""
	}
	return n.Addr
}

func nameInUse(name, addr string) error {
	return ashlar.E("join", ashlar.Exist, name, fmt.Errorf("a node with this name is running at %s", addr))
}

// checkName serves Joiner.CheckName. An empty name is not checked.
func (i *inviter) checkName(ctx context.Context, name string) error {
	switch {
	case name == "":
		return nil
	case name == i.node.Name:
		return nameInUse(name, i.node.Advertise)
	}
	return CheckName(ctx, i.conn, i.node.Masters, name)
}

// CheckName has the node that created the token run CheckName. It does not use up the token.
func (j *Joiner) CheckName(ctx context.Context, name string) error {
	_, err := j.ask(ctx, &wire.Join{Name: name})
	return err
}
