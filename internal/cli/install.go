package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

type installOptions struct {
	name     string
	addr     string
	masters  []string
	dir      string
	data     string
	disks    []string
	rack     string
	replicas int
	gateway  bool
	portals  []string
	cluster  string
	volume   string
	guest    *enrol.Guest // if cluster is a token
}

// unitFile is there if ashlar was installed as a package.
const unitFile = "/usr/lib/systemd/system/ashlar.service"

func newInstallCmd(g *global) *cobra.Command {
	var o installOptions
	c := &cobra.Command{
		Use:   "install --name NAME --masters NAME=HOST:PORT,... --disk DIR",
		Short: "write the configuration of a node",
		Long: `Writes ashlar.toml, client.toml and the cluster's secret into a directory.
Nothing is started and no configuration that is there is overwritten.

The first node makes the cluster. Start it; every other node joins by a token:

  n1# ashlar install --name n1 --masters n1=10.0.0.1:9500,n2=10.0.0.2:9500,n3=10.0.0.3:9500 --disk /srv/ashlar
  n1# systemctl enable --now --no-block ashlar
  n1# ashlar node token
  n2# ashlar install --name n2 --disk /srv/ashlar --join ashlar1-...

Until the secret is retired, --join also takes a copy of a node's client.toml
with the secret beside it. No node has to run for that.

` + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar install --name n1 --masters n1=10.0.0.1:9500 --disk /srv/ashlar
  ashlar install --name g1 --join ashlar1-... --addr 10.0.0.9:9500 --gateway
  ashlar install --name n4 --join ashlar1-... --addr 10.0.0.4:9500 --disk /srv/d1 --disk /srv/d2`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runInstall(c.Context(), g, o) },
	}
	f := c.Flags()
	f.StringVar(&o.name, "name", "", "name of this node")
	f.StringVar(&o.addr, "addr", "", "host:port others reach this node at (a master: as in --masters)")
	f.StringSliceVar(&o.masters, "masters", nil, "every master, name=host:port")
	f.StringVar(&o.cluster, "join", "", "token of the cluster to join, - to read it; or a node's client.toml")
	f.StringVar(&o.dir, "dir", filepath.Dir(config.DefaultServeFile), "where to write")
	f.StringVar(&o.data, "data", "/var/lib/ashlar", "directory of the node's identity and metadata")
	f.StringArrayVar(&o.disks, "disk", nil, "directory on a disk; repeat for more")
	f.StringVar(&o.rack, "rack", "", "rack label")
	f.IntVar(&o.replicas, "replicas", 0, "copies in a new cluster (default 2, or 1 with a single master)")
	f.BoolVar(&o.gateway, "gateway", false, "also serve iSCSI targets")
	f.StringSliceVar(&o.portals, "portal", nil, "host:port to serve them at (default "+config.DefaultPortal+")")
	f.StringVar(&o.volume, "volume", "", "default volume in client.toml")
	return c
}

func runInstall(ctx context.Context, g *global, o installOptions) error {
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(o.cluster); err != nil && (o.cluster == "-" || trust.IsToken(o.cluster)) {
		if o.guest, err = g.guest(ctx, o.cluster); err != nil {
			return err
		}
	}
	s, secret, err := o.serve()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	serveFile, clientFile, secretFile := filepath.Join(dir, "ashlar.toml"), filepath.Join(dir, "client.toml"), filepath.Join(dir, "secret")
	if _, err := os.Stat(serveFile); !errors.Is(err, fs.ErrNotExist) {
		return hintf(ashlar.E("install", ashlar.Exist, serveFile, nil), "edit it, or remove it first to begin anew")
	}
	if o.guest != nil { // as late as can be: the token is used up
		if secret, err = o.useToken(ctx, s); err != nil {
			return err
		}
	}
	if err := writeNew(secretFile, append(slices.Clone(secret), '\n'), 0o600, secret); err != nil {
		return err
	}
	if err := writeNew(clientFile, config.ClientText(s.Cluster, s.Masters, "secret", o.volume), 0o644, nil); err != nil {
		return err
	}
	if err := config.WriteFile(serveFile, config.ServeText(s, "secret"), 0o644); err != nil {
		return err
	}
	if _, err := config.LoadServe(serveFile); err != nil {
		return errors.Join(err, os.Remove(serveFile))
	}
	if err := o.makeDirs(); err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, map[string]string{"config": serveFile, "client": clientFile, "secret": secretFile, "cluster": s.Cluster.String()})
	}
	start := "ashlar serve --config " + serveFile
	if _, err := os.Stat(unitFile); err == nil && serveFile == config.DefaultServeFile {
		start = "systemctl enable --now --no-block ashlar"
	}
	g.sayf("cluster %s\nwritten: %s, %s and %s\nnext: %s", s.Cluster, serveFile, clientFile, secretFile, start)
	if o.cluster == "" {
		g.sayf("then, for each other machine: `ashlar node token` here, and `ashlar install --join TOKEN` there")
	}
	return nil
}

// useToken gets the node's certificate and the secret, unless its directories are of no use.
func (o *installOptions) useToken(ctx context.Context, s *config.Serve) (secret []byte, err error) {
	file := config.TrustFile(s.Data)
	if _, err := enrol.Open(file, s.Cluster, s.Name, nil); errors.Is(err, ashlar.WrongCluster) {
		return nil, hintf(err, "a node of another cluster has this directory: name another by --data")
	}
	if err := o.makeDirs(); err != nil {
		return nil, err
	}
	secret, err = o.guest.Join(ctx, s.Name, file)
	return secret, anotherToken(err)
}

func (o *installOptions) makeDirs() error {
	for _, d := range append(o.disks, o.data) {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	return nil
}

// writeNew writes a file that is not there. One that is there is kept if it
// is what a join brought; another secret is refused.
func writeNew(file string, b []byte, mode fs.FileMode, secret []byte) error {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return config.WriteFile(file, b, mode)
	}
	if secret == nil {
		return nil
	}
	have, err := config.ReadSecret(file)
	if err != nil {
		return err
	}
	if !slices.Equal(have, secret) {
		return hintf(ashlar.E("install", ashlar.Exist, file, errors.New("it is the secret of another cluster")),
			"to join that cluster give --join; to make a new one remove the file")
	}
	return nil
}

// serve makes the configuration from the options.
func (o *installOptions) serve() (*config.Serve, []byte, error) {
	if !config.ValidName(o.name) {
		return nil, nil, usagef("--name %q: %s", o.name, config.NameRule)
	}
	if (o.cluster == "") == (len(o.masters) == 0) {
		return nil, nil, usagef("give --masters to make a cluster, or --join to join one")
	}
	data, err := filepath.Abs(o.data)
	if err != nil {
		return nil, nil, err
	}
	s := &config.Serve{Name: o.name, Data: data, Rack: o.rack, Chunkserver: len(o.disks) > 0, Pool: config.Pool{Replicas: o.replicas}}
	secret, err := o.join(s)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range s.Masters {
		if m.Name == o.name {
			s.Master, s.Advertise = true, m.Addr
		}
	}
	if o.addr != "" {
		s.Advertise = o.addr
	}
	if s.Advertise == "" {
		return nil, nil, usagef("%s is not among the masters; give --addr HOST:PORT", o.name)
	}
	if o.gateway || len(o.portals) > 0 {
		s.Gateway = &config.Gateway{Portals: o.portals}
		if len(o.portals) == 0 {
			s.Gateway.Portals = []string{config.DefaultPortal}
		}
	}
	if !s.Master && !s.Chunkserver && s.Gateway == nil {
		return nil, nil, usagef("%s would have no role: name it in --masters, or give it a --disk or --gateway", o.name)
	}
	if _, err := config.ParseMaster(o.name + "=" + s.Advertise); err != nil {
		return nil, nil, usagef("--addr: %v", err)
	}
	s.Listen = s.Advertise
	for _, d := range o.disks {
		p, err := filepath.Abs(d)
		if err != nil {
			return nil, nil, err
		}
		s.Disks = append(s.Disks, config.Disk{Path: p})
	}
	return s, secret, nil
}

// join fills in the cluster: a new one, that of a token, whose secret comes later, or that of a
// client file.
func (o *installOptions) join(s *config.Serve) (secret []byte, err error) {
	if o.cluster == "" {
		for _, m := range o.masters {
			p, err := config.ParseMaster(m)
			if err != nil {
				return nil, usagef("--masters: %v", err)
			}
			s.Masters = append(s.Masters, p)
		}
		if s.Pool.Replicas == 0 {
			s.Pool.Replicas = min(config.DefaultReplicas, len(s.Masters))
		}
		rand.Read(s.Cluster[:]) // never fails
		s.Cluster[6], s.Cluster[8] = s.Cluster[6]&0x0f|0x40, s.Cluster[8]&0x3f|0x80
		return config.NewSecret(), nil
	}
	if s.Pool.Replicas == 0 {
		s.Pool.Replicas = config.DefaultReplicas
	}
	if o.guest != nil {
		s.Cluster, s.Masters = o.guest.Cluster, o.guest.Masters
		return nil, nil
	}
	c, err := config.LoadClient(o.cluster, "")
	if err != nil {
		return nil, err
	}
	if c.Key != nil {
		return nil, hintf(usagef("%s is the key of a client", o.cluster), "a node joins by a token of `ashlar node token`")
	}
	if c.Cluster.IsZero() || len(c.Named) == 0 {
		return nil, fmt.Errorf("%s does not name cluster and masters as name=host:port; take the one that the first node's install wrote", o.cluster)
	}
	s.Cluster, s.Masters = c.Cluster, c.Named
	return c.Secret, nil
}
