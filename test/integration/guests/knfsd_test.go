//go:build integration

package guests

import (
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
)

// A comparison is a case that the Linux client runs twice: against Ashlar, and against knfsd, the server of Linux.
type comparison struct {
	name string // of the subtest, and of the directory that the case works in
	// run returns what the client observed. It must return want for both servers.
	run  func(s *nfsServer) string
	want string
	// background marks a case that mostly waits. It runs against both servers at once, beside the other cases.
	background bool
}

// comparisons are the cases of TestNFSBehavesLikeKnfsd. Each file adds its own with compare.
var comparisons []comparison

// compare registers cases. Call it as "var _ = compare(...)".
func compare(cases ...comparison) bool {
	comparisons = append(comparisons, cases...)
	return true
}

// TestNFSBehavesLikeKnfsd runs all comparisons in one guest. To run one, use -run 'LikeKnfsd/NAME'.
func TestNFSBehavesLikeKnfsd(t *testing.T) {
	c := newCluster(t, 1)
	gateway, _, err := net.SplitHostPort(c.gateways[0].portal)
	c.Check(err)
	volume := c.MountVolume("main").Dir
	g := Boot(t, "compare", Options{MemoryMiB: 1024})
	g.startKnfsd()

	var background sync.WaitGroup
	defer background.Wait()
	start := func(inBackground bool, f func()) {
		if inBackground {
			background.Go(f)
		} else {
			f()
		}
	}
	for _, inBackground := range []bool{true, false} {
		for _, test := range comparisons {
			if test.background != inBackground {
				continue
			}
			dir := "/main/" + test.name
			for _, s := range []*nfsServer{
				{name: "knfsd", address: knfsdAddress, dir: dir, files: knfsdRoot + dir},
				{name: "ashlar", address: gateway, dir: dir, files: filepath.Join(volume, test.name), cluster: c},
			} {
				start(inBackground, func() {
					t.Run(test.name+"/"+s.name, func(t *testing.T) {
						s.t, s.Guest = t, g.For(t)
						s.createDirectory()
						if got := test.run(s); got != test.want {
							t.Errorf("the client observed:\n%s\nwant:\n%s", got, test.want)
						}
					})
				})
			}
		}
	}
}

const (
	knfsdAddress = network + "200"
	knfsdRoot    = "/srv/knfsd" // an ext4 file system, and the root of NFS 4
	inKnfsd      = "nsenter --net=/run/netns/knfsd "
)

// addNetwork creates a network namespace in the guest, with its own address on the bridge.
func (g *Guest) addNetwork(name, address string) {
	g.t.Helper()
	g.Run(`set -e; touch /run/netns/%[1]s; unshare --net=/run/netns/%[1]s true
ip link add link eth0 name own0 netns %[1]s type macvlan mode bridge
printf 'address add %[2]s/24 dev own0\nlink set lo up\nlink set own0 up\n' | nsenter --net=/run/netns/%[1]s ip -batch -`, name, address)
}

// startKnfsd starts the server with the lease time of Ashlar. A link gives NFS 3 the same paths as NFS 4.
func (g *Guest) startKnfsd() {
	g.t.Helper()
	g.Run("modprobe -a macvlan loop nfsd nfsv3 nfsv4 && mkdir -p /run/netns /run/rpcbind")
	g.addNetwork("knfsd", knfsdAddress)
	g.Run(`set -e; truncate -s 400M /tmp/knfsd; mke2fs -q -t ext4 -O ^has_journal /tmp/knfsd
mkdir -p %[1]s; mount -o loop /tmp/knfsd %[1]s; mkdir %[1]s/main; ln -s %[1]s/main /main
%[2]s bash -ec 'mount -t nfsd nfsd /proc/fs/nfsd; rpcbind; exportfs -i -o ro,fsid=0,no_subtree_check %[3]s0/24:%[1]s
rpc.mountd --manage-gids; rpc.nfsd --lease-time 60 --grace-time 10 8; echo Y >/proc/fs/nfsd/v4_end_grace || true'`, knfsdRoot, inKnfsd, network)
}

// nfsServer is one of the two servers, as one case sees it. Its Guest runs the commands of all clients.
type nfsServer struct {
	*Guest
	t       *testing.T
	name    string // "ashlar" or "knfsd"
	address string
	dir     string   // the directory of the case, as clients name it
	files   string   // the same directory, as local sees it
	cluster *cluster // nil for knfsd
}

