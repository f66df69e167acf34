package config

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Defaults of a node.
const (
	DefaultPort        = 9500
	DefaultPortal      = ":3260" // of iSCSI, at every address
	DefaultNFSPort     = "2049"
	DefaultServeFile   = "/etc/ashlar/ashlar.toml"
	DefaultDataDir     = "/var/lib/ashlar" // of `ashlar install`
	DefaultReplicas    = 2
	DefaultLease       = 3 * time.Second
	DefaultRenew       = 500 * time.Millisecond
	DefaultDead        = 3500 * time.Millisecond
	DefaultElection    = 800 * time.Millisecond
	DefaultRepairAfter = 10 * time.Minute
)

// MastersMax is the most masters a configuration may name.
const MastersMax = 5

// ConnectionsMax is the most TCP connections of an iSCSI session.
const ConnectionsMax = 16

// Serve is the whole configuration of a node, validated, with defaults
// filled in and paths resolved.
type Serve struct {
	File        string // where it came from, "" if from flags alone
	Cluster     ashlar.ClusterID
	Secret      []byte
	SecretFile  string
	Name        string
	Listen      string // host:port
	Advertise   string // host:port that other nodes and clients use
	Data        string // directory of the node's identity and metadata
	Rack        string
	Master      bool
	Chunkserver bool
	Gateway     *Gateway // nil: the node has not that role
	Masters     []Master
	Disks       []Disk
	Timing      Timing
	Pool        Pool
	Console     Console
	Pprof       string // address of the profiling endpoint, "" for none
	// MetadataCache is the size of a master's block cache in bytes, or 0 for the default.
	MetadataCache uint64
}

// Master names one member of the consensus group and where it is.
type Master struct {
	Name string
	Addr string
}

// Disk is one directory that a chunkserver keeps chunks in.
type Disk struct {
	Path    string
	Labels  []string
	Reserve uint64 // bytes kept free; 0 for the default
	Catalog string // directory for the tables of its catalog; "" for the disk itself
}

// Gateway is how a node serves iSCSI targets, and directories over NFS. Which, and to whom, is
// configured for the whole cluster: `ashlar target`, `ashlar export`.
type Gateway struct {
	Portals  []string // host:port to listen at
	Announce []string // host:port that initiators are told of; none: by which they came
	NFS      string   // host:port to listen at while something is exported
	NoNFS3   bool     // only NFS 4 is served: no UDP, no portmap
	// NoNFSDelegations stops the gateway from granting NFS read delegations.
	NoNFSDelegations bool
	SMB              *bool // whether it serves SMB; nil: as `ashlar smb enable` says
	// NFSCertificate and NFSKey are files that clients of NFS over TLS are shown; "" for the node's own.
	NFSCertificate, NFSKey string
	// Connections and Recovery are the most that is agreed to: TCP connections of
	// an iSCSI session, and the error recovery level.
	Connections int
	Recovery    int
	S3          S3
}

// Timing is how fast death is noticed. All nodes of a cluster must agree.
type Timing struct {
	Lease    time.Duration // how long a lease holds after a renewal
	Renew    time.Duration // between renewals
	Dead     time.Duration // silence after which a node or session is given up
	Election time.Duration // silence after which a master stands for leader
	// NoWitness: the end of a process is never taken for proven; silence alone
	// decides. For networks in which nodes reach each other through a proxy.
	NoWitness bool
}

// Pool is the policy of the pool that a new cluster starts with.
type Pool struct {
	Replicas    int
	RepairAfter time.Duration // absence after which a disk's copies are made elsewhere
}

