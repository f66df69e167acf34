package nfs

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/host"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// visitorPrefix begins the names of tenants that are visitors.
	visitorPrefix = "nfs3 "
	// slots3 is how many of a visitor's last changes the masters remember.
	slots3 = 512
)

// visitor is a client of version 3, of which nothing is known but its address.
type visitor struct {
	slots  chan uint16 // that no call has, first the one that has been free for longest
	shares shares
}

func loadVisitor(_ *host.Tenant, notes []wire.Note) host.Guest {
	v := &visitor{slots: make(chan uint16, slots3), shares: shares{notes: map[uint64]wire.Note{}}}
	first := rand.N(slots3) // not those that the last gateway began with
	for i := range slots3 {
		v.slots <- uint16((first + i) % slots3)
	}
	for _, n := range notes {
		v.shares.notes[n.Key] = n
	}
	return v
}

// Parting implements host.Guest. The steps of a call are enough to answer it anew.
func (*visitor) Parting() []host.Answer { return nil }

// as calls do as a call of a tenant.
func (c *request) as(who host.Who, do func() status) status {
	plain := c.ctx
	st := c.admit(who)
	if st == ok {
		st = do()
	}
	if c.leave() != oncrpc.Success {
		c.unsure, st = true, errDelay
	}
	c.ctx, c.tenant = plain, nil
	return st
}

// visitorName is also the label of all tenants of the client, by which they are listed and evicted.
func (c *request) visitorName() string { return visitorPrefix + c.call.Conn.Remote.Addr().String() }

// asVisitor calls do as a call of the tenant that reads and changes files for the client.
func (c *request) asVisitor(do func(*visitor) status) status {
	name := c.visitorName()
	return c.as(host.Who{Name: name, Label: name, Keep: true, Load: loadVisitor}, func() status { return do(c.tenant.Guest.(*visitor)) })
}

// traced has do go on from what other gateways have done of a call, and has the masters note what it does (I-3).
func (c *request) traced(v *visitor, id callID, do func() status) status {
	slot := <-v.slots
	defer func() { v.slots <- slot }()
	call := binary.BigEndian.Uint64(id[:])
	c.trace = c.tenant.TraceOf(call)
	c.trace.Attempt = host.Attempt{Slot: uint32(slot), Call: call}
	return c.unlessBegun(do())
}
