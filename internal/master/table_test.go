package master

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// dataChanges are the changes that applications cause. They need no row in the operation table.
const dataChanges = `CloneTemporary SetAttr Make Link Remove Rename SetXattr RemoveXattr Reserve Commit Commits Grow Accessed Journal JournalCommit
	Replay ReserveInodes Clone CloneInto CloneTogether SetImageWriter SetLock SetName DelegateLocks ReturnLocks ReclaimLocks
	TakeNFSClient ExpireNFSClient WatchVolume
	StageFiles PutObject DeleteObject ExpireObject SetObject SetObjectACL BeginUpload ClaimPart CommitPart AbortUpload ImportEntry ImportObject RestoreObject`

func TestEveryAdministrativeChangeHasAHandlerAndAnAuditRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn, rows := c.dial("admin"), c.leader().master.core.Load().table
		for _, kind := range slices.Sorted(slices.Values(wire.Kinds())) {
			m, op := wire.New(kind), rows[kind]
			switch {
			case !wire.Changes(m):
				if op != nil && (op.Serve == nil && op.InSession == nil || op.Audit != nil) {
					t.Errorf("%T has no handler, or must be registered as a change", m)
				}
			case op == nil && slices.Contains(strings.Fields(dataChanges), reflect.TypeOf(m).Elem().Name()):
			case op == nil || op.Audit == nil:
				t.Errorf("%T needs a row with an audit rule", m)
			case strings.HasSuffix(fmt.Sprintf("%T", m), "NFSClient"), kind == (&wire.PutNFSEntries{}).Kind(): // only for an NFS client
			case errors.Is(conn.Do(c.ctx(), root, m, nil), ashlar.Unsupported):
				t.Errorf("nothing evaluates %T", m)
			}
		}
	})
}

func TestATaskThatKeepsFailingIsAHealthProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		c := newCluster(t, 1, beforeRead(func(k []byte) error {
			if failing.Load() && key.KindOf(k) == key.KindRecount {
				return ashlar.IO
			}
			return nil
		}))
		c.startAll()
		a := c.administrator()
		failing.Store(true)
		advance(leader.FailingAfter)
		a.Problem(wire.ProblemTaskFailing, "unable to recalculate quota usage for 1m.*\n.*log of node m1 and restart")
		c.stop("m1")
		failing.Store(false)
		c.start(c.peer("m1"))
		a.Healthy(wire.ProblemMastersCount)
	})
}

func TestAPrimaryThatKeepsRefusingWorkIsAHealthProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server, conn, a := c.fakeServer("s1", 1, 1), c.dial("client"), c.administrator()
		e := c.makeFile(conn, c.makeVolume(conn), "f")
		c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: 10000}, e)
		respond := func(err error) {
			for _, m := range []wire.Message{&wire.Cut{}, &wire.DeleteLayers{}} {
				server.handle(m.Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return nil, err })
			}
		}
		respond(ashlar.IO)
		c.begin(conn, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: 5000}, &wire.Entry{})
		c.change(func(tx meta.Tx, _ *meta.Env) error {
			key.Store(tx, key.Deletion(e.Object.Layer+1000), &namespace.Deletion{Groups: e.Object.Layout.Segments[0].Groups})
			return nil
		})
		advance(leader.FailingAfter)
		a.Problem(wire.ProblemTaskFailing, "continue pending truncations .*: placement group")
		a.Problem(wire.ProblemTaskFailing, "remove deleted data .*: placement group")
		respond(nil)
		a.Healthy(wire.ProblemMastersCount, wire.ProblemPoolOneReplica)
	})
}
