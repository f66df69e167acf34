// Package doctor implements `ashlar doctor`. It reads the configuration of this machine, runs the
// checks of package hostcheck, tests the connection to the cluster, and writes support bundles.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/hostcheck"
)

// Options has the flags of `ashlar doctor`.
type Options struct {
	Config  string   // the node's configuration file; empty for the default, which need not exist
	Cluster string   // a client file or master addresses; empty for the default
	Disks   []string // directories that will become disks
	Gateway bool     // the machine will become a gateway
}

// Doctor has the configuration of this machine.
type Doctor struct {
	nodeFile, clientFile string // empty if there is no such file
	node                 *config.Serve
	client               *config.Client // the credentials and masters to use, or nil
	host                 hostcheck.Host
	loaded               hostcheck.Findings
	secrets              []string // of the configuration
}

// Report is the result of all checks. Its JSON form is the output of `ashlar doctor -json`.
type Report struct {
	Errors   int                 `json:"errors"`
	Warnings int                 `json:"warnings"`
	Findings []hostcheck.Finding `json:"findings"`
}

// New reads the configuration. Faults in the configuration become findings of Check.
func New(ctx context.Context, o Options) *Doctor {
	d, err := hostcheck.Bounded(ctx, func(context.Context) (*Doctor, error) { return load(o), nil })
	if err != nil {
		d = &Doctor{}
		d.loaded.Addf(hostcheck.Error, "check the file system that holds the files", "cannot read the configuration files: %v", err)
	}
	return d
}

func load(o Options) *Doctor {
	d := &Doctor{nodeFile: cmp.Or(o.Config, ifExists(config.DefaultServeFile))}
	if d.nodeFile != "" {
		d.loadNode()
	}
	chosen := cmp.Or(o.Cluster, os.Getenv(config.EnvCluster))
	spec := cmp.Or(chosen, ifExists(filepath.Join(filepath.Dir(cmp.Or(d.nodeFile, config.DefaultServeFile)), filepath.Base(config.DefaultClientFile))))
	if spec != "" {
		d.loadClient(spec, chosen != "")
	}
	if d.nodeFile == "" && (spec == "" || len(o.Disks) > 0 || o.Gateway) {
		d.loaded.Addf(hostcheck.Note, "to set up a node, see `ashlar help install`", "no node is installed, so the checks assume the default settings")
		d.host.Node, d.host.New = defaultNode(), true
	}
	if n := d.host.Node; n != nil {
		for _, dir := range o.Disks {
			path, _ := filepath.Abs(dir) // fails only without a working directory, and the path is then reported as missing
			n.Disks = append(n.Disks, config.Disk{Path: path})
		}
		if o.Gateway && n.Gateway == nil {
			n.Gateway = &config.Gateway{Portals: []string{config.DefaultPortal}, NFS: net.JoinHostPort("", config.DefaultNFSPort)}
		}
	}
	return d
}

// ifExists returns file, or "" if it does not exist.
func ifExists(file string) string {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return file
}

func defaultNode() *config.Serve {
	return &config.Serve{
		Data: config.DefaultDataDir, Listen: net.JoinHostPort("", strconv.Itoa(config.DefaultPort)),
		Console: config.Console{Listen: net.JoinHostPort("", config.DefaultConsolePort)},
	}
}

func (d *Doctor) loadNode() {
	n, err := config.LoadServe(d.nodeFile, config.FromEnv(os.LookupEnv)...)
	if err != nil {
		d.invalid(err)
		return
	}
	d.loaded.OKf("%s is a valid configuration for node %s", d.nodeFile, n.Name)
	if n.Disks, err = chunkserver.CurrentDisks(n); err != nil {
		d.loaded.Addf(hostcheck.Warning, "run the check as the user that runs the node, and see the node's log",
			"cannot read the node's list of disks, so added disks may not be checked: %v", err)
	}
	d.node, d.host.Node, d.secrets = n, n, append(d.secrets, string(n.Secret))
	d.client = &config.Client{Cluster: n.Cluster, Secret: n.Secret, NodeFile: config.TrustFile(n.Data)}
	for _, m := range n.Masters {
		d.client.Masters = append(d.client.Masters, m.Addr)
	}
}

// loadClient reads a client file. It replaces the node's credentials only if the user has chosen it.
func (d *Doctor) loadClient(spec string, chosen bool) {
	d.clientFile = ifExists(spec)
	c, err := config.FindClient(spec, os.LookupEnv)
	if err != nil {
		d.invalid(err)
		return
	}
	if c.File != "" {
		d.loaded.OKf("%s is a valid client file", c.File)
	}
	d.host.Masters, d.secrets = c.Masters, append(d.secrets, string(c.Secret))
	if chosen || d.client == nil {
		d.client = c
	}
}

// invalid adds a finding for each fault in a configuration file.
func (d *Doctor) invalid(err error) {
	for line := range strings.Lines(err.Error()) {
		next := "correct the file, and run `ashlar doctor` again"
		if strings.Contains(line, fs.ErrPermission.Error()) {
			next = "run the check as root"
		}
		d.loaded.Addf(hostcheck.Error, next, "%s", strings.TrimSpace(line))
	}
}

// Check runs all checks. It returns within hostcheck.Timeout.
func (d *Doctor) Check(ctx context.Context) *Report {
	checks := []hostcheck.Check{{Name: "configuration", Run: func(_ context.Context, f *hostcheck.Findings) { *f = append(*f, d.loaded...) }}}
	checks = append(checks, d.host.Checks()...)
	if d.client != nil {
		checks = append(checks, hostcheck.Check{Name: "cluster", Subject: "the cluster", Run: d.checkCluster})
	}
	r := &Report{Findings: hostcheck.Run(ctx, checks)}
	redact := newRedactor(d.secrets)
	for i, f := range r.Findings {
		r.Findings[i].What = redact.text(f.What) // an error may quote a configuration file
		switch f.Level {
		case hostcheck.Error:
			r.Errors++
		case hostcheck.Warning:
			r.Warnings++
		}
	}
	return r
}
