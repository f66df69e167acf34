package iscsi

import (
	"errors"
	"net"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

var (
	errSilent     = errors.New("the initiator stopped responding")
	errGone       = errors.New("the initiator's TCP stack stopped acknowledging data")
	errInvalid    = errors.New("the gateway's lease from the masters has expired")
	errReinstated = errors.New("the initiator replaced this connection with a new login")
)

// keepAlive is the keep-alive state of a connection.
type keepAlive struct {
	heard uint64        // PDUs received when it was looked at last
	since time.Time     // when that number changed
	asked time.Duration // how long it had been silent when it was asked last
	owes  socket.Debt
}

// patience is how long a connection may be silent: for ever, if it is zero.
type patience struct {
	ask   time.Duration // idle time before a ping
	again time.Duration // between that and the next time; 0 for only once
	max   time.Duration // until it is closed
}

// patience returns what holds for a target: what Options say, unless it has values of tgt,
// seconds between pings and how many of them may stay without an answer. Also then the
// first ping comes no later than Options say: what was sent and not acknowledged tells
// that a path was cut. With 0 there is none, and only what the kernel sends to find out
// whether the other machine is there (SO_KEEPALIVE) tells that.
func (o *Options) patience(offers map[string]string) patience {
	every, err := pdu.ParseNumber(offers["nop_interval"])
	switch {
	case err != nil:
		return patience{ask: o.PingEvery, max: o.SilentMax}
	case every == 0:
		return patience{}
	}
	count, err := pdu.ParseNumber(offers["nop_count"])
	if err != nil || count == 0 {
		count = 1 // with none at all nobody could stay
	}
	again := time.Duration(every) * time.Second
	return patience{ask: min(o.PingEvery, again), again: again, max: again * time.Duration(count+1)}
}

// watchEvery is how often connections are looked at.
const watchEvery = 250 * time.Millisecond

// watch pings idle connections, and closes those that do not reply. It closes all connections when this process may not
// serve any more.
func (s *Server) watch() {
	t := time.NewTicker(min(watchEvery, s.o.PingEvery))
	defer t.Stop()
	for {
		select {
		case <-s.done:
			return
		case <-t.C:
		}
		if s.o.Valid != nil && !s.o.Valid() {
			s.mu.Lock()
			all := s.connections(nil)
			s.mu.Unlock()
			for _, c := range all {
				c.fail(errInvalid)
			}
			continue
		}
		now := time.Now()
		s.mu.Lock()
		silent := s.connections(func(c *conn) bool { return c.phase == fullFeature && !c.keepAlive.look(c.stats.received.Load(), now) })
		s.mu.Unlock()
		for _, c := range silent {
			s.probe(c, now)
		}
	}
}

// look tells whether something was received since the last look.
func (k *keepAlive) look(heard uint64, now time.Time) bool {
	if heard == k.heard && !k.since.IsZero() {
		return false
	}
	*k = keepAlive{heard: heard, since: now}
	return true
}

// probe pings an idle connection, or closes it. Only watch uses keepAlive.
func (s *Server) probe(c *conn, now time.Time) {
	p, l := &c.sess.patience, &c.keepAlive
	silence := now.Sub(l.since)
	due := l.asked == 0 && p.ask > 0 && silence >= p.ask || p.again > 0 && silence/p.again > l.asked/p.again
	owes, last := socket.Owes(c.nc)
	switch {
	case l.owes.Age(owes, last, now) >= unackedMax-watchEvery/2:
		if t, ok := c.nc.(*net.TCPConn); ok { // if it comes back it does not get what was on its way
			_ = t.SetLinger(0)
		}
		c.fail(errGone)
	case p.max > 0 && silence >= p.max:
		c.fail(errSilent)
	case due:
		l.asked = silence
		c.ping(s.transferTag())
		if l.owes.IsZero() {
			l.owes.Time = now
		}
	}
}
