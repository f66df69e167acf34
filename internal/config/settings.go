package config

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// Setting documents one key of a configuration file. `ashlar serve --help` and
// docs/reference/configuration.md are generated from these values. Default and Doc are Markdown.
type Setting struct {
	Key     string // with its section, such as "timing.lease"
	Type    string
	Default string // empty if the key is required
	Applies string // how to apply a change; empty for "restart the node"
	Doc     string
}

// quoted formats a default value as a TOML string in Markdown.
func quoted(v any) string { return fmt.Sprintf("`\"%v\"`", v) }

// NodeSettings documents every key of ashlar.toml.
var NodeSettings = []Setting{
	{
		Key: "cluster", Type: "string",
		Applies: "not possible on an existing node",
		Doc:     "The UUID of the cluster, which `ashlar install` generates. It is the same on every node.",
	},
	{
		Key: "secret_file", Type: "path",
		Doc: fmt.Sprintf("The file that contains the cluster secret. The secret is the same on every node, and is at least %d bytes long. "+
			"Only the owner may have access to the file (mode 0600). The masters encrypt stored credentials with the secret. The node adds the new secret to the file after `ashlar trust rotate`.", SecretMin),
	},
	{
		Key: "keep_secret", Type: "boolean", Default: "`false`",
		Doc: "Keeps a new cluster from retiring its secret automatically, so that nodes and clients can authenticate with the secret until you run `ashlar trust retire-secret`. One node with this setting is enough.",
	},
	{
		Key: "name", Type: "string",
		Applies: "not possible on an existing node",
		Doc:     "The name of this node, unique in the cluster. It has 1 to 63 letters, digits, dots, dashes or underscores, and begins with a letter or digit.",
	},
	{
		Key: "listen", Type: "host:port", Default: quoted(fmt.Sprint(":", DefaultPort)),
		Doc: "The address on which the node accepts connections from other nodes, mounts and commands. Without a host, the node listens on all addresses.",
	},
	{
		Key: "advertise", Type: "host:port", Default: "this node's address in `masters`, or else `listen`",
		Doc: "The address at which other nodes and clients reach this node. On a master, it must equal the node's address in `masters`. " +
			"You must set it if the node is not in `masters` and listens on all addresses.",
	},
	{
		Key: "data", Type: "path",
		Doc: "The data directory, such as `/var/lib/ashlar`. It holds the node's identity and certificate. On a master, it also holds the cluster's metadata. " +
			"File and image data is stored on the disks instead.",
	},
	{
		Key: "rack", Type: "string", Default: "none",
		Doc: "The name of this node's rack, at most 255 bytes. A pool with the failure domain `rack` places each replica in a different rack. " +
			"A node without a rack name is its own failure domain.",
	},
	{
		Key: "roles", Type: "list of strings", Default: "`master`, and also `chunkserver` if the node has a disk",
		Doc: "The roles of this node: `master`, `chunkserver` or `gateway`. " +
			"A node also has the `master` role after `ashlar node add`, even if this setting omits it.",
	},
	{
		Key: "masters", Type: "list of strings",
		Doc: fmt.Sprintf("The masters that the node contacts first, at most %d, each as `name=host:port`. For a new cluster, use the same list on every node. ", MastersMax) +
			"To change the masters of an existing cluster, use `ashlar node add` and `ashlar node remove`. The node then stores the current list in `masters.toml` in its data directory, so you do not have to edit this setting.",
	},
	{
		Key: "pprof", Type: "host:port", Default: "none",
		Doc: "The address on which the node serves Go profiling data. The endpoint has no authentication, so use a loopback address.",
	},
	{
		Key: "disk.path", Type: "path",
		Doc: "The directory in which a chunkserver stores data on one disk. A chunkserver needs at least one `[[disk]]` section. `ashlar disk add` adds further disks without one.",
	},
	{
		Key: "disk.labels", Type: "list of strings", Default: "none",
		Doc: "Labels by which pools select this disk, such as `[\"ssd\"]`. Labels from `ashlar disk set` or `ashlar disk replace` override this key.",
	},
	{
		Key: "disk.reserve", Type: "size", Default: "1 GiB or 2 % of the disk, whichever is larger",
		Doc: "The space to keep free on the disk. New data cannot use it, but repairs can use three quarters. `0` selects the default. Ashlar also keeps a reserve of inodes.",
	},
	{
		Key: "disk.catalog", Type: "path", Default: "the disk itself",
		Doc: "An existing directory on an SSD for the disk's catalog of chunks. Several disks may name the same directory. Losing it loses no data. See [The catalog of a disk](../operations/catalog.md).",
	},
	{
		Key: "gateway.portals", Type: "list of host:port", Default: "`[\"" + DefaultPortal + "\"]`",
		Doc: "The addresses on which the gateway listens for iSCSI initiators. `ashlar target portal add` adds an address without a restart.",
	},
	{
		Key: "gateway.announce", Type: "list of host:port", Default: "the address to which the initiator connected, each specific address in `portals`, and for initiators on the nodes' network the host in `advertise`",
		Doc: "The portal addresses that the gateway reports to iSCSI initiators. Set it if initiators reach the gateway at a different address than it listens on, for example through NAT. Also set it if initiators use a different network than the nodes.",
	},
	{
		Key: "gateway.connections", Type: "integer", Default: "`1`",
		Doc: fmt.Sprintf("The default for a target's `MaxConnections` (connections per iSCSI session), from 1 to %d.", ConnectionsMax),
	},
	{
		Key: "gateway.recovery", Type: "integer", Default: "`0`",
		Doc: "The default for an iSCSI target's `ErrorRecoveryLevel`: 0, 1 or 2.",
	},
	{
		Key: "gateway.nfs", Type: "host:port", Default: "port " + DefaultNFSPort + " on the host of the first portal",
		Doc: "The address on which the gateway serves NFS. The gateway listens only while at least one directory is exported (`ashlar export add`).",
	},
	{
		Key: "gateway.nfs3", Type: "boolean", Default: "`true`",
		Doc: "Whether the gateway serves NFSv3 in addition to NFSv4. NFSv3 also uses UDP, and the portmapper on port 111.",
	},
	{
		Key: "gateway.nfs_delegations", Type: "boolean", Default: "`true`",
		Doc: "Whether the gateway grants read delegations, which let NFSv4 clients open and read unchanged files from their caches. With `false`, the gateway also recalls the delegations of clients that move to it.",
	},
	{
		Key: "gateway.nfs_certificate", Type: "path", Default: "the node's own certificate",
		Doc: "A PEM file with the certificate that the gateway presents for NFS over TLS. The file is read for each connection, so you can renew it without a restart.",
	},
	{
		Key: "gateway.nfs_key", Type: "path", Default: "the same file as `nfs_certificate`",
		Doc: "A PEM file with the private key for `nfs_certificate`.",
	},
	{
		Key: "gateway.s3", Type: "host:port or `off`", Default: "port " + DefaultS3Port + " on the host of the first portal",
		Doc: "The address on which the gateway serves S3 over HTTP. The gateway listens only while the cluster has a bucket or an S3 key. It also serves this port on its floating addresses.",
	},
	{
		Key: "gateway.s3_https", Type: "host:port or `off`", Default: "port " + DefaultS3HTTPSPort + " on the host of the first portal",
		Doc: "The address on which the gateway serves S3 over HTTPS. Set both `s3` and `s3_https` to `off` to turn S3 off on this gateway.",
	},
	{
		Key: "gateway.s3_certificate", Type: "path", Default: "the node's own certificate",
		Doc: "A PEM file with the certificate that the gateway presents for S3 over HTTPS. The gateway rereads the file every 10 seconds, so you can renew it without a restart. Clients verify the default certificate with the output of `ashlar trust authority`.",
	},
	{
		Key: "gateway.s3_key", Type: "path", Default: "the same file as `s3_certificate`",
		Doc: "A PEM file with the private key for `s3_certificate`.",
	},
	{
		Key: "gateway.s3_domains", Type: "list of strings", Default: "none",
		Doc: "DNS names under which `BUCKET.NAME` addresses a bucket (virtual-hosted style). The zones of `ashlar dns` are always included. Unless `s3_https` is off, the node's certificate covers each `NAME` and `*.NAME`.",
	},
	{
		Key: "smb.enabled", Type: "boolean", Default: "`true` if the file has an `[smb]` section",
		Doc: "Whether this gateway runs Samba. Without an `[smb]` section, the gateway follows `ashlar smb enable` and `ashlar smb disable`. With the section, it ignores them.",
	},
	{
		Key: "console.listen", Type: "host:port", Default: "port " + DefaultConsolePort + " on the host of `listen`",
		Doc: "The address of the web console and of the Prometheus metrics, or `\"off\"` to disable both. " +
			"On a gateway whose first portal listens on all addresses, the console also listens on all addresses by default.",
	},
	{
		Key: "console.read_only", Type: "boolean", Default: "`false`",
		Doc: "Whether the console of this node refuses all changes, regardless of the user's role.",
	},
	{
		Key: "console.certificate", Type: "path", Default: "the node's own certificate",
		Doc: "A PEM file with the console's TLS certificate. If you set it, you must also set `key`. You can renew both files without a restart.",
	},
	{
		Key: "console.key", Type: "path", Default: "none",
		Doc: "A PEM file with the private key for `certificate`. Both settings can name the same file.",
	},
	{
		Key: "metadata.cache", Type: "size", Default: "1/32 of the machine's memory or of the node's cgroup limit, from 64 MiB to 4 GiB",
		Doc: "The memory in which a master caches metadata, from 8 MiB to 1 TiB. The cache fills only as metadata is read. " +
			"A full cache can add up to twice this size to the node's memory use.",
	},
	{
		Key: "timing.lease", Type: "duration", Default: quoted(DefaultLease),
		Doc: "How long the lease of a node or client stays valid after it is renewed. A node that cannot renew its lease stops serving data. " +
			"All `[timing]` settings must be the same on every node, and each duration must be between 10 ms and 10 minutes.",
	},
	{
		Key: "timing.renew", Type: "duration", Default: quoted(DefaultRenew),
		Doc: "The interval between lease renewals. It must be at most a third of `lease`.",
	},
	{
		Key: "timing.dead", Type: "duration", Default: quoted(DefaultDead),
		Doc: "How long a node or client can be unresponsive before the masters start a failover. It must exceed `lease`. The masters raise it to at least 10/9 of `lease`.",
	},
	{
		Key: "timing.election", Type: "duration", Default: quoted(DefaultElection),
		Doc: "A master starts an election after it has not heard from the leader for 1 to 1.5 times this timeout.",
	},
	{
		Key: "timing.witness", Type: "boolean", Default: "`true`",
		Doc: "Whether the node runs a watchdog process that reports the node's exit, so that the masters fail over without waiting for `dead`. " +
			"A master with the value `false` ignores such reports.",
	},
	{
		Key: "pool.replicas", Type: "integer", Default: "one for each node with a disk, up to 3",
		Applies: "use `ashlar pool set` instead",
		Doc: fmt.Sprintf("The number of replicas in the pool `default` of a new cluster, from 1 to %d. ", ashlar.ReplicasMax) +
			"The key is used only when the cluster is created. One of the first masters must have it.",
	},
	{
		Key: "pool.repair_after", Type: "duration", Default: quoted(DefaultRepairAfter),
		Applies: "restart the masters",
		Doc: "How long a node or disk can be absent before its replicas are recreated on other disks, from 1 second to 720 hours. " +
			"`ashlar pool set --repair-after` overrides the value for one pool, without a restart.",
	},
}

