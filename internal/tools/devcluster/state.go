package devcluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
)

// Limits and defaults of a local cluster.
const (
	NodesDefault   = 3
	NodesMax       = 64
	VotersMax      = 5
	ReserveDefault = 64 << 20 // bytes kept free on each disk
	VolumeDefault  = "main"
)

// stateVersion is the format of dev.json; other versions are refused.
const stateVersion = 1

// State is what dev.json holds: what was asked for, not what runs.
type State struct {
	Version  int    `json:"version"`
	Cluster  string `json:"cluster"`
	Replicas int    `json:"replicas"` // 0 follows the number of nodes
	Volume   string `json:"volume"`
	Mount    string `json:"mount,omitempty"`
	Nodes    []Node `json:"nodes"`
	// S3 is nil unless the cluster was started with S3.
	S3 *S3Credentials `json:"s3,omitempty"`
}

// Node is one process of the cluster.
type Node struct {
	Name   string `json:"name"`
	Addr   string `json:"addr"`
	Master bool   `json:"master"`
	// Portal is where it serves iSCSI; "" if it does not.
	Portal string `json:"portal,omitempty"`
	// Console is where it serves its console and metrics.
	Console string `json:"console,omitempty"`
	// S3 and S3HTTPS are the addresses at which the node serves S3, or empty.
	S3      string `json:"s3,omitempty"`
	S3HTTPS string `json:"s3_https,omitempty"`
}

// Masters returns the nodes that are masters.
func (s *State) Masters() []config.Master {
	var out []config.Master
	for _, n := range s.Nodes {
		if n.Master {
			out = append(out, config.Master{Name: n.Name, Addr: n.Addr})
		}
	}
	return out
}

// Portals returns the addresses at which iSCSI is served, by node.
func (s *State) Portals() []string {
	var out []string
	for _, n := range s.Nodes {
		if n.Portal != "" {
			out = append(out, n.Portal)
		}
	}
	return out
}

// Find returns a node by name.
func (s *State) Find(name string) (Node, error) {
	i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		var names []string
		for _, n := range s.Nodes {
			names = append(names, n.Name)
		}
		return Node{}, ashlar.E("dev", ashlar.NotExist, "node "+name, fmt.Errorf("the nodes of this cluster are %s", strings.Join(names, ", ")))
	}
	return s.Nodes[i], nil
}

