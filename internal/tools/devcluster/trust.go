package devcluster

import (
	"context"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

// retired returns the data directory, within dir, of a node that knows the secret to be
// retired; "" if there is none.
func (s *State) retired(dir string) string {
	for _, n := range s.Nodes {
		data := filepath.Join(n.Name, "data")
		text, _ := os.ReadFile(config.TrustFile(filepath.Join(dir, data))) // a new node has none
		if _, t, err := trust.Parse(text); err == nil && t.SecretRetired {
			return data
		}
	}
	return ""
}

// writeClientFile writes the client file. It authenticates with the cluster's secret or, once that
// is retired, with a node's certificate.
func (s *State) writeClientFile(dir string) error {
	id, err := ashlar.ParseClusterID(s.Cluster)
	if err != nil {
		return err
	}
	text := config.ClientText(id, s.Masters(), "secret", s.Volume)
	if data := s.retired(dir); data != "" {
		text = config.NodeClientText(id, s.Masters(), "secret", s.Volume, data)
	}
	return config.WriteFile(filepath.Join(dir, "client.toml"), text, 0o644)
}

// connect reaches the masters, also if the secret was retired since the cluster's start.
func (c *Cluster) connect() (Admin, error) {
	s, err := Load(c.Dir)
	if err == nil && s.retired(c.Dir) != "" {
		err = s.writeClientFile(c.Dir)
	}
	if err != nil {
		return nil, err
	}
	return c.Connect(c.ClientFile())
}

// enrol gets a certificate for a new node that cannot get one by the secret.
func (c *Cluster) enrol(ctx context.Context, s *State, n Node) error {
	if s.retired(c.Dir) == "" {
		return nil
	}
	a, err := c.connect()
	if err != nil {
		return err
	}
	defer a.Close()
	return a.Enrol(ctx, n.Name, config.TrustFile(filepath.Join(c.Dir, n.Name, "data")))
}
