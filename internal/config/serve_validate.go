package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
)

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
	c.Data, c.SecretFile, c.KeepSecret = src.resolve(f.Data), src.resolve(f.SecretFile), f.KeepSecret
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
		t.NoProofOfDeath = !w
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
	if r := f.Pool.Replicas; r != nil {
		c.Pool.Replicas = *r
		if *r < 1 || *r > ashlar.ReplicasMax {
			a.addf(src.at("pool.replicas"), "pool.replicas", fmt.Sprintf("use a number from 1 to %d", ashlar.ReplicasMax), "%d is out of range", *r)
		}
	}
	duration("pool.repair_after", f.Pool.RepairAfter, &c.Pool.RepairAfter, DefaultRepairAfter, time.Second, 30*24*time.Hour, src, a)
}
