//go:build integration

package guests

import (
	"context"
	"log/slog"
	"net"
	"path"
	"path/filepath"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/tools/csi"
	"github.com/ashlarfs/ashlar/test/harness"
)

// csiCluster is a cluster with a CSI controller that has a provisioning key. The tests play Kubernetes.
type csiCluster struct {
	*cluster
	spec.ControllerClient
	endpoint string // of the controller
	gateway  string // the IP address for iSCSI and NFS
}

func newCSICluster(t *testing.T) *csiCluster {
	c := &csiCluster{cluster: newCluster(t, 1)}
	c.gateway, _, _ = net.SplitHostPort(c.gateways[0].portal)
	c.startController(c.Ashlar, nil)
	return c
}

func (c *csiCluster) startController(ashlar func(...string) string, dial func(context.Context, string) (net.Conn, error)) {
	key := filepath.Join(c.Dir, "csi.toml")
	ashlar("key", "create", "csi", "--provision", "--images", "default", "--volume", "main", "-o", key)
	conf, err := client.LoadConfig(key)
	c.Check(err)
	conf.Dial = dial
	sdk, err := client.DialConfig(c.Ctx, conf)
	c.Check(err)
	c.T.Cleanup(func() { sdk.Close(context.Background()) })
	l, err := net.Listen("tcp", Host+":0") // csi-sanity calls from a guest
	c.Check(err)
	controller := csi.NewController(sdk, []string{c.gateway + ":3260"}, []string{c.gateway}, []string{admin.AllAddresses})
	go (&csi.Server{Name: csi.DriverName, Version: "test", Logger: slog.New(slog.DiscardHandler), Controller: controller}).Serve(c.Ctx, l)
	c.endpoint = l.Addr().String()
	c.ControllerClient = spec.NewControllerClient(c.dial(c.endpoint))
}

func (c *csiCluster) dial(address string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	c.Check(err)
	c.T.Cleanup(func() { conn.Close() })
	return conn
}

// ok fails the test if a call has failed.
func (c *csiCluster) ok(_ any, err error) {
	c.T.Helper()
	c.Check(err)
}

// csiVolume is a volume and the way in which pods use it.
type csiVolume struct {
	id         string
	capability *spec.VolumeCapability
}

func (v csiVolume) image() string   { return "default/" + path.Base(v.id) }
func (v csiVolume) staging() string { return "/var/run/staging/" + path.Base(v.id) } // /var/run is a symbolic link
func (v csiVolume) path() string    { return "/mnt/" + path.Base(v.id) }

// create makes a volume of the type ext4, xfs, raw or nfs. It restores a snapshot, unless that is empty.
func (c *csiCluster) create(name, fsType string, size int64, snapshot string) csiVolume {
	c.T.Helper()
	capability := &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{FsType: fsType}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
	}
	r := &spec.CreateVolumeRequest{
		Name: name, Parameters: map[string]string{"kind": "block"}, CapacityRange: &spec.CapacityRange{RequiredBytes: size}, VolumeCapabilities: []*spec.VolumeCapability{capability},
	}
	switch fsType {
	case "xfs":
		r.Parameters["blockSize"] = "4096"
	case "raw":
		capability.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
	case "nfs":
		r.Parameters = map[string]string{"kind": "shared", "volume": "main", "gid": "2000"}
		capability.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	}
	if snapshot != "" {
		r.VolumeContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: snapshot}}}
	}
	reply, err := c.CreateVolume(c.Ctx, r)
	c.Check(err)
	return csiVolume{reply.Volume.VolumeId, capability}
}

// csiNode is a guest that runs `ashlar csi node`.
type csiNode struct {
	*Guest
	spec.NodeClient
	c      *csiCluster
	id     string
	plugin *Job
}

// boot starts a node. Its I/O fails after it has had no iSCSI session for the given number of seconds.
func (c *csiCluster) boot(name, replacementTimeout string) *csiNode {
	n := &csiNode{Guest: Boot(c.T, name, Options{MemoryMiB: 1024}), c: c}
	// The driver must override the host's settings for other targets.
	initiate(n.Guest, chap()+"node.startup = automatic\nnode.session.timeo.replacement_timeout = "+replacementTimeout)
	n.Run("modprobe -a nfsv4 xfs")
	n.Put(harness.Binary(), "/tmp/ashlar")
	n.Start("systemd-socket-activate -l %s:9000 /lib/systemd/systemd-socket-proxyd /run/csi.sock", n.Address)
	n.NodeClient = spec.NewNodeClient(c.dial(n.Address + ":9000"))
	n.startPlugin()
	return n
}

