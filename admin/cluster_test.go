package admin_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

// cluster is a local cluster of three nodes, each of which has all three roles.
type cluster struct {
	*harness.Fixture
	conn *admin.Conn
}

// The subtests share one cluster and run in order. They also run the examples, which have no output
// for go test to check.
func TestWorkflowsOnACluster(t *testing.T) {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up("--nodes", "3", "--replicas", "2", "--gateways", "3", "--s3") // a node is decommissioned
	t.Setenv("ASHLAR_CLUSTER", f.ClientFile())
	t.Chdir(t.TempDir())
	conf, err := admin.LoadConfig("")
	f.Check(err)
	conf.Name, conf.Command, conf.Timeout = "tester", "the test", harness.HangTimeout
	conn, err := admin.ConnectConfig(conf)
	f.Check(err)
	defer conn.Close()

	for _, step := range []struct {
		name string
		run  func(cluster, *testing.T)
	}{
		{"session", cluster.testSession},
		{"volumes and pools", cluster.testVolumesAndPools},
		{"gateway configuration", cluster.testGatewayConfiguration},
		{"unresponsive gateway", cluster.testUnresponsiveGateway},
		{"keys", cluster.testKeys},
		{"provisioning key", cluster.testProvisioningKey},
		{"buckets", cluster.testBuckets},
		{"objects in the trash", cluster.testObjectsInTheTrash},
		{"explain and scrub", cluster.testExplainAndScrub},
		{"transfer the leadership", cluster.testTransferLeader},
		{"remove a node", cluster.testRemoveNode},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			sub := *f
			sub.T = t
			step.run(cluster{&sub, conn}, t)
		})
		if !passed {
			return
		}
	}
}

func wantKind(t *testing.T, action string, err error, kind ashlar.Kind) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Errorf("%s: got %v, want %v", action, err, kind)
	}
}

func (c cluster) status() *report.Status {
	st, err := c.conn.Status(c.Ctx)
	c.Check(err)
	return st
}

