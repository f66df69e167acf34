package master

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// previousRelease returns the connections of a process that announces release 0.15.0.
func (c *cluster) previousRelease(role wire.Role, name string) *rpc.Client {
	cl := rpc.NewClient(rpc.Identity{
		Cluster: testCluster, Role: role, Name: name, Incarnation: 8, Secret: testSecret,
		Build: &wire.Build{Minor: 15, Capability: wire.MinPeerCapability},
	}, rpc.ClientOptions{Dial: c.net.Dial})
	c.t.Cleanup(cl.Close)
	return cl
}

// restartUnconverted restarts the only master with the upgrade records of an unfinished upgrade to 0.15.0.
func (c *cluster) restartUnconverted() {
	c.change(func(tx meta.Tx, _ *meta.Env) error {
		tx.Delete(key.Capability())
		tx.Delete(key.Migrations())
		return nil
	})
	c.stop("m1")
	c.start(c.peer("m1"))
}

func (c *cluster) activeCapability() wire.Capability {
	c.t.Helper()
	active, err := leader.Query(c.leader().master, key.ActiveCapability)
	if err != nil {
		c.t.Fatal(err)
	}
	return active
}

func TestALeaderConvertsOlderMetadataAlthoughStoppedNodesAreOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn := c.dial("admin")
		c.do(conn, put("gateway/stopped", 0), &wire.DocumentsReply{})
		c.restartUnconverted()
		c.makeVolume(conn)
		if pending, err := leader.Query(c.leader().master, upgrade.Pending); pending || err != nil {
			t.Errorf("the leader has served before the conversion: %v", err)
		}
		if st := c.status(); !st.Upgrade.Finished {
			t.Errorf("the upgrade is not finished: %+v", st.Upgrade)
		}
	})
}

func TestALeaderConvertsNothingWhileAnOutdatedNodeRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn, addr := c.dial("mount"), c.peer("m1").Addr
		session, _, err := conn.WaitSession(c.ctx())
		if err != nil {
			t.Fatal(err)
		}
		c.restartUnconverted()
		node, client := c.previousRelease(wire.RoleNode, "old"), c.previousRelease(wire.RoleClient, "command")
		var active wire.ActiveCapability
		ask := func(from *rpc.Client) error { return from.Call(c.ctx(), addr, &wire.GetCapability{}, &active) }
		eventually(t, "the leader names the node", func() bool {
			err := ask(node)
			return errors.Is(err, ashlar.NotReady) && strings.Contains(err.Error(), "run 0.16.0: old;")
		})
		applied := c.leader().master.store.Applied()
		advance(time.Minute)
		if err := ask(client); !errors.Is(err, ashlar.NotReady) || c.activeCapability() != 0 || c.leader().master.store.Applied() != applied {
			t.Fatalf("the leader has served or changed the metadata: %v", err)
		}

		node.Close()
		eventually(t, "the leader serves", func() bool { return ask(client) == nil })
		if active.Capability != wire.BaseCapability {
			t.Errorf("capability %d is active", active.Capability)
		}
		if err := conn.DoIn(c.ctx(), session, root, &wire.SetVolume{Name: "v"}, &wire.VolumeReply{}); err != nil {
			t.Errorf("the session has not outlasted the pause: %v", err)
		}
		if err := ask(c.previousRelease(wire.RoleNode, "old")); !errors.Is(err, ashlar.Version) {
			t.Errorf("an outdated node gets %v, want a refusal", err)
		}
	})
}

func TestALaterCapabilityIsActivatedWhenAllNodesHaveIt(t *testing.T) {
	needing := put("feature", 0)
	for name, activate := range map[string]func(*cluster) error{
		"by a request that needs it": func(c *cluster) error {
			return c.dial("user").Do(c.ctx(), root, needing, &wire.DocumentsReply{})
		},
		"by upgrade finish": func(c *cluster) error { return c.adminConn().FinishUpgrade(c.ctx()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, nil)
				c.startAll()
				c.leader().master.core.Load().table[needing.Kind()].Needs = func(m wire.Message) wire.Capability {
					if m.(*wire.PutDocuments).Documents[0].Name == "feature" {
						return wire.LatestCapability
					}
					return 0
				}
				conn, gateway := c.dial("admin"), new(wire.DocumentsReply)
				c.do(conn, put("gateway/old", 0), gateway)
				c.change(func(tx meta.Tx, _ *meta.Env) error {
					key.StoreNumber(tx, key.Capability(), uint64(wire.LatestCapability-1))
					return nil
				})
				if err := activate(c); !errors.Is(err, ashlar.Version) || !strings.Contains(err.Error(), "old (release unknown)") {
					t.Fatalf("got %v, want a refusal that names the node", err)
				}
				c.do(conn, &wire.PutDocuments{Documents: []wire.Document{{Name: "gateway/old", Version: gateway.Revision, Delete: true}}}, gateway)
				if err := activate(c); err != nil || c.activeCapability() != wire.LatestCapability {
					t.Errorf("capability %d is active: %v", c.activeCapability(), err)
				}
			})
		})
	}
}

