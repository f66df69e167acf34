package nfs

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// visitorPrefix begins the names of the client records of visitors.
	visitorPrefix = "nfs3 "
	// slots3 is how many of a visitor's last changes the masters remember.
	slots3 = 512
)

// visitor is a client of version 3, of which nothing is known but its address.
type visitor struct {
	slots  chan uint16 // that no call has, first the one that has been free for longest
	shares shares
}

func loadVisitor(_ *clientstate.Record, notes []wire.NFSEntry) clientstate.ProtocolState {
	v := &visitor{slots: make(chan uint16, slots3), shares: shares{notes: map[uint64]wire.NFSEntry{}}}
	first := rand.N(slots3) // not those that the last gateway began with
	for i := range slots3 {
		v.slots <- uint16((first + i) % slots3)
	}
	for _, n := range notes {
		v.shares.notes[n.Key] = n
	}
	return v
}

// Parting returns no replies, because the steps of a call suffice to rebuild its reply.
func (*visitor) Parting() []clientstate.Answer { return nil }

// as calls do on behalf of a client record.
func (c *request) as(who clientstate.Who, do func() status) status {
	plain := c.ctx
	st := c.admit(who)
	if st == ok {
		st = do()
	}
	if c.leave() != oncrpc.Success {
		c.unsure, st = true, errDelay
	}
	c.ctx, c.record = plain, nil
	return st
}

// visitorName is also the label of all records of the client, by which they are listed and evicted.
func (c *request) visitorName() string { return visitorPrefix + c.call.Conn.Remote.Addr().String() }

// asVisitor calls do on behalf of the client record that reads and changes files for the client.
func (c *request) asVisitor(do func(*visitor) status) status {
	name := c.visitorName()
	return c.as(clientstate.Who{Name: name, Label: name, Keep: true, Load: loadVisitor}, func() status { return do(c.record.State.(*visitor)) })
}

// resumable calls do with the progress that other gateways have made on the call, and makes the masters record further
// progress (I-3).
func (c *request) resumable(v *visitor, id callID, do func() status) status {
	slot := <-v.slots
	defer func() { v.slots <- slot }()
	call := binary.BigEndian.Uint64(id[:])
	c.progress = c.record.ProgressOf(call)
	c.progress.Attempt = clientstate.Attempt{Slot: uint32(slot), Call: call}
	return c.unlessBegun(do())
}