// serveFile is Serve as it stands in a file. Pointers tell what was not said.
type serveFile struct {
	Cluster    string   `toml:"cluster"`
	SecretFile string   `toml:"secret_file"`
	Name       string   `toml:"name"`
	Listen     string   `toml:"listen"`
	Advertise  string   `toml:"advertise"`
	Data       string   `toml:"data"`
	Rack       string   `toml:"rack"`
	Roles      []string `toml:"roles"`
	Masters    []string `toml:"masters"`
	Pprof      string   `toml:"pprof"`
	Disk       []struct {
		Path    string   `toml:"path"`
		Labels  []string `toml:"labels"`
		Reserve string   `toml:"reserve"`
		Catalog string   `toml:"catalog"`
	} `toml:"disk"`
	Gateway struct {
		Portals  []string `toml:"portals"`
		Announce []string `toml:"announce"`
		NFS      string   `toml:"nfs"`
		NFS3     *bool    `toml:"nfs3"`

		NFSDelegations *bool `toml:"nfs_delegations"`

		NFSCertificate string `toml:"nfs_certificate"`
		NFSKey         string `toml:"nfs_key"`

		Connections *int `toml:"connections"`
		Recovery    int  `toml:"recovery"`

		S3
	} `toml:"gateway"`
	SMB *struct {
		Enabled *bool `toml:"enabled"`
	} `toml:"smb"`
	Timing struct {
		Lease    string `toml:"lease"`
		Renew    string `toml:"renew"`
		Dead     string `toml:"dead"`
		Election string `toml:"election"`
		Witness  any    `toml:"witness"` // a bool
	} `toml:"timing"`
	Pool struct {
		Replicas    *int   `toml:"replicas"`
		RepairAfter string `toml:"repair_after"`
	} `toml:"pool"`
	Metadata struct {
		Cache string `toml:"cache"`
	} `toml:"metadata"`
	Console consoleFile `toml:"console"`
}

// Override is a value given outside the file.
type Override struct {
	Key   string // as in the file: "listen", "timing.lease"
	Value string // lists are separated by commas
	Where string // "flag --listen"
}

// Settable lists the keys that flags and environment variables may override,
// with a line of help each.
var Settable = []struct{ Key, Help string }{
	{"cluster", "UUID of the cluster"},
	{"secret_file", "file that contains the cluster secret, with mode 0600"},
	{"name", "name of this node"},
	{"listen", "host:port on which the node listens for nodes and clients"},
	{"advertise", "host:port at which other machines reach this node"},
	{"data", "data directory, which holds the node's identity and metadata"},
	{"rack", "name of this node's rack, for pools with the failure domain rack"},
	{"roles", "roles of this node, separated by commas: master, chunkserver, gateway"},
	{"masters", "all masters, as name=host:port, separated by commas"},
	{"disk", "disk directories, separated by commas; replaces the disks in the configuration file"},
	{"console", "host:port of the web console and metrics, or off"},
	{"pprof", "host:port on which to serve Go profiling data"},
}

// EnvPrefix begins the environment variables that override settings:
// ASHLAR_LISTEN overrides listen.
const EnvPrefix = "ASHLAR_"

// FromEnv returns the overrides in an environment. ASHLAR_CLUSTER names a
// cluster for clients and is not one of them.
func FromEnv(lookup func(string) (string, bool)) []Override {
	var out []Override
	for _, s := range Settable {
		name := EnvPrefix + strings.ToUpper(s.Key)
		if s.Key == "cluster" {
			name = EnvPrefix + "CLUSTER_ID"
		}
		if v, ok := lookup(name); ok {
			out = append(out, Override{Key: s.Key, Value: v, Where: "environment " + name})
		}
	}
	return out
}

// LoadServe reads a node's configuration from a file ("" for none) and lays
// overrides over it, later ones over earlier ones.
func LoadServe(file string, over ...Override) (*Serve, error) {
	var raw serveFile
	src := &source{places: map[string]string{}}
	if file != "" {
		s, err := decode(file, &raw)
		if os.IsNotExist(err) {
			return nil, &Error{Where: file, What: "the configuration file does not exist",
				Want: "create it with `ashlar install`, or choose another file with --config"}
		}
		if err != nil {
			return nil, err
		}
		src = s
	}
	for _, o := range over {
		if err := raw.set(src, o); err != nil {
			return nil, err
		}
	}
	return raw.validate(src)
}