// ClientSettings documents every key of a client file.
var ClientSettings = []Setting{
	{
		Key: "cluster", Type: "string", Default: "any cluster that accepts the client's credentials",
		Doc: "The UUID of the cluster. If it is set, the client refuses to use a different cluster at the same addresses, unless its key was restored into that cluster.",
	},
	{
		Key: "masters", Type: "list of strings",
		Doc: "The addresses of the masters, each as `host:port` or `name=host:port`. When the masters change, clients add, update and remove named entries, but keep the others.",
	},
	{
		Key: "key", Type: "string", Default: "none",
		Doc: "The client's certificate and private key, as `ashlar key create` writes them. You cannot combine it with `secret` or `secret_file`. " +
			"Only the owner may have access to a client file that contains a key (mode 0600).",
	},
	{
		Key: "secret_file", Type: "path", Default: "none",
		Doc: "The file that contains the cluster secret, with mode 0600. The secret grants all rights until it is retired. " +
			"The environment variable `" + EnvSecretFile + "` overrides this key.",
	},
	{
		Key: "secret", Type: "string", Default: "none",
		Doc: "The cluster secret itself. It is used only if `secret_file` is not set. Only the owner may have access to a client file that contains the secret (mode 0600).",
	},
	{
		Key: "node_data", Type: "path", Default: "`data` from the `ashlar.toml` in the same directory, if that node has the same secret",
		Doc: "The data directory of a node on this machine. The client can then authenticate with the node's certificate, which is why root on a node needs no key. " +
			"It is ignored if `key` is set.",
	},
	{
		Key: "volume", Type: "string", Default: "none",
		Doc: "The default volume. Commands use it for paths without a volume name, as in `ashlar fs ls :/`.",
	},
}
