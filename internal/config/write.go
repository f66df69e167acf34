package config

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// ServeText writes a node's configuration as a file that LoadServe reads
// back, with a comment for whoever edits it. secretFile and the paths in s
// are written as they are.
func ServeText(s *Serve, secretFile string) []byte {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("# Configuration of one Ashlar node. `ashlar help serve` describes all settings.")
	line("cluster     = %q", s.Cluster)
	line("secret_file = %q", secretFile)
	if s.KeepSecret {
		line("keep_secret = true")
	}
	line("name        = %q", s.Name)
	line("listen      = %q", s.Listen)
	line("advertise   = %q", s.Advertise)
	line("data        = %q", s.Data)
	if s.Rack != "" {
		line("rack        = %q", s.Rack)
	}
	var roles []string
	if s.Master {
		roles = append(roles, "master")
	}
	if s.Chunkserver {
		roles = append(roles, "chunkserver")
	}
	if s.Gateway != nil {
		roles = append(roles, "gateway")
	}
	line("roles       = %s", list(roles))
	line("")
	line("# The masters that this node contacts first. It learns of later changes automatically.")
	line("masters     = %s", list(MasterTexts(s.Masters)))
	for _, d := range s.Disks {
		line("")
		line("[[disk]]")
		line("path    = %q", d.Path)
		if len(d.Labels) > 0 {
			line("labels  = %s", list(d.Labels))
		}
		if d.Catalog != "" {
			line("catalog = %q # directory on an SSD for the catalog of chunks", d.Catalog)
		}
		if d.Reserve > 0 {
			line("reserve = %q # free space below which the disk accepts no new data", sizeText(d.Reserve))
		}
	}
	if g := s.Gateway; g != nil {
		line("")
		line("[gateway] # create iSCSI targets with `ashlar target`")
		line("portals  = %s", list(g.Portals))
		if len(g.Announce) > 0 {
			line("announce = %s # portal addresses reported to initiators", list(g.Announce))
		}
		if g.NFS != "" && g.NFS != nfsBeside(g.Portals) {
			line("nfs      = %q # NFS listen address; create exports with `ashlar export`", g.NFS)
		}
		if g.NFSCertificate != "" {
			line("nfs_certificate = %q # for NFS over TLS", g.NFSCertificate)
			line("nfs_key = %q", g.NFSKey)
		}
		if g.NoNFSDelegations {
			line("nfs_delegations = false")
		}
		if g.NoNFS3 {
			line("nfs3     = false # serve only NFSv4")
		}
		g.S3.write(line)
		if g.Connections > 1 {
			line("connections = %d # default MaxConnections (per iSCSI session)", g.Connections)
		}
		if g.Recovery > 0 {
			line("recovery = %d # default ErrorRecoveryLevel (0 to 2)", g.Recovery)
		}
		if g.SMB != nil {
			line("\n[smb]\nenabled = %t # overrides `ashlar smb enable` and `ashlar smb disable`", *g.SMB)
		}
	}
	if s.MetadataCache > 0 {
		line("\n[metadata]\ncache = %q", sizeText(s.MetadataCache))
	}
	if t := s.Timing; t != (Timing{}) && t != defaultTiming {
		line("")
		line("[timing] # must be the same on every node")
		line("lease    = %q", t.Lease)
		line("renew    = %q", t.Renew)
		line("dead     = %q", t.Dead)
		line("election = %q", t.Election)
		if t.NoProofOfDeath {
			line("witness  = false # detect failed nodes by timeout only")
		}
	}
	line("")
	line("[pool] # applies only when the cluster is created; later, use `ashlar pool set`")
	if s.Pool.Replicas > 0 {
		line("replicas = %d", s.Pool.Replicas)
	}
	if s.Pool.RepairAfter > 0 && s.Pool.RepairAfter != DefaultRepairAfter {
		line("repair_after = %q", s.Pool.RepairAfter)
	}
	return []byte(b.String())
}

var defaultTiming = Timing{Lease: DefaultLease, Renew: DefaultRenew, Dead: DefaultDead, Election: DefaultElection}

// sizeText writes a size so that ParseSize reads exactly it.
func sizeText(n uint64) string {
	const mib = 1 << 20
	if n%mib == 0 {
		return fmt.Sprintf("%dMiB", n/mib)
	}
	return fmt.Sprint(n)
}

// ClientText writes a client file that LoadClient reads back.
func ClientText(cluster ashlar.ClusterID, masters []Master, secretFile, volume string) []byte {
	var b strings.Builder
	fmt.Fprintln(&b, "# Client file of an Ashlar cluster. Use it with: ashlar --cluster THIS-FILE ...")
	fmt.Fprintf(&b, "cluster     = %q\n", cluster)
	fmt.Fprintf(&b, "masters     = %s\n", list(MasterTexts(masters)))
	if secretFile != "" {
		fmt.Fprintf(&b, "secret_file = %q\n", secretFile)
	}
	if volume != "" {
		fmt.Fprintf(&b, "volume      = %q\n", volume)
	}
	return []byte(b.String())
}

// KeyText writes a client file with the text of a key in it.
func KeyText(cluster ashlar.ClusterID, masters []Master, volume string, key []byte) []byte {
	return fmt.Appendf(ClientText(cluster, masters, "", volume), "\n# Anyone who can read this key can use it, until you run `ashlar key revoke`.\nkey = '''\n%s'''\n", key)
}

// NodeClientText writes a client file for programs that act as the node with a data directory.
func NodeClientText(cluster ashlar.ClusterID, masters []Master, secretFile, volume, data string) []byte {
	return fmt.Appendf(ClientText(cluster, masters, secretFile, volume), "node_data   = %q\n", data)
}

// MasterTexts returns masters as ParseMaster reads them.
func MasterTexts(ms []Master) []string {
	out := make([]string, len(ms))
	for i, m := range ms {
		out[i] = m.Name + "=" + m.Addr
	}
	return out
}

func list(items []string) string { return "[" + quoteAll(items) + "]" }