func (c cluster) testSession(t *testing.T) {
	sessions := func() int {
		return len(slices.DeleteFunc(c.status().Sessions, func(s report.SessionState) bool { return s.Name != "tester" }))
	}
	ExampleConn_Status()
	if n := sessions(); n != 0 {
		t.Errorf("%d sessions before the first change", n)
	}
	var changes sync.WaitGroup
	for _, name := range []string{"a", "b", "c"} {
		changes.Go(func() {
			if err := c.conn.CreateVolume(c.Ctx, name, admin.VolumeOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	if changes.Wait(); sessions() != 1 {
		t.Errorf("%d sessions after concurrent changes", sessions())
	}
	logged := 0
	for e, err := range c.conn.Events(c.Ctx, admin.EventQuery{Kinds: []string{"volume"}}) {
		if c.Check(err); e.Host == "tester" && e.Command == "the test" {
			logged++
		}
	}
	if logged != 3 {
		t.Errorf("the event log has %d of the 3 changes", logged)
	}
}

func (c cluster) testVolumesAndPools(t *testing.T) {
	ctx, conn := c.Ctx, c.conn
	pool := func() report.PoolStatus {
		pools := c.status().Pools
		return pools[slices.IndexFunc(pools, func(p report.PoolStatus) bool { return p.Name == "fast" })]
	}
	c.Check(conn.CreatePool(ctx, "fast", admin.PoolOptions{Labels: []string{"ssd"}}))
	c.Check(conn.UpdatePool(ctx, "fast", admin.PoolOptions{RepairAfter: time.Hour}))
	if p := pool(); p.Replicas != 2 || p.WriteMin != 1 || p.Domain != "node" || len(p.Labels) != 1 || p.Repair.After != 3600 {
		t.Errorf("pool with defaults: %+v", p)
	}
	c.Check(conn.UpdatePool(ctx, "fast", admin.PoolOptions{Labels: []string{}}))
	if p := pool(); len(p.Labels) != 0 {
		t.Errorf("labels after their removal: %q", p.Labels)
	}

	c.Check(conn.CreateVolume(ctx, "scratch", admin.VolumeOptions{Pool: "fast"}))
	c.Check(conn.UpdateVolume(ctx, "scratch", admin.VolumeChange{Rename: "tmp"}))
	if v, err := conn.Volume(ctx, "tmp"); err != nil || v.Pool != "fast" || v.ChunkSize != ashlar.DefaultPolicy.ChunkSize {
		t.Errorf("renamed volume: %+v, %v", v, err)
	}
	wantKind(t, "create a volume twice", conn.CreateVolume(ctx, "tmp", admin.VolumeOptions{}), ashlar.Exist)
	wantKind(t, "create a volume with a bad name", conn.CreateVolume(ctx, "a b", admin.VolumeOptions{}), ashlar.Invalid)
	wantKind(t, "delete a pool in use", conn.DeletePool(ctx, "fast"), ashlar.Busy)
	c.Check(conn.DeleteVolume(ctx, "tmp", false))
	c.Check(conn.DeletePool(ctx, "fast"))
}

func (c cluster) testGatewayConfiguration(t *testing.T) {
	Example()
	if out := c.Ashlar("export", "list"); !strings.Contains(out, "projects:/") || !strings.Contains(out, "10.0.0.0/8") {
		t.Errorf("the exports are:\n%s", out)
	}
	c.Check(admin.RemoveExport(c.Ctx, c.conn, "projects", "/")) // frees the NFS port of this machine
	if clients, err := c.conn.ExportClients(c.Ctx); len(clients) != 0 || err != nil {
		t.Errorf("NFS clients: %v, %v", clients, err)
	}
	wantKind(t, "evict an unknown NFS client", c.conn.EvictExportClient(c.Ctx, 999999), ashlar.NotExist)

	c.Ashlar("image", "create", "disk1", "--size", "1MiB")
	ExampleTargetStore_Change()
	c.Eventually("a gateway owns the image", func() bool {
		all, err := c.conn.GatewayInfos(c.Ctx)
		c.Check(err)
		return slices.ContainsFunc(all, func(g admin.GatewayInfo) bool { return slices.Contains(g.Images, "default/disk1") })
	})
}

// The test plays a gateway that has its session but does not respond.
func (c cluster) testUnresponsiveGateway(t *testing.T) {
	sdk, err := client.Dial(c.Ctx, c.ClientFile())
	c.Check(err)
	defer func() { c.Check(sdk.Close(c.Ctx)) }()
	const target = "iqn.2026-01.com.example:mute"
	c.Ashlar("target", "create", target, "--id", "77")
	lock, err := sdk.Lock(c.Ctx, state.GatewayLocks+"mute", client.EX)
	c.Check(err)
	c.Check(admin.ChangeGateway(c.Ctx, c.conn, "mute", func(g *admin.Gateway) { g.Name, g.Away = "mute", true }))
	waits := map[string]func(context.Context) error{
		"AwaitExports":       c.conn.AwaitExports,
		"AwaitTargets":       func(ctx context.Context) error { return c.conn.AwaitTargets(ctx, &admin.Targets{}) },
		"WaitGatewayDrained": func(ctx context.Context) error { return c.conn.WaitGatewayDrained(ctx, "mute") },
	}
	for name, wait := range waits {
		ctx, cancel := context.WithTimeout(c.Ctx, time.Second)
		if wait(ctx) == nil {
			t.Errorf("%s succeeds while the gateway can still serve clients", name)
		}
		cancel()
	}
	for _, command := range []string{"target delete 77", "tgtadm --mode target --op delete --tid 77", "tgt-admin --delete " + target} {
		if _, err := c.Try(strings.Fields(command)...); err == nil || !strings.Contains(err.Error(), "gateway mute does not respond") {
			t.Errorf("%s, while the gateway may have initiators: %v", command, err)
		}
	}
	c.Check(lock.Unlock(c.Ctx))
	c.Ashlar("target", "delete", target)
	for _, wait := range waits {
		c.Check(wait(c.Ctx))
	}
	if err := c.conn.RequireEncryption(c.Ctx, true); err == nil || !strings.Contains(err.Error(), "gateway mute is down") {
		t.Errorf("requiring encryption while a gateway is stopped: %v", err)
	}
	c.Check(c.conn.ForgetGateway(c.Ctx, "mute"))
}

func (c cluster) testKeys(t *testing.T) {
	ExampleConn_CreateKey()
	web, err := admin.Connect("web.toml")
	c.Check(err)
	defer web.Close()
	wantKind(t, "create a volume with a read-only key", web.CreateVolume(c.Ctx, "mine", admin.VolumeOptions{}), ashlar.Permission)
	_, _, err = c.conn.CreateKey(c.Ctx, "web", admin.KeyOptions{AllVolumes: true})
	wantKind(t, "create a key twice", err, ashlar.Exist)

	r, err := c.conn.RevokeKey(c.Ctx, "web", false)
	c.Check(err)
	keys, err := c.conn.Keys(c.Ctx)
	c.Check(err)
	if k := keys[0]; !slices.Equal(r.IDs, []string{k.ID}) || k.Revoked.IsZero() || !k.ReadOnly || !slices.Equal(k.Volumes, []string{"main"}) {
		t.Errorf("revocation %+v of key %+v", r, k)
	}
	_, err = c.conn.RevokeKey(c.Ctx, "node:n3", false)
	wantKind(t, "revoke a node of the cluster", err, ashlar.Busy)
}

func (c cluster) testBuckets(t *testing.T) {
	ExampleConn_CreateBucket()
	c.Ashlar("fs", "cp", "web.toml", "main:/backups/")
	b, err := c.conn.Bucket(c.Ctx, "backups")
	c.Check(err)
	if b.Source() != "main:/backups" || b.Versioning != admin.VersioningEnabled || b.ObjectLock {
		t.Errorf("bucket: %+v", b)
	}
	keys, _, err := admin.ReadS3Keys(c.Ctx, c.conn)
	c.Check(err)
	secret, err := c.conn.Secret(c.Ctx)
	c.Check(err)
	if s, err := keys[0].Secret(secret); err != nil || len(s) != 40 {
		t.Errorf("the secret has %d characters: %v", len(s), err)
	}
	_, err = keys[0].Secret([]byte("the secret of another cluster"))
	wantKind(t, "decrypt a key with the wrong secret", err, ashlar.Auth)

	wantKind(t, "remove a bucket with a file", c.conn.RemoveBucket(c.Ctx, &b.Bucket, admin.RemoveBucketOptions{}), ashlar.NotEmpty)
	c.Check(c.conn.RemoveBucket(c.Ctx, &b.Bucket, admin.RemoveBucketOptions{KeepFiles: true}))
	_, err = c.conn.RevokeKey(c.Ctx, "restic", false)
	c.Check(err)
}

func (c cluster) testExplainAndScrub(t *testing.T) {
	c.AwaitRedundancy()
	e, err := c.conn.Explain(c.Ctx, admin.ExplainQuery{LostNodes: []string{"n1", "n2"}})
	c.Check(err)
	if len(e.Groups) == 0 || e.Lost.Groups != len(e.Groups) || e.Lost.Gone == 0 || e.Lost.Majority {
		t.Errorf("the loss of two nodes with %d groups: %+v", len(e.Groups), e.Lost)
	}
	scrubs, err := c.conn.StartScrub(c.Ctx, 0)
	c.Check(err)
	c.Check(c.conn.WaitScrub(c.Ctx, scrubs, nil))
	if len(scrubs) != 3 || slices.ContainsFunc(scrubs, func(s *admin.Scrub) bool { return s.Running || s.Damaged > 0 }) {
		t.Errorf("%d scrubs, the first is %+v", len(scrubs), scrubs[0])
	}
}

func (c cluster) testTransferLeader(*testing.T) {
	old := c.status().Leader
	c.Check(c.conn.TransferLeader(c.Ctx))
	c.Eventually("another master leads", func() bool { return c.status().Leader != old })
	c.AwaitRedundancy()
}

func (c cluster) testRemoveNode(t *testing.T) {
	wantKind(t, "wait for an unknown node", c.conn.WaitNodeDrained(c.Ctx, "nope", nil), ashlar.NotExist)
	wantKind(t, "wait for an unknown disk", c.conn.WaitDiskDrained(c.Ctx, 99, nil), ashlar.NotExist)
	ctx, conn := c.Ctx, c.conn
	_, err := conn.RemoveNode(ctx, "n9")
	wantKind(t, "remove an unknown node", err, ashlar.NotExist)
	removed, err := conn.RemoveNode(ctx, "n3")
	if !errors.Is(err, ashlar.Busy) || removed != (admin.NodeRoles{}) || !strings.Contains(admin.Hint(err), "drain") {
		t.Errorf("remove a node with data: %+v, %v, hint %q", removed, err, admin.Hint(err))
	}

	c.Check(conn.DrainGateway(ctx, "n1", true))
	c.Check(conn.DrainGateway(ctx, "n2", true))
	drained, err := conn.DrainNode(ctx, "n3")
	if !errors.Is(err, ashlar.Busy) || drained != (admin.NodeRoles{}) || slices.ContainsFunc(c.status().Nodes, func(n report.NodeStatus) bool { return n.Drain }) {
		t.Errorf("drain the last gateway: %+v, %v, nodes %+v", drained, err, c.status().Nodes)
	}
	c.Check(conn.DrainGateway(ctx, "n1", false))

	ExampleConn_DrainNode()
	_, err = conn.RemoveNode(ctx, "n3")
	wantKind(t, "remove a running node", err, ashlar.Busy)
	c.Dev("kill", "n3")
	ExampleConn_RemoveNode()
	if nodes, err := conn.Nodes(ctx); len(nodes) != 2 || err != nil {
		t.Errorf("nodes after the removal: %+v, %v", nodes, err)
	}
}
