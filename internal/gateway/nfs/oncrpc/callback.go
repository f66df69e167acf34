package oncrpc

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// callbacks holds the server's own calls on a client's connection. The zero value is ready for use.
type callbacks struct {
	mu      sync.Mutex
	xid     uint32
	waiting map[uint32]chan []byte
	ended   bool
}

// begin registers a call. It returns a nil channel if the connection has ended.
func (b *callbacks) begin() (xid uint32, reply chan []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return 0, nil
	}
	if b.waiting == nil {
		b.waiting = map[uint32]chan []byte{}
	}
	b.xid++
	b.waiting[b.xid] = make(chan []byte, 1)
	return b.xid, b.waiting[b.xid]
}

// take removes a call, and returns its channel or nil.
func (b *callbacks) take(xid uint32) chan []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	reply := b.waiting[xid]
	delete(b.waiting, xid)
	return reply
}

// deliver reports whether a record is a reply on a connection that has carried a callback. It passes
// a copy to the call that waits for it, if any.
func (b *callbacks) deliver(record []byte) bool {
	if len(record) < 8 || binary.BigEndian.Uint32(record[4:]) != msgReply {
		return false
	}
	if reply := b.take(binary.BigEndian.Uint32(record)); reply != nil {
		reply <- slices.Clone(record[8:])
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting != nil
}

// end fails all calls, because no more replies are read.
func (b *callbacks) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	for _, reply := range b.waiting {
		close(reply)
	}
	clear(b.waiting)
}

// CanCall reports whether the connection can carry callbacks.
func (c *Conn) CanCall() bool {
	c.callbacks.mu.Lock()
	defer c.callbacks.mu.Unlock()
	return c.c != nil && c.udp == nil && !c.callbacks.ended
}

// Call calls the client over its own connection, and returns the results (RFC 8881, 2.10.3.1). If
// the client does not read, Call may outlast ctx until the connection times out.
func (c *Conn) Call(ctx context.Context, call Call, args []byte) (*xdr.Reader, error) {
	xid, reply := c.callbacks.begin()
	if reply == nil {
		return nil, net.ErrClosed
	}
	defer c.callbacks.take(xid)
	call.XID = xid
	var w xdr.Writer
	w.Uint32(0) // the record mark
	call.encode(&w)
	w.Raw(args)
	c.send(w.Bytes())
	select {
	case b, open := <-reply:
		if !open {
			return nil, net.ErrClosed
		}
		r := xdr.NewReader(b)
		return &r, decodeAnswer(&r)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