// set lays one override over the file.
func (f *serveFile) set(src *source, o Override) error {
	// An empty address means the default, which may be open to more networks than the address in the file.
	if o.Value == "" && (o.Key == "listen" && f.Listen != "" || o.Key == "console" && f.Console.Listen != "") {
		return &Error{Where: o.Where, Key: o.Key, What: "the value is empty (is a shell variable unset?)",
			Want: "give an address, or unset the variable to use the address in the file"}
	}
	switch o.Key {
	case "cluster":
		f.Cluster = o.Value
	case "secret_file":
		f.SecretFile = abs(o.Value)
	case "name":
		f.Name = o.Value
	case "listen":
		f.Listen = o.Value
	case "advertise":
		f.Advertise = o.Value
	case "data":
		f.Data = abs(o.Value)
	case "rack":
		f.Rack = o.Value
	case "roles":
		f.Roles = split(o.Value)
	case "masters":
		f.Masters = split(o.Value)
	case "console":
		f.Console.Listen, o.Key = o.Value, "console.listen"
	case "pprof":
		f.Pprof = o.Value
	case "disk":
		f.Disk = f.Disk[:0:0]
		for _, p := range split(o.Value) {
			f.Disk = append(f.Disk, struct {
				Path    string   `toml:"path"`
				Labels  []string `toml:"labels"`
				Reserve string   `toml:"reserve"`
				Catalog string   `toml:"catalog"`
			}{Path: abs(p)})
		}
	default:
		return &Error{Where: o.Where, Key: o.Key, What: "this setting cannot be overridden by a flag or an environment variable"}
	}
	for k := range src.places {
		if k == o.Key || strings.HasPrefix(k, o.Key+"[") {
			delete(src.places, k)
		}
	}
	src.places[o.Key] = o.Where
	return nil
}

func split(s string) []string {
	var out []string
	for _, p := range strings.Split(s, ",") {
		if p = strings.TrimSpace(p); p != "" {
			out = append(out, p)
		}
	}
	return out
}

var nameRE = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ValidName tells whether s can name a node, pool or volume.
func ValidName(s string) bool { return nameRE.MatchString(s) }

// NameRule says in words what ValidName wants.
const NameRule = "a name must have 1 to 63 letters, digits, dots, dashes or underscores, and begin with a letter or digit"

func (f *serveFile) validate(src *source) (*Serve, error) {
	c := &Serve{File: src.file, Rack: f.Rack, Pprof: f.Pprof}
	var a all
	f.identity(c, src, &a)
	f.roles(c, src, &a)
	f.addresses(c, src, &a)
	f.gateway(c, src, &a)
	f.Console.validate(c, src, &a)
	f.disks(c, src, &a)
	f.timing(c, src, &a)
	f.pool(c, src, &a)
	f.metadata(c, src, &a)
	if err := a.err(); err != nil {
		return nil, err
	}
	return c, nil
}

func (f *serveFile) identity(c *Serve, src *source, a *all) {
	var err error
	if f.Cluster == "" {
		a.addf(src.at("cluster"), "cluster", "set it to the cluster's UUID, which `ashlar install` generates", "missing")
	} else if c.Cluster, err = ashlar.ParseClusterID(f.Cluster); err != nil || c.Cluster.IsZero() {
		a.addf(src.at("cluster"), "cluster", "use the cluster's UUID (8-4-4-4-12 hexadecimal digits, not all zero)", "invalid value %q", f.Cluster)
	}
	if f.SecretFile == "" {
		a.addf(src.at("secret_file"), "secret_file", "set it to the file with the cluster secret, which `ashlar install` creates", "missing")
	} else if c.Secret, err = ReadSecret(src.resolve(f.SecretFile)); err != nil {
		a.addf(src.at("secret_file"), "secret_file", "", "%v", err)
	}
	c.Name = f.Name
	if !ValidName(f.Name) {
		what := fmt.Sprintf("invalid value %q", f.Name)
		if f.Name == "" {
			what = "missing"
		}
		a.addf(src.at("name"), "name", NameRule, "%s", what)
	}
	if len(f.Rack) > 255 {
		a.addf(src.at("rack"), "rack", "the limit is 255 bytes", "the rack name is %d bytes long", len(f.Rack))
	}
	if f.Data == "" {
		a.addf(src.at("data"), "data", "set it to a directory on persistent storage, such as /var/lib/ashlar", "missing")
	}
	c.Data, c.SecretFile = src.resolve(f.Data), src.resolve(f.SecretFile)
}

