package devcluster

import (
	"context"
	"path/filepath"
	"time"
)

// Status is what dev status shows.
type Status struct {
	Dir      string       `json:"dir"`
	Client   string       `json:"client"`
	Cluster  string       `json:"cluster"`
	Leader   string       `json:"leader"` // name, "" if none answers
	Health   string       `json:"health"` // as `ashlar status` says, "" if no leader answers
	Headline string       `json:"-"`      // Health for a person to read
	Up       int          `json:"up_pid"` // supervisor in the foreground, 0 if none
	Volume   string       `json:"volume"`
	Mount    string       `json:"mount,omitempty"`
	MountID  int          `json:"mount_pid,omitempty"`
	Nodes    []NodeStatus `json:"nodes"`
	S3       *S3Access    `json:"s3,omitempty"`
}

// NodeStatus is one node as its process and the masters show it.
type NodeStatus struct {
	Name    string   `json:"name"`
	PID     int      `json:"pid"` // 0 if it does not run
	Addr    string   `json:"addr"`
	Roles   []string `json:"roles"`
	Portal  string   `json:"portal,omitempty"`   // of iSCSI
	Console string   `json:"console,omitempty"`  // and of metrics
	S3      string   `json:"s3,omitempty"`       // URL
	S3HTTPS string   `json:"s3_https,omitempty"` // URL
	State   string   `json:"state"`              // "running", "paused", "stopped"
	Leader  bool     `json:"leader"`
	Dir     string   `json:"dir"`
	Log     string   `json:"log"`
}

// statusTimeout is how long the masters may take to say who leads.
const statusTimeout = 2 * time.Second

// Status tells what runs. It needs no leader.
func (c *Cluster) Status(ctx context.Context) (*Status, error) {
	s, err := Load(c.Dir)
	if err != nil {
		return nil, err
	}
	st := &Status{Dir: c.Dir, Client: c.ClientFile(), Cluster: s.Cluster, Volume: s.Volume, Mount: s.Mount, S3: c.S3Access(s)}
	up, err := readPID(filepath.Join(c.Dir, "up.pid"))
	if err != nil {
		return nil, err
	}
	mp, err := readPID(filepath.Join(c.Dir, "mount.pid"))
	if err != nil {
		return nil, err
	}
	st.Up, st.MountID = up.PID, mp.PID
	running := 0
	for _, n := range s.Nodes {
		ns := NodeStatus{Name: n.Name, Addr: n.Addr, Console: n.Console, State: "stopped", Roles: []string{"chunkserver"},
			Dir: filepath.Join(c.Dir, n.Name), Log: c.nodeFile(n.Name, "log")}
		if n.Master {
			ns.Roles = []string{"master", "chunkserver"}
		}
		if ns.Portal = n.Portal; n.Portal != "" {
			ns.Roles = append(ns.Roles, "gateway")
		}
		if n.S3 != "" {
			ns.S3, ns.S3HTTPS = "http://"+n.S3, "https://"+n.S3HTTPS
		}
		p, err := readPID(c.nodeFile(n.Name, "pid"))
		if err != nil {
			return nil, err
		}
		if p.PID != 0 {
			ns.PID, ns.State = p.PID, "running"
			if p.paused() {
				ns.State = "paused"
			} else {
				running++
			}
		}
		st.Nodes = append(st.Nodes, ns)
	}
	if running > 0 {
		c.askLeader(ctx, st)
	}
	return st, nil
}

// askLeader fills in who leads, if that can be told soon.
func (c *Cluster) askLeader(ctx context.Context, st *Status) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	a, err := c.connect()
	if err != nil {
		return
	}
	defer a.Close()
	ws, err := a.Status(ctx)
	if err != nil {
		return
	}
	st.Leader, st.Health, st.Headline = ws.Leader, ws.Health, ws.Headline()
	for i := range st.Nodes {
		st.Nodes[i].Leader = st.Nodes[i].Name == ws.Leader
	}
}
