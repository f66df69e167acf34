package meter

import (
	"net/netip"
	"sync/atomic"
	"time"
)

// ClientsMax is how many clients a node tells apart. More are counted together under the name Rest.
const ClientsMax = 2048

// Rest is the name of all clients of a protocol that are not told apart.
const Rest = "other"

// Native is the protocol of mounts, gateways and programs.
const Native = "ashlar"

// Who tells a client from others.
type Who struct {
	Protocol string     // Native, "iscsi", "nfs" or "s3"
	Name     string     // of the session or initiator
	Addr     netip.Addr // of one that has no name
	Uses     string     // a target, an export or a bucket
}

// Called returns the name, or the address of who has none.
func (w Who) Called() string {
	if w.Addr.IsValid() {
		return w.Addr.String()
	}
	return w.Name
}

type client struct {
	traffic   Traffic
	forgotten atomic.Bool

	// Guarded by Node.mu.
	requests uint64  // when Forget last looked
	active   Instant // when it found more of them
}

// client returns what counts for a client.
func (n *Node) client(who Who) *client {
	n.mu.RLock()
	c := n.clients[who]
	if c == nil && len(n.clients) >= ClientsMax {
		who = Who{Protocol: who.Protocol, Name: Rest}
		c = n.clients[who]
	}
	n.mu.RUnlock()
	if c != nil {
		return c
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.clients == nil {
		n.clients = map[Who]*client{}
	}
	if n.clients[who] == nil {
		n.clients[who] = &client{active: Now()}
	}
	return n.clients[who]
}

// Clients returns what was counted of each client. All that masters do for one is Other.
func (n *Node) Clients() map[Who]Counts {
	n.mu.RLock()
	defer n.mu.RUnlock()
	out := make(map[Who]Counts, len(n.clients))
	for who, c := range n.clients {
		out[who] = c.traffic.Counts()
	}
	return out
}

// Forget drops the clients that its calls have found idle for some time. One that returns begins at zero.
func (n *Node) Forget(idle time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := Now()
	for who, c := range n.clients {
		if requests := c.traffic.Counts().Sum().Requests; requests != c.requests {
			c.requests, c.active = requests, now
		} else if time.Duration(now-c.active) >= idle {
			c.forgotten.Store(true)
			delete(n.clients, who)
		}
	}
}

// Tab remembers where the requests of one client are counted, so that a connection need not
// look it up for each. The zero value is ready.
type Tab struct{ last atomic.Pointer[client] }

func (t *Tab) client(n *Node, who *Who) *client {
	c := t.last.Load()
	if c == nil || c.forgotten.Load() {
		c = n.client(*who)
		t.last.Store(c)
	}
	return c
}

// Request is one that was answered.
type Request struct {
	Service Service
	Op      Op
	Bytes   int
	Began   Instant
	Failed  bool
}

// Add counts a request for its service and for its client, who is the same at each call.
func (t *Tab) Add(n *Node, who *Who, r Request) { n.add(t.client(n, who), r) }

// Add is Tab.Add for who has no place to keep a Tab.
func (n *Node) Add(who Who, r Request) { n.add(n.client(who), r) }

func (n *Node) add(c *client, r Request) {
	took := Since(r.Began)
	n.Services[r.Service][r.Op].Add(r.Bytes, took, r.Failed)
	if r.Service == Metadata {
		r.Op = Other
	}
	c.traffic[r.Op].Add(r.Bytes, took, r.Failed)
}

// AddReads counts reads of Data that a client has done by itself.
func (t *Tab) AddReads(n *Node, who *Who, reads uint32, bytes uint64, took time.Duration) {
	if reads > 0 && took >= 0 {
		n.Services[Data][Read].addMany(reads, bytes, took)
		t.client(n, who).traffic[Read].addMany(reads, bytes, took)
	}
}
