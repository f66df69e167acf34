package master

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheNextLeaderCompletesTheCountOfOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, lasting)
		c.startAll()
		conn := c.dial("desk:1")
		root := c.makeVolume(conn)
		for n := range 10 {
			c.do(conn, &wire.SetAttr{Inode: c.mkdir(conn, root, fmt.Sprint(n)).Inode, Valid: wire.SetUID, UID: 7}, &wire.Entry{})
		}
		set := &wire.SetOwnerQuota{Root: root, Owner: wire.QuotaOwner{ID: 7}, Set: wire.QuotaInodes, Inodes: 20}
		c.change(func(tx meta.Tx, _ *meta.Env) error { // this wakes no task
			if _, _, _, err := namespace.Evaluate(tx, &namespace.Env{}, &namespace.Call{Cred: &ashlar.Cred{}, Body: set}); err != nil {
				return err
			}
			_, err := namespace.CountOwners(tx, 4)
			return err
		})
		c.kill(c.leader().name)
		<-time.After(time.Minute)
		var r wire.OwnerQuotas
		c.do(conn, &wire.GetOwnerQuotas{Inode: root, All: true}, &r)
		if r.Uncounted != 0 || len(r.List) != 3 || r.List[1].Inodes != 10 {
			t.Errorf("got %+v", r)
		}

		c.do(conn, set, &wire.Empty{})
		c.do(conn, &wire.SetOwnerQuota{Root: root, Owner: set.Owner, Set: wire.QuotaRemove}, &wire.Empty{})
		var got []string
		for _, e := range eventsOf(c.asker(), wire.EventQuota) {
			got = append(got, e.Subject+" "+e.What)
		}
		if want := []string{"vol:/ changed: user 7, inodes 20", "vol:/ removed: user 7"}; !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
	})
}

// A mount of 0.1.0 sends files of up to 1 MiB after their close, and does not say so.
func TestAUserQuotaDropsNoFileThatAnOldMountHasClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, lasting)
		c.startAll()
		id := rpc.Identity{Cluster: testCluster, Role: wire.RoleClient, Name: "new:1", Incarnation: 7, Secret: testSecret, Features: wire.FeatureSnapshots}
		client := rpc.NewClient(id, rpc.ClientOptions{Dial: c.net.Dial})
		t.Cleanup(client.Close)
		old, current := c.dial("old:1"), c.dialConfig(masterconn.Config{RPC: client, Name: id.Name})
		dir := c.makeVolume(current)
		c.do(current, &wire.SetOwnerQuota{Root: dir, Owner: wire.QuotaOwner{ID: 7}, Set: wire.QuotaBytes, Bytes: 10}, &wire.Empty{})
		refused := func(conn *masterconn.Conn, name string, size uint64) bool {
			var e wire.Entry
			if err := conn.Do(c.ctx(), ashlar.Cred{UID: 7, Checked: true}, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile}, &e); err != nil {
				t.Fatal(err)
			}
			err := conn.Do(c.ctx(), root, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: size}, &wire.Entry{})
			if err != nil && ashlar.KindOf(err) != ashlar.Quota {
				t.Fatal(err)
			}
			return err != nil
		}
		if refused(old, "small", 1<<20) {
			t.Error("an old mount has lost a closed file")
		}
		if !refused(old, "large", 1<<20+1) || !refused(current, "open", 1) {
			t.Error("a file whose close waits has exceeded the quota")
		}
		c.do(current, &wire.SetQuota{Inode: dir, Set: wire.QuotaBytes, Bytes: 10}, &wire.Empty{})
		if !refused(old, "limited", 1) {
			t.Error("an old mount has exceeded the quota of the volume")
		}
	})
}
