package nfs

import (
	"bytes"
	"crypto/sha256"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

const (
	// repliesMax is how many answers are kept, of about 400 bytes each, and replyAge for how long: Linux sends a call
	// again after a minute, and then after two more.
	repliesMax = 1 << 15
	replyAge   = 5 * time.Minute
	// summedMax is how many bytes of their arguments tell calls apart: all of RENAME.
	summedMax = 640
)

// callID is the same of a call each time that it is sent, by whichever connection and to whichever gateway.
type callID [16]byte

// identify returns which call this is. None of its arguments must have been read.
func (c *request) identify(xid uint32) callID {
	args := c.r.Left()
	local, remote := c.call.Conn.Local.Addr().As16(), c.call.Conn.Remote.Addr().As16()
	w := xdr.NewWriter(make([]byte, 0, 64+summedMax))
	w.Raw(local[:])
	w.Raw(remote[:])
	for _, v := range []uint32{xid, c.call.Program, c.call.Procedure, c.call.UID, uint32(len(args))} {
		w.Uint32(v)
	}
	w.Raw(args[:min(len(args), summedMax)])
	c.protection(&w)
	sum := sha256.Sum256(w.Bytes())
	return callID(sum[:])
}

// replies is the duplicate request cache (RFC 1813, 4.5): calls that are being carried out, and the last answers.
type replies struct {
	mu   sync.Mutex
	by   map[callID]*reply
	kept fair.Cache[netip.Addr, *reply] // a busy client does not evict the replies to others
}

// reply is the answer to a call, once done is closed.
type reply struct {
	id      callID
	done    chan struct{}
	at      time.Time
	status  oncrpc.Status
	results []byte
}

// begin returns the answer to a call, and whether it is the caller's to give, by end.
func (t *replies) begin(id callID) (_ *reply, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := t.kept.Oldest(); e != nil && time.Since(e.Value.at) > replyAge; e = t.kept.Oldest() {
		delete(t.by, e.Value.id)
		t.kept.Remove(e)
	}
	if r := t.by[id]; r != nil {
		return r, false
	}
	r := &reply{id: id, done: make(chan struct{})}
	t.by[id] = r
	return r, true
}

func (t *replies) end(r *reply, client netip.Addr, keep bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.at = time.Now(); !keep {
		delete(t.by, r.id)
	} else if _, evicted := t.kept.Add(client, r, repliesMax); evicted != nil {
		delete(t.by, evicted.Value.id)
	}
	close(r.done)
}

// single has do carry a call out, unless the same is being carried out or, with keep, was: then it has the answer of
// that. So no copy of a call takes effect after the client has heard of another and gone on.
func (c *request) single(id callID, keep bool, do func() status) oncrpc.Status {
	for {
		r, first := c.s.v3.replies.begin(id)
		if first {
			start := c.w.Len()
			st := do()
			r.status = c.outcome()
			r.results = bytes.Clone(c.w.Bytes()[start:])
			c.s.v3.replies.end(r, c.call.Conn.Remote.Addr(), keep && r.status == oncrpc.Success && st != errDelay && !c.hasNoExports())
			return r.status
		}
		select {
		case <-r.done:
		default:
			if c.call.Conn.Datagram() { // the first one's answer goes the same way
				return oncrpc.Silence
			}
			<-r.done
		}
		if r.status == oncrpc.Success {
			c.w.Raw(r.results)
			return r.status
		}
	}
}