func TestAdviceDuringAnUpgradeNodeByNodeLeadsToAHealthyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		a := c.administrator()

		c.stop("m3")
		old := c.previousRelease(wire.RoleNode, "m3")
		if err := old.Call(c.ctx(), c.peer(c.leader().master.cfg.Name).Addr, &wire.GetCapability{}, &wire.ActiveCapability{}); !errors.Is(err, ashlar.Version) {
			t.Fatalf("an outdated node gets %v, want a refusal", err)
		}
		a.Problem(wire.ProblemNodeOutdated, "node m3 is refused.*\nupgrade the node, and restart it")
		old.Close()
		c.start(c.peer("m3"))
		a.Healthy()

		c.change(func(tx meta.Tx, _ *meta.Env) error {
			key.StoreNumber(tx, key.Capability(), uint64(wire.LatestCapability-1))
			return nil
		})
		a.Problem(wire.ProblemUpgradeUnfinished, "run `ashlar upgrade finish`")
		if err := c.adminConn().FinishUpgrade(c.ctx()); err != nil {
			t.Fatal(err)
		}
		a.Healthy()
	})
}

func TestAClientOfThePreviousReleaseCannotRemoveASettingOfThisRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		current := c.dial("current")
		previous := c.dialConfig(masterconn.Config{RPC: c.previousRelease(wire.RoleClient, "previous"), Name: "previous"})
		const unset, set, changed, removed = `{"a":1,"b":false}`, `{"a":1,"b":true}`, `{"a":2,"b":true}`, `{"a":1}`
		type write struct {
			by      *masterconn.Conn
			value   string // empty deletes the record
			refused bool
		}
		for name, writes := range map[string][]write{
			"s3key/newer":       {{current, set, false}, {previous, removed, true}, {current, removed, false}},
			"bucket/older":      {{previous, set, false}, {previous, removed, false}},
			"smb/share/unset":   {{current, unset, false}, {previous, removed, false}},
			"smb/share/known":   {{current, set, false}, {previous, changed, false}, {previous, removed, false}},
			"bucket/rewritten":  {{previous, removed, false}, {current, set, false}, {previous, removed, true}},
			"export/deleted":    {{current, set, false}, {previous, removed, true}, {previous, "", false}},
			"image/pool/name":   {{current, set, false}, {previous, removed, false}},
			"image-target/p/n/": {{current, set, false}, {previous, removed, false}},
			"backup-state/job":  {{current, set, false}, {previous, removed, false}},
			"of-a-program":      {{current, set, false}, {previous, removed, false}},
		} {
			var stored wire.DocumentsReply
			for n, w := range writes {
				doc := wire.Document{Name: name, Version: stored.Revision, Value: []byte(w.value), Delete: w.value == ""}
				err := w.by.Do(c.ctx(), root, &wire.PutDocuments{Documents: []wire.Document{doc}}, &stored)
				if (err != nil) != w.refused || err != nil && !strings.Contains(err.Error(), "setting b, which a later release has stored; use release 0.16.0") {
					t.Errorf("%s, write %d: got %v, want a refusal: %t", name, n, err, w.refused)
				}
			}
		}
	})
}

func TestAClientOfThePreviousReleaseCannotCreateOrRevokeAnS3Key(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		previous := c.dialConfig(masterconn.Config{RPC: c.previousRelease(wire.RoleClient, "previous"), Name: "previous"})
		var stored wire.DocumentsReply
		put := func(by *masterconn.Conn, value string) error {
			doc := wire.Document{Name: wire.S3KeyDocuments + "app", Version: stored.Revision, Value: []byte(value), Delete: value == ""}
			return by.Do(c.ctx(), root, &wire.PutDocuments{Documents: []wire.Document{doc}}, &stored)
		}
		const refusal = "cannot create or revoke S3 keys"
		if err := put(previous, `{"a":1}`); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Fatalf("create: got %v, want %q", err, refusal)
		}
		if err := put(c.dial("current"), `{"a":1}`); err != nil {
			t.Fatal(err)
		}
		if err := put(previous, `{"a":2}`); err != nil {
			t.Fatalf("change: %v", err)
		}
		if err := put(previous, ""); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Fatalf("revoke: got %v, want %q", err, refusal)
		}
	})
}
