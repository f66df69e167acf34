package config

import (
	"os"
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
	KeepSecret  bool // the masters must not retire the secret automatically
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
	// Connections and Recovery are the defaults for an iSCSI target's MaxConnections and
	// ErrorRecoveryLevel.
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
	// NoProofOfDeath: the end of a process is never taken for proven; silence alone
	// decides. For networks in which nodes reach each other through a proxy.
	NoProofOfDeath bool
}

// Pool is the policy of the pool that a new cluster starts with.
type Pool struct {
	Replicas    int           // 0 follows the failure domains
	RepairAfter time.Duration // absence after which a disk's copies are made elsewhere
}

// serveFile is Serve as it stands in a file. Pointers tell what was not said.
type serveFile struct {
	Cluster    string   `toml:"cluster"`
	SecretFile string   `toml:"secret_file"`
	KeepSecret bool     `toml:"keep_secret"`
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
