// Package install writes the configuration of a new node, which creates a cluster or joins one.
package install

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/node/hostcheck"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// Config describes the node to install. The fields are the flags of `ashlar install`, and errors name them so.
type Config struct {
	Name     string
	Addr     string   // host:port at which other nodes reach this one; a master's default is from Masters
	Masters  []string // name=host:port of each master of a new cluster
	Dir      string   // receives the configuration files
	Data     string
	Disks    []string
	Rack     string
	Replicas int // of a new cluster; 0 for the default
	Gateway  bool
	// KeepSecret keeps the cluster from retiring the secret automatically.
	KeepSecret bool
	Portals    []string
	Volume     string // the default volume in the client file

	// ClusterID, with Masters, is the ID of a cluster that is to be restored from a metadata backup.
	ClusterID string

	// Join is a token or the client file of an existing cluster. It is empty for a new cluster.
	Join string
	// Joiner must be set if Join is a token.
	Joiner *enrol.Joiner
}

// Result names the cluster and the files that were written.
type Result struct {
	Cluster                           ashlar.ClusterID
	ServeFile, ClientFile, SecretFile string
	// Kept lists the files that already existed and were not changed.
	Kept []string
	// Warnings lists the faults of this machine that should be fixed before the node starts.
	Warnings []hostcheck.Finding
}

// Run writes the configuration of a node and creates its directories. It overwrites no file, except
// a stale client file: see removeStaleClient.
func Run(ctx context.Context, o Config) (*Result, error) {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}
	s, secret, err := o.serveConfig()
	if err != nil {
		return nil, err
	}
	if err := encryption.ThisMachine().CheckUnlocked(append([]string{dir, filepath.Join(dir, "secret"), o.Data}, o.Disks...)...); err != nil {
		return nil, fmt.Errorf("cannot install the node: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	r := &Result{
		Cluster:   s.Cluster,
		ServeFile: filepath.Join(dir, "ashlar.toml"), ClientFile: filepath.Join(dir, "client.toml"), SecretFile: filepath.Join(dir, "secret"),
	}
	if _, err := os.Stat(r.ServeFile); !errors.Is(err, fs.ErrNotExist) {
		return nil, cmderr.Hintf(ashlar.E("install", ashlar.Exist, r.ServeFile, nil), "edit the existing file, or remove it to install from scratch")
	}
	if err := o.checkName(ctx, s); err != nil {
		return nil, err
	}
	if err := o.checkEncryption(ctx, s, r.SecretFile); err != nil {
		return nil, err
	}
	if o.Joiner != nil { // after all checks, because it uses up the token
		if secret, err = o.useToken(ctx, s); err != nil {
			return nil, err
		}
	}
	if err := r.writeNew(r.SecretFile, append(slices.Clone(secret), '\n'), 0o600, secret); err != nil {
		return nil, err
	}
	if err := removeStaleClient(r.ClientFile, s.Cluster, secret); err != nil {
		return nil, err
	}
	if err := r.writeNew(r.ClientFile, config.ClientText(s.Cluster, s.Masters, "secret", o.Volume), 0o644, nil); err != nil {
		return nil, err
	}
	if err := config.WriteFile(r.ServeFile, config.ServeText(s, "secret"), 0o644); err != nil {
		return nil, err
	}
	if s, err = config.LoadServe(r.ServeFile); err != nil {
		return nil, errors.Join(err, os.Remove(r.ServeFile))
	}
	if err := o.makeDirs(); err != nil {
		return nil, err
	}
	r.Warnings = hostcheck.NewNode(ctx, s)
	return r, nil
}

// useToken redeems the token for the node's certificate and the cluster secret. It first checks that the
// directories are usable, because a token works only once.
func (o *Config) useToken(ctx context.Context, s *config.Serve) (secret []byte, err error) {
	file := config.TrustFile(s.Data)
	if _, err := enrol.Open(file, s.Cluster, s.Name, nil); errors.Is(err, ashlar.WrongCluster) {
		return nil, cmderr.Hintf(err, "the data directory belongs to a node of another cluster; choose a different directory with --data")
	}
	if err := o.makeDirs(); err != nil {
		return nil, err
	}
	secret, err = o.Joiner.Join(ctx, s.Name, file)
	return secret, cmderr.Hintf(err, "to create a new token, run `ashlar node token` on an existing node")
}

func (o *Config) makeDirs() error {
	for _, d := range append(slices.Clone(o.Disks), o.Data) {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	return nil
}

// removeStaleClient removes a client file that has this cluster's secret but another cluster's ID. An
// installation leaves such a file if it is repeated with --cluster-id.
func removeStaleClient(file string, cluster ashlar.ClusterID, secret []byte) error {
	if c, err := config.LoadClient(file, ""); err == nil && !c.Cluster.IsZero() && c.Cluster != cluster && len(secret) > 0 && slices.Equal(c.Secret, secret) {
		return os.Remove(file)
	}
	return nil
}

// writeNew writes a file unless it exists. If secret is not nil, an existing file must contain that
// secret. A symbolic link is followed, so that the secret can be on an encrypted device from the start.
func (r *Result) writeNew(file string, b []byte, mode fs.FileMode, secret []byte) error {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return config.WriteFile(drive.Resolve(file), b, mode)
	}
	r.Kept = append(r.Kept, file)
	if secret == nil {
		return nil
	}
	have, err := config.ReadSecret(file)
	if err != nil {
		return err
	}
	if !config.SameSecret(have, secret) { // the node adds the secrets of later rotations
		return cmderr.Hintf(ashlar.E("install", ashlar.Exist, file, errors.New("the file contains the secret of another cluster")),
			"to join that cluster, use --join; to create a new cluster, remove the file first")
	}
	return nil
}

