package iscsi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// session is an iSCSI session: the nexus of one initiator port and one target
// port, or a discovery session, which has none.
type session struct {
	tab      meter.Tab
	server   *Server
	who      Initiator
	isid     [6]byte
	tsih     uint16
	target   string // "" for discovery
	group    uint16
	nexus    *scsi.Nexus
	admit    func(lun [8]byte, bytes int) time.Duration // Access.Admit
	backlog  func(lun [8]byte) time.Duration            // Access.Backlog
	p        params
	offers   map[string]string // Access.Offers
	since    time.Time
	patience patience
	ended    chan struct{} // closed when nothing of it runs any more
	follow   sync.Once     // starts followNexus
	// loggedOut is set before a logout closes the nexus. The session then ends after the response.
	loggedOut atomic.Bool

	// The command window (RFC 7143 §4.2.2.1). Changed under mu.
	expCmd atomic.Uint32
	maxCmd atomic.Uint32
	cost   atomic.Int64 // how long a command takes, nanoseconds, smoothed
	memory atomic.Int64 // what the data of its requests takes
	// answering counts SCSI commands between complete and answered.
	answering atomic.Int32
	halting   atomic.Int32 // task management that waits for moved

	mu        sync.Mutex
	connected bool // it has had a connection
	ending    bool
	conns     map[uint16]*conn
	tasks     map[uint32]*request // by initiator task tag, from arrival until they are answered
	early     map[uint32]*request // by CmdSN: others come first; nil for one that is not awaited any more
	parked    map[uint32]*request // by initiator task tag: answered on a connection that was lost
	immediate int                 // of tasks: those outside the order
	lost      int                 // connections whose tasks may still be reassigned
	fence     int                 // task management that later commands wait for
	fenced    []*request
	moved     sync.Cond // signalled when something happened that task management waits for
}

func newSession(s *Server, who Initiator, isid [6]byte, p params, cmdSN, window uint32) *session {
	ss := &session{
		server: s, who: who, isid: isid, p: p, since: time.Now(), ended: make(chan struct{}),
		conns: map[uint16]*conn{}, tasks: map[uint32]*request{}, early: map[uint32]*request{},
		parked: map[uint32]*request{},
	}
	ss.moved.L = &ss.mu
	ss.expCmd.Store(cmdSN)
	ss.maxCmd.Store(cmdSN + window - 1)
	return ss
}

// establish makes the iSCSI session of a login that is complete, in place of one
// of the same name if there is one (RFC 7143 §6.3.5).
func (l *login) establish(h *pdu.Header) error {
	c := l.c
	if l.joins != nil {
		return l.joins.add(c, l.cid)
	}
	s := newSession(c.server, l.who, l.isid, l.neg.sess, h.Get(pdu.CmdSN), l.window())
	s.target, s.patience = l.target, c.server.o.patience(l.neg.offers)
	limit := 0
	if l.access != nil {
		s.group, s.offers, limit = l.access.Group, l.access.Offers, l.access.SessionsMax
		s.admit, s.backlog = l.access.Admit, l.access.Backlog
	}
	c.server.awaitDropped(l.ctx, s)
	older, err := c.server.enter(s, limit)
	if err != nil {
		return err
	}
	for _, o := range older {
		o.end(errReinstated)
	}
	if l.access != nil {
		nexus, err := l.access.Open(l.ctx, scsi.NexusID{
			Initiator: fmt.Sprintf("%s,i,0x%012x", l.who.Name, l.isid), Port: l.access.Group,
		})
		if err != nil {
			s.end(err)
			return refuse(statusOf(err), "%v", err)
		}
		s.mu.Lock()
		s.nexus = nexus
		ending := s.ending
		s.mu.Unlock()
		if ending { // a newer login of the same name came meanwhile
			nexus.Close()
			return refuse(pdu.InitiatorError, "%v", errReinstated)
		}
	}
	l.tsih = s.tsih
	return s.add(c, l.cid)
}

// awaitDropped waits for the end of the iSCSI sessions with a target that the initiator of n
// has dropped. It may come back under another ISID before their readers have noticed, and
// counts on it that what those nexuses reserved or kept from removal is free (SAM-5 §6.3.4).
func (s *Server) awaitDropped(ctx context.Context, n *session) {
	var others []*session
	s.mu.Lock()
	for _, o := range s.sessions {
		if o.target == n.target && o.who.Name == n.who.Name && o.isid != n.isid {
			others = append(others, o)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, droppedWait)
	defer cancel()
	for _, o := range others {
		if o.dropped() {
			select {
			case <-o.ended:
			case <-ctx.Done():
			}
		}
	}
}

// dropped tells whether the iSCSI session is ending, or will when its readers see what the
// kernel knows already.
func (s *session) dropped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending || s.p.errorRecovery == 2 || s.nexus == nil {
		return s.ending
	}
	for _, c := range s.conns {
		if !socket.HungUp(c.nc) {
			return false
		}
	}
	return s.connected
}

