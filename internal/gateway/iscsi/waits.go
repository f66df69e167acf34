package iscsi

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// A command may have been on its way for long when it arrives: in the queue of an
// initiator's machine whose network was gone, or here, unread. Its initiator may have sent
// it again by another path since. So every command says when it was sent at the earliest,
// by what the initiator had received then, and the device server asks through
// request.Waits where that matters (I-9).

// dated knows since when what arrives on a connection was sent.
type dated struct {
	since uint64 // a scsi.Timestamp from before the status was sent
	sn    uint32 // whoever has received this status sequence number
	next  uint64 // sends what follows after this one
}

// date returns a timestamp from before the initiator sent a PDU that expects a status sequence number. Only the reader
// calls it.
func (c *conn) date(expected uint32) uint64 {
	d := &c.dated
	if d.next != 0 && !pdu.Before(d.sn, expected) {
		return d.since
	}
	if d.next != 0 {
		d.since = d.next
	}
	d.next = scsi.Timestamp() // before the number: what has it is sent later
	c.out.mu.Lock()
	d.sn = c.out.statSN
	c.out.mu.Unlock()
	return d.since
}

// waitsMax is how long an initiator has to say that it waits.
const waitsMax = 2 * time.Second

func (r *request) Waits(ctx context.Context) bool {
	s := r.sess
	s.mu.Lock()
	c := r.conn
	s.mu.Unlock()
	tag := s.server.transferTag()
	answered := c.awaited.add(tag)
	if answered == nil {
		return false
	}
	defer c.awaited.drop(tag)
	c.readOn()
	c.ping(tag)
	t := time.NewTimer(waitsMax)
	defer t.Stop()
	select {
	case yes := <-answered:
		return yes
	case <-t.C:
	case <-ctx.Done():
	}
	return false
}

// awaited are the pings whose answers somebody waits for, by their tags.
type awaited struct {
	mu    sync.Mutex
	by    map[uint32]chan bool
	ended bool
}

// add returns where it is told whether a ping was answered; nil if the connection has
// ended.
func (a *awaited) add(tag uint32) chan bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return nil
	}
	if a.by == nil {
		a.by = map[uint32]chan bool{}
	}
	a.by[tag] = make(chan bool, 1)
	return a.by[tag]
}

func (a *awaited) drop(tag uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.by, tag)
}

// answer is told of every answer to a ping.
func (a *awaited) answer(tag uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if answered := a.by[tag]; answered != nil {
		delete(a.by, tag)
		answered <- true
	}
}

// end says that no answers come any more.
func (a *awaited) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	for _, answered := range a.by {
		answered <- false
	}
	clear(a.by)
}