func (s *nfsServer) createDirectory() {
	if s.cluster != nil {
		if err := os.Mkdir(s.files, 0o755); err != nil {
			s.t.Fatal(err)
		}
		return
	}
	// knfsd leaves the root export only at a mount point.
	s.Run("mkdir %[1]s && mount --bind %[1]s %[1]s", s.files)
}

// local runs a script in the directory of the case without NFS: on a FUSE mount, or on the disk of knfsd.
// It returns the words that the script prints.
func (s *nfsServer) local(script string) string {
	s.t.Helper()
	if s.cluster != nil {
		return shell(s.t, s.files, script)
	}
	return s.Run("out=$(cd %s; set -e\n%s\n) && set -f && echo $out", s.files, script)
}

// ashlar runs a command of the administrator and returns its output.
func (s *nfsServer) ashlar(args ...string) string {
	s.t.Helper()
	out, err := s.cluster.Try(args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// export exports a directory below that of the case, or "." for all of it, to all clients for reading and writing.
// knfsd gets the options of exports(5), and Ashlar gets the flags of "export add".
func (s *nfsServer) export(dir, options string, flags ...string) {
	s.t.Helper()
	if s.cluster == nil {
		s.Run("%s exportfs -i -o rw,no_subtree_check,%s %s0/24:%s", inKnfsd, options, network, path.Join(s.files, dir))
		return
	}
	s.ashlar(append([]string{"export", "add", s.exportName(dir), "--to", network + "0/24", "--force"}, flags...)...)
}

// unexport undoes export.
func (s *nfsServer) unexport(dir string) {
	s.t.Helper()
	if s.cluster == nil {
		s.Run("%s exportfs -u %s0/24:%s", inKnfsd, network, path.Join(s.files, dir))
		return
	}
	s.ashlar("export", "remove", s.exportName(dir))
}

func (s *nfsServer) exportName(dir string) string {
	return "main:" + path.Join("/", path.Base(s.dir), dir)
}

// nfsClient is a network namespace of the guest. To a server it is a separate machine, with its own address,
// connections and lease.
type nfsClient struct {
	server   *nfsServer
	hostname string // Linux derives the client's NFS 4 name from it at the first mount
	address  string
	enter    string // a prefix that runs a command in the client's namespace
}

var clientCount, mountCount atomic.Int32

// newClient creates a client that has mounted nothing yet.
func (s *nfsServer) newClient() *nfsClient {
	s.t.Helper()
	n := clientCount.Add(1)
	name := fmt.Sprint("client", n)
	c := &nfsClient{server: s, hostname: name, address: fmt.Sprint(network, 200+n), enter: "nsenter --net=/run/netns/" + name + " "}
	s.addNetwork(name, c.address)
	return c
}

// mount mounts a directory below that of the case, or ".", and returns the mount point. The options must include
// the version. NFS 3 needs "nolock", because the clients run no statd.
func (c *nfsClient) mount(dir, options string) string {
	c.server.t.Helper()
	command, point := c.mountCommand(dir, options)
	c.server.Until(slow, "%s", command) // a new export takes a moment to reach the gateway
	return point
}

// mountCommand returns the command that mount runs, for a case in which it may fail.
func (c *nfsClient) mountCommand(dir, options string) (command, point string) {
	point = fmt.Sprint("/mnt/", mountCount.Add(1))
	return fmt.Sprintf("%s unshare --uts sh -c 'echo %s >/proc/sys/kernel/hostname; mount -t nfs -o X-mount.mkdir,retry=0,%s %s:%s %s'",
		c.enter, c.hostname, options, c.server.address, path.Join(c.server.dir, dir), point), point
}

// setReachable cuts the client off from the server, or reconnects it. While it is cut off, its packets are lost silently.
func (c *nfsClient) setReachable(reachable bool) {
	c.server.t.Helper()
	if reachable {
		c.server.Run("%s ip neighbour del %s dev own0", c.enter, c.server.address)
		return
	}
	c.server.Run("%s ip neighbour replace %s dev own0 lladdr 02:00:00:00:00:01 nud permanent", c.enter, c.server.address)
}