// Load reads the state of the cluster under dir.
func Load(dir string) (*State, error) {
	b, err := os.ReadFile(filepath.Join(dir, "dev.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ashlar.E("dev", ashlar.NotExist, dir, fmt.Errorf("this directory contains no local cluster; create one with `ashlar dev up --dir %s`", dir))
	}
	if err != nil {
		return nil, err
	}
	s := new(State)
	if err := json.Unmarshal(b, s); err != nil {
		return nil, ashlar.E("dev", ashlar.Corrupt, filepath.Join(dir, "dev.json"), err)
	}
	if s.Version != stateVersion {
		return nil, ashlar.E("dev", ashlar.Version, filepath.Join(dir, "dev.json"), fmt.Errorf("the file has format version %d, but this binary supports version %d", s.Version, stateVersion))
	}
	return s, nil
}

func (s *State) save(dir string) error {
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	mode := fs.FileMode(0o644)
	if s.S3 != nil {
		mode = 0o600
	}
	return config.WriteFile(filepath.Join(dir, "dev.json"), append(b, '\n'), mode)
}

// lockFile takes an exclusive lock on a file, waiting for it or not.
func lockFile(file string, wait bool) (*os.File, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return nil, err
	}
	how := unix.LOCK_EX
	if !wait {
		how |= unix.LOCK_NB
	}
	for {
		err = unix.Flock(int(f.Fd()), how)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// locked runs fn while no other command changes the cluster.
func locked(dir string, fn func() error) error {
	f, err := lockFile(filepath.Join(dir, "dev.lock"), true)
	if err != nil {
		return err
	}
	defer f.Close()
	return fn()
}

// voters is how many of n nodes are masters: the largest odd number up to
// VotersMax, because an even one survives no more failures.
func voters(n int) int {
	n = min(n, VotersMax)
	return n - 1 + n%2
}

// nodeName names the i-th node, counted from 0.
func nodeName(i int) string { return "n" + strconv.Itoa(i+1) }

// writeFiles writes what every process of the cluster reads: configurations,
// client file and, once, the secret. Nodes that run keep what they read.
func (s *State) writeFiles(dir string) error {
	secret := filepath.Join(dir, "secret")
	if _, err := os.Stat(secret); errors.Is(err, fs.ErrNotExist) {
		if err := config.WriteFile(secret, append(config.NewSecret(), '\n'), 0o600); err != nil {
			return err
		}
	}
	id, err := ashlar.ParseClusterID(s.Cluster)
	if err != nil {
		return err
	}
	for i, n := range s.Nodes {
		nd := filepath.Join(dir, n.Name)
		if err := os.MkdirAll(filepath.Join(nd, "disk"), 0o755); err != nil {
			return err
		}
		c := &config.Serve{
			Cluster: id, Name: n.Name, Listen: n.Addr, Advertise: n.Addr, Data: "data", KeepSecret: true, // nodes are added with the secret
			Master: n.Master, Chunkserver: true, Masters: s.Masters(),
			Disks: []config.Disk{{Path: "disk", Reserve: ReserveDefault}},
			Pool:  config.Pool{Replicas: s.Replicas},
		}
		file := filepath.Join(nd, "ashlar.toml")
		plain := config.ServeText(c, "../secret")
		if err := keepOrWrite(file, plain); err != nil {
			return err
		}
		if n.Portal != "" {
			c.Gateway = &config.Gateway{Portals: []string{n.Portal}}
			if err := becomeGateway(file, plain, config.ServeText(c, "../secret")); err != nil {
				return err
			}
		}
		if n.Portal != "" && slices.ContainsFunc(s.Nodes[:i], func(o Node) bool { return o.Portal != "" }) {
			if err := turnOffSMB(file); err != nil {
				return err
			}
		}
		if n.S3 != "" {
			if err := addS3Settings(file, n); err != nil {
				return err
			}
		}
	}
	return s.writeClientFile(dir)
}

// keepOrWrite writes a node's configuration unless the user has changed what
// was there: a hand-made edit, such as other timing, is kept. Only the list
// of masters is brought up to date in it.
func keepOrWrite(file string, text []byte) error {
	old, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return config.WriteFile(file, text, 0o644)
	}
	if err != nil {
		return err
	}
	want := mastersLine(string(text))
	have := mastersLine(string(old))
	if have == "" || have == want {
		return nil
	}
	return config.WriteFile(file, []byte(strings.Replace(string(old), have, want, 1)), 0o644)
}

// turnOffSMB keeps a gateway from starting Samba, which can run only once on a machine. It keeps manual edits.
func turnOffSMB(file string) error {
	old, err := os.ReadFile(file)
	if err != nil || bytes.Contains(old, []byte("\n[smb]")) {
		return err
	}
	heading := gatewayHeading.Find(old)
	table := "[smb]\nenabled = false # only one gateway on a machine can serve SMB\n\n"
	return config.WriteFile(file, bytes.Replace(old, heading, append([]byte(table), heading...), 1), 0o644)
}

// becomeGateway gives a node's configuration the role gateway. One that was edited
// by hand and lacks it is refused.
func becomeGateway(file string, plain, gateway []byte) error {
	old, err := os.ReadFile(file)
	switch {
	case err != nil:
		return err
	case bytes.Equal(old, plain):
		return config.WriteFile(file, gateway, 0o644)
	case !bytes.Contains(old, []byte("[gateway]")):
		return ashlar.E("dev up", ashlar.Invalid, file, errors.New("the node's configuration file was edited manually, so it cannot be updated automatically; add"+
			" gateway to its roles and add a [gateway] table with the portals"))
	}
	return nil
}

func mastersLine(text string) string {
	for _, l := range strings.SplitAfter(text, "\n") {
		if strings.HasPrefix(l, "masters ") || strings.HasPrefix(l, "masters=") {
			return l
		}
	}
	return ""
}