func (f *serveFile) roles(c *Serve, src *source, a *all) {
	if len(f.Roles) == 0 {
		c.Master, c.Chunkserver = true, len(f.Disk) > 0
		return
	}
	for _, r := range f.Roles {
		switch r {
		case "master":
			c.Master = true
		case "chunkserver":
			c.Chunkserver = true
		case "gateway":
			c.Gateway = &Gateway{}
		default:
			a.addf(src.at("roles"), "roles", `the roles are "master", "chunkserver" and "gateway"`, "unknown role %q", r)
		}
	}
}

func (f *serveFile) addresses(c *Serve, src *source, a *all) {
	c.Listen = f.Listen
	if c.Listen == "" {
		c.Listen = net.JoinHostPort("", strconv.Itoa(DefaultPort))
	}
	host, err := checkAddr(c.Listen, true)
	if err != nil {
		a.addf(src.at("listen"), "listen", `use host:port, such as "0.0.0.0:9500"`, "%v", err)
	}
	names := f.masters(c, src, a)
	c.Advertise = f.Advertise
	if c.Advertise == "" {
		if addr, ok := names[f.Name]; ok {
			c.Advertise = addr
		} else {
			c.Advertise = c.Listen
		}
	}
	ahost, err := checkAddr(c.Advertise, false)
	switch {
	case err != nil && f.Advertise != "":
		a.addf(src.at("advertise"), "advertise", `use a host:port that other machines can reach, such as "10.0.0.1:9500"`, "%v", err)
	case err != nil || unspecified(ahost):
		a.addf(src.at("advertise"), "advertise", `use a host:port that other machines can reach, such as "10.0.0.1:9500"`,
			"missing, and other machines cannot connect to the listen address (%q)", host)
	}
	if addr, ok := names[f.Name]; ok && addr != c.Advertise {
		a.addf(src.at("advertise"), "advertise", "the two addresses must be equal", "the address is %q, but masters lists this node at %q", c.Advertise, addr)
	}
	if f.Pprof != "" {
		if _, err := checkAddr(f.Pprof, true); err != nil {
			a.addf(src.at("pprof"), "pprof", `use host:port, such as "127.0.0.1:6060"`, "%v", err)
		}
	}
}

// gateway reads where targets are served.
func (f *serveFile) gateway(c *Serve, src *source, a *all) {
	if c.Gateway == nil {
		if g := f.Gateway; len(g.Portals)+len(g.Announce)+len(g.NFS+g.NFSCertificate+g.NFSKey)+g.Recovery > 0 || g.Connections != nil || g.NFS3 != nil || g.NFSDelegations != nil || g.isSet() {
			a.addf(src.at("gateway"), "gateway", "add gateway to roles, or remove the [gateway] section", "this node has gateway settings but not the gateway role")
		}
		if f.SMB != nil {
			a.addf(src.at("smb"), "smb", "add gateway to roles, or remove the [smb] section", "this node has SMB settings but not the gateway role")
		}
		return
	}
	if f.SMB != nil {
		c.Gateway.SMB = cmp.Or(f.SMB.Enabled, new(true))
	}
	c.Gateway.Portals, c.Gateway.Announce, c.Gateway.Connections = f.Gateway.Portals, f.Gateway.Announce, 1
	if n := f.Gateway.Connections; n != nil {
		c.Gateway.Connections = *n
		if *n < 1 || *n > ConnectionsMax {
			a.addf(src.at("gateway.connections"), "gateway.connections", fmt.Sprintf("use a number from 1 to %d", ConnectionsMax), "%d is out of range", *n)
		}
	}
	if c.Gateway.Recovery = f.Gateway.Recovery; f.Gateway.Recovery < 0 || f.Gateway.Recovery > 2 {
		a.addf(src.at("gateway.recovery"), "gateway.recovery", "the error recovery level must be 0, 1 or 2", "%d is out of range", f.Gateway.Recovery)
	}
	if len(c.Gateway.Portals) == 0 {
		c.Gateway.Portals = []string{DefaultPortal}
	}
	c.Gateway.NoNFS3 = f.Gateway.NFS3 != nil && !*f.Gateway.NFS3
	c.Gateway.NoNFSDelegations = f.Gateway.NFSDelegations != nil && !*f.Gateway.NFSDelegations
	c.Gateway.NFS = cmp.Or(f.Gateway.NFS, nfsBeside(c.Gateway.Portals))
	if _, err := checkAddr(c.Gateway.NFS, true); err != nil {
		a.addf(src.at("gateway.nfs"), "gateway.nfs", `use host:port, such as ":2049"`, "%v", err)
	}
	if g := f.Gateway; g.NFSCertificate != "" {
		c.Gateway.NFSCertificate, c.Gateway.NFSKey = src.resolve(g.NFSCertificate), src.resolve(cmp.Or(g.NFSKey, g.NFSCertificate))
	} else if g.NFSKey != "" {
		a.addf(src.at("gateway.nfs_key"), "gateway.nfs_key", "set nfs_certificate to the certificate file", "a key is set without a certificate")
	}
	f.Gateway.validate(c.Gateway, src, a)
	for _, p := range c.Gateway.Portals {
		if _, err := checkAddr(p, true); err != nil {
			a.addf(src.at("gateway.portals"), "gateway.portals", `use host:port, such as "10.0.0.1:3260"`, "%v", err)
		}
	}
	for _, p := range c.Gateway.Announce {
		if host, err := checkAddr(p, false); err != nil || unspecified(host) {
			a.addf(src.at("gateway.announce"), "gateway.announce", `use a host:port that initiators can reach, such as "10.0.0.1:3260"`, "invalid value %q", p)
		}
	}
}