// enter gives an iSCSI session its handle and returns those whose place it takes.
// limit bounds the sessions of its target.
func (s *Server) enter(n *session, limit int) (older []*session, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, refuse(pdu.Unavailable, "the iSCSI service is stopping")
	}
	all, others := 0, 0
	for _, o := range s.sessions {
		if o.target != "" {
			all++
		}
		if o.target == n.target {
			others++
		}
		if n.target != "" && o.target == n.target && o.isid == n.isid && o.who.Name == n.who.Name && o.group == n.group {
			older = append(older, o)
		}
	}
	if n.target != "" && len(older) == 0 && (all >= s.o.SessionsMax || limit > 0 && others >= limit) {
		return nil, refuse(pdu.OutOfResources, "session limit reached: the gateway has %d iSCSI sessions, %d of them with this target", all, others)
	}
	for n.tsih == 0 || s.sessions[n.tsih] != nil {
		s.lastTSIH++
		n.tsih = s.o.Handles<<12 | s.lastTSIH&0xfff
	}
	s.sessions[n.tsih] = n
	return older, nil
}

func (s *Server) remove(n *session) {
	s.mu.Lock()
	delete(s.sessions, n.tsih)
	s.mu.Unlock()
}

// end closes all connections and returns when no command runs any more and the
// nexus is closed (I-7).
func (s *session) end(err error) {
	s.mu.Lock()
	if s.ending {
		s.mu.Unlock()
		<-s.ended
		return
	}
	s.ending = true
	conns := make([]*conn, 0, len(s.conns))
	for _, c := range s.conns {
		conns = append(conns, c)
	}
	nexus := s.nexus
	s.moved.Broadcast()
	s.mu.Unlock()
	for _, c := range conns {
		c.fail(err)
	}
	if nexus != nil {
		nexus.Close()
	}
	s.abandon()
	s.server.remove(s)
	close(s.ended)
}

// abandon releases what will not be answered any more. The nexus is closed.
func (s *session) abandon() {
	s.mu.Lock()
	left := slices.Collect(maps.Values(s.parked))
	clear(s.parked)
	var delayed []*request
	for tag, r := range s.tasks {
		switch {
		case r.delay != nil && r.delay.Stop():
			delayed = append(delayed, r)
		case !r.ready && !r.receiving:
			r.ready = true
			delete(s.tasks, tag)
			left = append(left, r)
		}
	}
	s.mu.Unlock()
	for _, r := range left {
		r.drop()
	}
	for _, r := range delayed {
		r.do()
	}
}

// arrive adds a request to the command order (RFC 7143 §4.2.2.1). It returns the requests that are ready, linked by
// next. There are none if other requests must come first, or if the request must be ignored.
func (s *session) arrive(r *request) (ready *request, reject pdu.Reason) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending {
		r.free()
		return nil, 0
	}
	tag := r.h.Get(pdu.TaskTag)
	sn, expected := r.h.Get(pdu.CmdSN), s.expCmd.Load()
	if r.immediate {
		if s.immediate >= immediateMax {
			return nil, pdu.TooManyImmediate
		}
	} else if _, twice := s.early[sn]; twice || pdu.Before(sn, expected) || pdu.Before(s.maxCmd.Load(), sn) {
		r.free() // outside the window, or there already: silently ignored
		return nil, 0
	}
	if s.tasks[tag] != nil {
		if !r.immediate { // its number is used up
			s.early[sn] = nil
			ready = s.advance(nil)
		}
		return ready, pdu.TaskInProgress
	}
	s.tasks[tag] = r
	if old := s.parked[tag]; old != nil {
		delete(s.parked, tag)
		old.drop()
	}
	if r.immediate {
		s.immediate++
		return s.begin(r), 0
	}
	if sn != expected {
		s.early[sn] = r
		return nil, 0
	}
	s.expCmd.Store(expected + 1)
	ready = s.begin(r)
	if len(s.early) > 0 {
		ready = s.advance(ready)
	}
	if s.halting.Load() > 0 {
		s.moved.Broadcast()
	}
	return ready, 0
}

// advance begins the commands that have become ready, and links them to ready, which is one request or nil. mu must be
// held.
func (s *session) advance(ready *request) *request {
	last := ready
	for {
		sn := s.expCmd.Load()
		r, ok := s.early[sn]
		if !ok {
			return ready
		}
		delete(s.early, sn)
		s.expCmd.Store(sn + 1)
		if r != nil {
			r = s.begin(r)
		} else {
			s.maxCmd.Add(1)
		}
		switch {
		case r == nil:
			continue
		case last == nil:
			ready = r
		default:
			last.next = r
		}
		last = r
	}
}

// begin gives a command to the device server, or nothing if it has to wait for
// task management that came before it. mu must be held.
func (s *session) begin(r *request) *request {
	if r.h.Opcode() != pdu.Command {
		r.begun, r.ready = true, true
		return r
	}
	if s.fence > 0 {
		s.fenced = append(s.fenced, r)
		return nil
	}
	r.task = s.nexus.Begin(&r.cmd)
	r.begun, r.alone = true, len(s.tasks) == 1
	return r
}

// complete takes a request out, whose tag the initiator may use again, and
// returns the connection that its answer belongs on.
func (s *session) complete(r *request) *conn {
	s.mu.Lock()
	delete(s.tasks, r.h.Get(pdu.TaskTag))
	if r.task != nil {
		s.answering.Add(1)
	}
	if r.immediate {
		s.immediate--
	} else {
		s.maxCmd.Add(1)
	}
	c := r.conn
	s.mu.Unlock()
	return c
}

// answered is told that the answer to a SCSI command, if it has one, is on its way.
func (s *session) answered() {
	if s.answering.Add(-1) == 0 && s.halting.Load() > 0 {
		s.mu.Lock()
		s.moved.Broadcast()
		s.mu.Unlock()
	}
}
