// Package activity tells what a cluster does and did, for the console and for ashlar top. Every
// node runs a Recorder, which turns what package meter counts into rates and keeps its own
// history; Now and History ask all nodes and add up. Nothing of it passes through the masters.
package activity

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// askTimeout is how long a node is waited for.
const askTimeout = 2 * time.Second

// Asker sends a request to a node.
type Asker interface {
	Ask(ctx context.Context, addr string, m, reply wire.Message) error
}

// Peer is a node that can be asked. One without an address is known to be away, and is not waited for.
type Peer struct{ Name, Addr string }

// Peers returns all nodes of a cluster, by name.
func Peers(st *wire.Status, gateways []admin.GatewayInfo) []Peer {
	addrs := map[string]string{}
	add := func(name, addr string, there bool) {
		if !there {
			addr = addrs[name]
		}
		addrs[name] = addr
	}
	for _, g := range gateways {
		add(g.Name, g.Addr, g.Answers)
	}
	for _, m := range st.Masters {
		add(cmp.Or(m.Name, m.Addr), m.Addr, m.Alive)
	}
	for _, n := range st.Nodes {
		add(n.Name, n.Addr, n.State == "up")
	}
	var out []Peer
	for _, name := range slices.Sorted(maps.Keys(addrs)) {
		out = append(out, Peer{name, addrs[name]})
	}
	return out
}

// askAll calls ask for all peers at once, and returns the names of those that told nothing.
func askAll(ctx context.Context, peers []Peer, ask func(ctx context.Context, i int) error) (silent []string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	told := make([]bool, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		if p.Addr != "" {
			wg.Go(func() { told[i] = ask(ctx, i) == nil })
		}
	}
	wg.Wait()
	silent = []string{}
	for i, p := range peers {
		if !told[i] {
			silent = append(silent, p.Name)
		}
	}
	return silent
}

// Rates is what was done in a second, of late.
type Rates struct {
	Reads      float64 `json:"reads_per_second"`
	Writes     float64 `json:"writes_per_second"`
	Others     float64 `json:"others_per_second"` // syncs, and what is no data
	Errors     float64 `json:"errors_per_second"`
	ReadBytes  float64 `json:"read_bytes_per_second"`
	WriteBytes float64 `json:"write_bytes_per_second"`
	Latency    float64 `json:"latency_seconds"` // the mean of all requests
}

// Requests returns how many of all kinds there are in a second.
func (r Rates) Requests() float64 { return r.Reads + r.Writes + r.Others }

// Bytes returns how many are read and written in a second.
func (r Rates) Bytes() float64 { return r.ReadBytes + r.WriteBytes }

func (r *Rates) add(o Rates) {
	if n := r.Requests() + o.Requests(); n > 0 {
		r.Latency = (r.Latency*r.Requests() + o.Latency*o.Requests()) / n
	}
	r.Reads += o.Reads
	r.Writes += o.Writes
	r.Others += o.Others
	r.Errors += o.Errors
	r.ReadBytes += o.ReadBytes
	r.WriteBytes += o.WriteBytes
}

// Load is the work of a node, or of all. What gateways do for ISCSI, NFS and S3 is in Data and Metadata, too.
type Load struct {
	Data     Rates   `json:"data"`
	Metadata Rates   `json:"metadata"`
	ISCSI    Rates   `json:"iscsi"`
	NFS      Rates   `json:"nfs"`
	S3       Rates   `json:"s3"`
	Repair   float64 `json:"repair_bytes_per_second"`
	CPU      float64 `json:"cpu_cores"`
	Memory   uint64  `json:"memory_bytes"`
}

func (l *Load) add(o *Load) {
	l.Data.add(o.Data)
	l.Metadata.add(o.Metadata)
	l.ISCSI.add(o.ISCSI)
	l.NFS.add(o.NFS)
	l.S3.add(o.S3)
	l.Repair += o.Repair
	l.CPU += o.CPU
	l.Memory += o.Memory
}

// Node is the work of one node.
type Node struct {
	Name string `json:"name"`
	Load
}

// Disk is the system calls on the files of a disk.
type Disk struct {
	Node string `json:"node"`
	Path string `json:"path"`
	Rates
}

// Client is one that has done something within ten minutes.
type Client struct {
	Protocol string   `json:"protocol"`       // "ashlar", "iscsi", "nfs" or "s3"
	Name     string   `json:"name"`           // of the session or initiator; the address of a client of NFS
	Uses     string   `json:"uses,omitempty"` // a target, an export or a bucket
	Nodes    []string `json:"nodes"`          // that have served it
	Rates
	// Read and Written are bytes, as far as those remember.
	Read    uint64 `json:"bytes_read"`
	Written uint64 `json:"bytes_written"`
}

// Idle tells whether it does nothing and has moved no data, as a command that has ended.
func (c *Client) Idle() bool { return c.Requests() == 0 && c.Read+c.Written == 0 }

func busiestFirst(a, b Client) int {
	return cmp.Or(cmp.Compare(b.Bytes(), a.Bytes()), cmp.Compare(b.Requests(), a.Requests()), cmp.Compare(b.Read+b.Written, a.Read+a.Written),
		cmp.Compare(a.Name, b.Name), cmp.Compare(a.Uses, b.Uses))
}

// Live is what a cluster has done in the last seconds.
type Live struct {
	Total   Load     `json:"total"`
	Nodes   []Node   `json:"nodes"`
	Disks   []Disk   `json:"disks"`
	Clients []Client `json:"clients"` // the busiest first
	Silent  []string `json:"silent"`  // nodes whose part is missing
}

// report is the JSON of a wire.ActivityReply.
type report struct {
	Load    Load     `json:"load"`
	Disks   []Disk   `json:"disks"`
	Clients []Client `json:"clients"`
}

// Now asks nodes what they do, and returns what they have said when ctx ends or after two seconds.
func Now(ctx context.Context, a Asker, peers []Peer) *Live {
	reports := make([]*report, len(peers))
	l := &Live{Nodes: []Node{}, Disks: []Disk{}, Clients: []Client{}}
	l.Silent = askAll(ctx, peers, func(ctx context.Context, i int) error {
		var reply wire.ActivityReply
		if err := a.Ask(ctx, peers[i].Addr, &wire.GetActivity{}, &reply); err != nil {
			return err
		}
		var r report
		if err := json.Unmarshal(reply.JSON, &r); err != nil {
			return err
		}
		reports[i] = &r
		return nil
	})
	places := map[[3]string]int{} // in l.Clients
	for i, r := range reports {
		if r == nil {
			continue
		}
		l.Total.add(&r.Load)
		l.Nodes = append(l.Nodes, Node{peers[i].Name, r.Load})
		for _, d := range r.Disks {
			d.Node = peers[i].Name
			l.Disks = append(l.Disks, d)
		}
		for _, c := range r.Clients {
			who := [3]string{c.Protocol, c.Name, c.Uses}
			if _, ok := places[who]; !ok {
				places[who] = len(l.Clients)
				l.Clients = append(l.Clients, Client{Protocol: c.Protocol, Name: c.Name, Uses: c.Uses})
			}
			sum := &l.Clients[places[who]]
			sum.add(c.Rates)
			sum.Nodes, sum.Read, sum.Written = append(sum.Nodes, peers[i].Name), sum.Read+c.Read, sum.Written+c.Written
		}
	}
	slices.SortFunc(l.Clients, busiestFirst)
	return l
}