// nfsBeside is where NFS is served if nothing is said: where iSCSI is, at the usual port.
func nfsBeside(portals []string) string {
	host, _, _ := net.SplitHostPort(portals[0]) // was checked, or will be
	return net.JoinHostPort(host, DefaultNFSPort)
}

// masters reads the list of masters and returns addresses by name.
func (f *serveFile) masters(c *Serve, src *source, a *all) map[string]string {
	const want = `list the masters, such as masters = ["n1=10.0.0.1:9500", "n2=10.0.0.2:9500", "n3=10.0.0.3:9500"]`
	names, addrs := map[string]string{}, map[string]string{}
	for _, s := range f.Masters {
		m, err := ParseMaster(s)
		if err != nil {
			a.addf(src.at("masters"), "masters", want, "%v", err)
			continue
		}
		if _, ok := names[m.Name]; ok {
			a.addf(src.at("masters"), "masters", "each master needs a unique name", "%q is listed twice", m.Name)
		}
		if other, ok := addrs[m.Addr]; ok {
			a.addf(src.at("masters"), "masters", "each master needs a unique address", "%s and %s both have the address %s", other, m.Name, m.Addr)
		}
		names[m.Name], addrs[m.Addr] = m.Addr, m.Name
		c.Masters = append(c.Masters, m)
	}
	switch n := len(f.Masters); {
	case n == 0:
		a.addf(src.at("masters"), "masters", want, "missing")
	case n > MastersMax:
		a.addf(src.at("masters"), "masters", "use 1, 3 or 5 masters", "%d masters are listed, but the limit is %d", n, MastersMax)
	}
	return names
}

// ParseMaster reads "name=host:port".
func ParseMaster(s string) (Master, error) {
	name, addr, ok := strings.Cut(s, "=")
	if !ok || !ValidName(name) {
		return Master{}, fmt.Errorf("%q is not in the form name=host:port", s)
	}
	if _, err := checkAddr(addr, false); err != nil {
		return Master{}, err
	}
	return Master{Name: name, Addr: addr}, nil
}

// checkAddr verifies host:port and returns the host. Only a listening
// address may leave the host out.
func checkAddr(s string, listen bool) (host string, err error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return "", fmt.Errorf("%q is not in the form host:port", s)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("%q has the invalid port %q (must be 1 to 65535)", s, port)
	}
	if host == "" && !listen {
		return "", fmt.Errorf("the address %q has no host", s)
	}
	return host, nil
}

func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

