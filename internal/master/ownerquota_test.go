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
			if _, _, _, err := meta.Namespace.Evaluate(tx, &namespace.Env{}, &namespace.Call{Cred: &ashlar.Cred{}, Body: set}); err != nil {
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
