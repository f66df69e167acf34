package iscsi

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Session describes an iSCSI session.
type Session struct {
	Initiator Initiator // as it came first
	ISID      [6]byte
	TSIH      uint16 // the target's handle: its number
	Target    string // "" for discovery
	Group     uint16
	Since     time.Time
	Conns     []Connection
}

// Connection describes a connection of an iSCSI session.
type Connection struct {
	CID      uint16
	From, To netip.AddrPort
	Counters Counters
}

// Counters are the figures of a connection, by the names that iSCSI's tools use
// (RFC 4544).
type Counters struct {
	ReceivedBytes uint64 // of data
	SentBytes     uint64
	Commands      uint64 // SCSI commands
	Responses     uint64 // PDUs of their own; most reads end with their data
	DataIn        uint64 // PDUs
	DataOut       uint64
	Rejects       uint64
}

// counters are kept without a lock.
type counters struct {
	received      atomic.Uint64 // PDUs
	receivedBytes atomic.Uint64
	sent          atomic.Uint64
	commands      atomic.Uint64
	responses     atomic.Uint64
	dataIn        atomic.Uint64
	dataOut       atomic.Uint64
	rejects       atomic.Uint64
}

func (c *counters) read() Counters {
	return Counters{
		ReceivedBytes: c.receivedBytes.Load(), SentBytes: c.sent.Load(), Commands: c.commands.Load(),
		Responses: c.responses.Load(), DataIn: c.dataIn.Load(), DataOut: c.dataOut.Load(), Rejects: c.rejects.Load(),
	}
}

// Sessions lists the iSCSI sessions in the order of their handles.
func (s *Server) Sessions() []Session {
	s.mu.Lock()
	all := make([]*session, 0, len(s.sessions))
	for _, o := range s.sessions {
		all = append(all, o)
	}
	s.mu.Unlock()
	out := make([]Session, 0, len(all))
	for _, o := range all {
		out = append(out, o.describe())
	}
	slices.SortFunc(out, func(a, b Session) int { return cmp.Compare(a.TSIH, b.TSIH) })
	return out
}

func (s *session) describe() Session {
	out := Session{
		Initiator: s.who, ISID: s.isid, TSIH: s.tsih, Target: s.target, Group: s.group, Since: s.since,
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		out.Conns = append(out.Conns, Connection{
			CID: c.cid, From: c.from, To: c.to, Counters: c.stats.read(),
		})
	}
	slices.SortFunc(out.Conns, func(a, b Connection) int { return cmp.Compare(a.CID, b.CID) })
	return out
}

var errEnded = errors.New("the iSCSI connection was closed by an administrator")

// EndSession closes an iSCSI session and returns when no command of it runs any
// more. It fails with ashlar.NotExist.
func (s *Server) EndSession(tsih uint16) error {
	s.mu.Lock()
	o := s.sessions[tsih]
	s.mu.Unlock()
	if o == nil {
		return ashlar.E("end iSCSI session", ashlar.NotExist, strconv.Itoa(int(tsih)), nil)
	}
	o.end(errEnded)
	return nil
}

// EndConnection closes one connection of an iSCSI session. It fails with
// ashlar.NotExist.
func (s *Server) EndConnection(tsih, cid uint16) error {
	s.mu.Lock()
	o := s.sessions[tsih]
	s.mu.Unlock()
	if o != nil {
		o.mu.Lock()
		c := o.conns[cid]
		o.mu.Unlock()
		if c != nil {
			c.fail(errEnded)
			return nil
		}
	}
	return ashlar.E("end connection", ashlar.NotExist, strconv.Itoa(int(tsih))+":"+strconv.Itoa(int(cid)), nil)
}