func (f *serveFile) disks(c *Serve, src *source, a *all) {
	seen := map[string]int{}
	for i, d := range f.Disk {
		key := fmt.Sprintf("disk[%d]", i)
		out := Disk{Path: src.resolve(d.Path), Labels: d.Labels}
		if d.Path == "" {
			a.addf(src.at(key), "disk.path", "set it to a directory on the disk", "missing")
		} else if j, ok := seen[out.Path]; ok {
			a.addf(src.at(key+".path"), "disk.path", "each disk needs its own directory", "%s is already the path of [[disk]] number %d", out.Path, j+1)
		}
		seen[out.Path] = i
		if d.Catalog != "" {
			out.Catalog = src.resolve(d.Catalog)
		}
		if d.Reserve != "" {
			n, err := ParseSize(d.Reserve)
			if err != nil {
				a.addf(src.at(key+".reserve"), "disk.reserve", "", "%v", err)
			}
			out.Reserve = n
		}
		for _, l := range d.Labels {
			if !ValidName(l) {
				a.addf(src.at(key+".labels"), "disk.labels", "labels follow the rule for names: "+NameRule, "invalid value %q", l)
			}
		}
		c.Disks = append(c.Disks, out)
	}
	if c.Chunkserver && len(f.Disk) == 0 {
		a.addf(src.at("disk"), "disk", "add a [[disk]] section with a path, or remove chunkserver from roles", "this node has the chunkserver role but no disk")
	}
	if !c.Chunkserver && len(f.Disk) > 0 {
		a.addf(src.at("disk"), "disk", "add chunkserver to roles, or remove the [[disk]] sections", "this node has disks but not the chunkserver role")
	}
	if c.Master && c.Name != "" && !slices.ContainsFunc(c.Masters, func(m Master) bool { return m.Name == c.Name }) && len(c.Masters) > 0 {
		a.addf(src.at("roles"), "roles", "add "+c.Name+"=host:port to masters, or remove master from roles",
			"this node has the master role, but masters does not list %q", c.Name)
	}
}

func (f *serveFile) timing(c *Serve, src *source, a *all) {
	t := &c.Timing
	for _, x := range []struct {
		key, text string
		to        *time.Duration
		def       time.Duration
	}{
		{"timing.lease", f.Timing.Lease, &t.Lease, DefaultLease},
		{"timing.renew", f.Timing.Renew, &t.Renew, DefaultRenew},
		{"timing.dead", f.Timing.Dead, &t.Dead, DefaultDead},
		{"timing.election", f.Timing.Election, &t.Election, DefaultElection},
	} {
		duration(x.key, x.text, x.to, x.def, 10*time.Millisecond, 10*time.Minute, src, a)
	}
	if w, ok := f.Timing.Witness.(bool); ok {
		t.NoWitness = !w
	} else if f.Timing.Witness != nil {
		a.addf(src.at("timing.witness"), "timing.witness", "use true or false", "invalid value %v", f.Timing.Witness)
	}
	if t.Renew > t.Lease/3 {
		a.addf(src.at("timing.renew"), "timing.renew", "renew must be at most a third of lease, so that a lease survives two missed renewals",
			"%v is too long for a lease of %v", t.Renew, t.Lease)
	}
	if t.Dead <= t.Lease {
		a.addf(src.at("timing.dead"), "timing.dead", "dead must be longer than lease, so that a node's lease expires before the node is declared dead",
			"%v is too short for a lease of %v", t.Dead, t.Lease)
	}
}

func duration(key, text string, to *time.Duration, def, lo, hi time.Duration, src *source, a *all) {
	*to = def
	if text == "" {
		return
	}
	d, err := ParseDuration(text)
	if err != nil {
		a.addf(src.at(key), key, `use a duration such as "500ms", "3s", "10m" or "7d"`, "invalid value %q", text)
		return
	}
	if d < lo || d > hi {
		a.addf(src.at(key), key, fmt.Sprintf("use a duration from %v to %v", lo, hi), "%v is out of range", d)
		return
	}
	*to = d
}

func (f *serveFile) pool(c *Serve, src *source, a *all) {
	c.Pool.Replicas = DefaultReplicas
	if r := f.Pool.Replicas; r != nil {
		c.Pool.Replicas = *r
		if *r < 1 || *r > ashlar.ReplicasMax {
			a.addf(src.at("pool.replicas"), "pool.replicas", fmt.Sprintf("use a number from 1 to %d", ashlar.ReplicasMax), "%d is out of range", *r)
		}
	}
	duration("pool.repair_after", f.Pool.RepairAfter, &c.Pool.RepairAfter, DefaultRepairAfter, time.Second, 30*24*time.Hour, src, a)
}