func (n *csiNode) startPlugin() {
	// As in the chart, the driver has its own mount namespace with propagation in both directions.
	n.plugin = n.Start("mount --make-rshared /; echo $$ >/run/csi.pid; exec unshare --mount --propagation unchanged /tmp/ashlar csi node --endpoint unix:///run/csi.sock --node-name %s 2>/dev/ttyS0", n.Name)
	harness.EventuallySucceeds(n.t, "the node service answers", func() error {
		info, err := n.NodeGetInfo(n.c.Ctx, nil)
		n.id = info.GetNodeId()
		return err
	})
}

func (n *csiNode) killPlugin() {
	n.Run("kill -KILL $(cat /run/csi.pid)")
	n.plugin.Status(slow)
}

func (n *csiNode) attach(v csiVolume) map[string]string {
	n.t.Helper()
	reply, err := n.c.ControllerPublishVolume(n.c.Ctx, &spec.ControllerPublishVolumeRequest{VolumeId: v.id, NodeId: n.id, VolumeCapability: v.capability})
	n.c.Check(err)
	return reply.PublishContext
}

func (n *csiNode) detach(v csiVolume) {
	n.t.Helper()
	n.c.ok(n.c.ControllerUnpublishVolume(n.c.Ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: v.id, NodeId: n.id}))
}

func (n *csiNode) stage(v csiVolume, published map[string]string) error {
	n.Run("mkdir -p %s", v.staging())
	_, err := n.NodeStageVolume(n.c.Ctx, &spec.NodeStageVolumeRequest{VolumeId: v.id, PublishContext: published, StagingTargetPath: v.staging(), VolumeCapability: v.capability})
	return err
}

func (n *csiNode) publish(v csiVolume, target string, readOnly bool) error {
	_, err := n.NodePublishVolume(n.c.Ctx, &spec.NodePublishVolumeRequest{
		VolumeId: v.id, PublishContext: n.attach(v), StagingTargetPath: v.staging(), TargetPath: target, VolumeCapability: v.capability, Readonly: readOnly,
	})
	return err
}

func (n *csiNode) unpublish(v csiVolume, target string) {
	n.t.Helper()
	n.c.ok(n.NodeUnpublishVolume(n.c.Ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: v.id, TargetPath: target}))
}

// mount makes the calls that start a pod.
func (n *csiNode) mount(v csiVolume) {
	n.t.Helper()
	n.c.Check(n.stage(v, n.attach(v)))
	n.c.Check(n.publish(v, v.path(), false))
}

// unmount makes the node's calls that follow the end of a pod.
func (n *csiNode) unmount(v csiVolume) {
	n.t.Helper()
	n.unpublish(v, v.path())
	// The kubelet unstages a volume only if no other mount has the same device number and root.
	if same := n.Run(`awk -v dir=%s '{id[$5] = $3 $4} END {for (m in id) if (m != dir && dir in id && id[m] == id[dir]) print m}' /proc/1/mountinfo`,
		strings.TrimPrefix(v.staging(), "/var")); same != "" {
		n.t.Errorf("the kubelet would take %s for a mount of %s", same, v.id)
	}
	n.c.ok(n.NodeUnstageVolume(n.c.Ctx, &spec.NodeUnstageVolumeRequest{VolumeId: v.id, StagingTargetPath: v.staging()}))
	n.Run("rmdir %s", v.staging())
}

// wantClean checks that no mount, session or iSCSI record is left.
func (n *csiNode) wantClean() {
	n.t.Helper()
	if left := n.Run("grep csi- /proc/mounts; ls /sys/class/iscsi_session; find /etc/iscsi /var/lib/iscsi -name '*ashlar*'"); left != "" {
		n.t.Errorf("%s still has:\n%s", n.Name, left)
	}
}