// serveConfig validates o and returns the node's configuration and the cluster secret.
func (o *Config) serveConfig() (*config.Serve, []byte, error) {
	if !config.ValidName(o.Name) {
		return nil, nil, cmderr.Usagef("invalid --name %q: %s", o.Name, config.NameRule)
	}
	if (o.Join == "") == (len(o.Masters) == 0) {
		return nil, nil, cmderr.Usagef("specify either --masters to create a cluster or --join to join an existing cluster")
	}
	data, err := filepath.Abs(o.Data)
	if err != nil {
		return nil, nil, err
	}
	s := &config.Serve{Name: o.Name, Data: data, Rack: o.Rack, KeepSecret: o.KeepSecret, Chunkserver: len(o.Disks) > 0, Pool: config.Pool{Replicas: o.Replicas}}
	secret, err := o.setCluster(s)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range s.Masters {
		if m.Name == o.Name {
			s.Master, s.Advertise = true, m.Addr
		}
	}
	if o.Addr != "" {
		s.Advertise = o.Addr
		if i := slices.IndexFunc(s.Masters, func(m config.Master) bool { return m.Name == o.Name }); i >= 0 && o.Join != "" {
			s.Masters[i].Addr = o.Addr // a master is reinstalled at a new address
		}
	}
	if s.Advertise == "" {
		var names []string
		for _, m := range s.Masters {
			names = append(names, m.Name)
		}
		return nil, nil, cmderr.Usagef("node %s is not one of the masters (%s); correct --name, or specify this node's address with --addr HOST:PORT",
			o.Name, strings.Join(names, ", "))
	}
	if o.Gateway || len(o.Portals) > 0 {
		s.Gateway = &config.Gateway{Portals: o.Portals}
		if len(o.Portals) == 0 {
			s.Gateway.Portals = []string{config.DefaultPortal}
		}
	}
	if !s.Master && !s.Chunkserver && s.Gateway == nil {
		return nil, nil, cmderr.Usagef("node %s would have no role; list it in --masters, or add --disk or --gateway", o.Name)
	}
	if _, err := config.ParseMaster(o.Name + "=" + s.Advertise); err != nil {
		return nil, nil, cmderr.Usagef("invalid --addr: %v", err)
	}
	s.Listen = s.Advertise
	for _, d := range o.Disks {
		p, err := filepath.Abs(d)
		if err != nil {
			return nil, nil, err
		}
		s.Disks = append(s.Disks, config.Disk{Path: p})
	}
	return s, secret, nil
}

// firstMasters returns as many masters as a configuration file may name, including the node itself if it
// is a master. The node learns of the others from the leader.
func firstMasters(all []config.Master, node string) []config.Master {
	first := slices.Clone(all[:min(len(all), config.MastersMax)])
	if i := slices.IndexFunc(all, func(m config.Master) bool { return m.Name == node }); i >= len(first) {
		first[len(first)-1] = all[i]
	}
	return first
}

// setCluster sets the cluster ID and the masters: of a new cluster, of the token, or of the client file.
// It returns the cluster secret. With a token the secret is nil until useToken.
func (o *Config) setCluster(s *config.Serve) (secret []byte, err error) {
	if o.Join == "" {
		for _, m := range o.Masters {
			p, err := config.ParseMaster(m)
			if err != nil {
				return nil, cmderr.Usagef("invalid --masters: %v", err)
			}
			s.Masters = append(s.Masters, p)
		}
		if o.ClusterID != "" {
			return o.restoredCluster(s)
		}
		rand.Read(s.Cluster[:]) // never fails
		s.Cluster[6], s.Cluster[8] = s.Cluster[6]&0x0f|0x40, s.Cluster[8]&0x3f|0x80
		return config.NewSecret(), nil
	}
	if o.ClusterID != "" {
		return nil, cmderr.Usagef("--cluster-id needs --masters; with --join, the node gets the ID of the cluster that it joins")
	}
	if o.Joiner != nil {
		s.Cluster, s.Masters = o.Joiner.Cluster, firstMasters(o.Joiner.Masters, o.Name)
		return nil, nil
	}
	if _, err := os.Stat(o.Join); errors.Is(err, fs.ErrNotExist) {
		return nil, cmderr.Hintf(cmderr.Usagef("invalid --join: the value is neither a join token nor an existing client file"),
			"run `ashlar node token` on an existing node, and pass its output, which begins with ashlar1-, to --join")
	}
	c, err := config.LoadClient(o.Join, "")
	if err != nil {
		return nil, err
	}
	if c.Key != nil {
		return nil, cmderr.Hintf(cmderr.Usagef("%s contains a client key, which a node cannot use to join", o.Join), "run `ashlar node token` on an existing node and pass the token to --join")
	}
	if c.Cluster.IsZero() || len(c.Named) == 0 {
		return nil, fmt.Errorf("%s must contain the cluster ID and the masters as name=host:port; use the client file that `ashlar install` wrote on the first node", o.Join)
	}
	s.Cluster, s.Masters = c.Cluster, c.Named
	return c.Secret, nil
}

// restoredCluster sets the given cluster ID. It returns the secret that the configuration directory has,
// or else a new one.
func (o *Config) restoredCluster(s *config.Serve) (secret []byte, err error) {
	if s.Cluster, err = ashlar.ParseClusterID(strings.ToLower(strings.TrimSpace(o.ClusterID))); err != nil {
		return nil, cmderr.Hintf(cmderr.Usagef("invalid --cluster-id: %v", err), "`ashlar metadata verify FILE` prints the cluster ID of a backup")
	}
	file := filepath.Join(o.Dir, "secret")
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return config.NewSecret(), nil
	}
	return config.ReadSecret(file)
}
