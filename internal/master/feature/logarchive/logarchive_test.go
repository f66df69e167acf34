package logarchive

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

// cluster is a leader whose four nodes have one disk each. The address of a node is its number.
type cluster struct {
	*leadertest.Leader
	t                  *testing.T
	a                  *Archiver
	logs               map[string]*backupfile.Log
	failing            sync.Map // by address
	applied, compacted atomic.Uint64
}

var addrs = []string{"1", "2", "3", "4"}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Leader: leadertest.New(t), t: t, logs: map[string]*backupfile.Log{}}
	for _, addr := range addrs {
		c.logs[addr] = &backupfile.Log{FS: vfs.NewMem(), Path: "/log", Limit: 1 << 30, Fits: func(uint64) bool { return true }}
	}
	c.applied.Store(10)
	c.a = New(c, c)
	(&leader.Runner{Leader: c, Ready: func() bool { return true }}).Start(c.a.Feature().Tasks[0])
	c.ok(c.a.BeginBackup(t.Context(), nil))
	return c
}

func (c *cluster) ok(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) Position() wire.Position { return wire.Position{Term: 1, Index: c.applied.Load()} }

func (c *cluster) Committed(lo, hi, _ uint64) (entries []consensus.Entry) {
	for i := lo; i <= hi && lo > c.compacted.Load(); i++ {
		entries = append(entries, consensus.Entry{Index: i, Term: 1})
	}
	return entries
}

func (c *cluster) Placement() (*placement.View, error) {
	v := &placement.View{Nodes: map[ashlar.NodeID]*placement.Node{}, Disks: map[ashlar.DiskID]*placement.Disk{}}
	for i, addr := range addrs {
		n, d := ashlar.NodeID(i+1), ashlar.DiskID(i+1)
		v.Nodes[n] = &placement.Node{ID: n, Name: addr, Addr: addr, Up: true}
		v.Disks[d] = &placement.Disk{ID: d, UUID: wire.UUID{byte(d)}, Node: n, Attached: true}
	}
	return v, nil
}

func (c *cluster) Call(_ context.Context, addr string, request, reply wire.Message) (err error) {
	if _, ok := request.(*wire.ListLogs); ok {
		ranges, err := c.logs[addr].Ranges()
		reply.(*wire.LogList).Disks = []wire.DiskLog{{Ranges: ranges}}
		return err
	}
	if _, fails := c.failing.Load(addr); fails {
		return ashlar.IO
	}
	result := reply
	switch q := request.(type) {
	case *wire.AppendLog:
		result, err = c.logs[addr].Append(q)
	case *wire.ReadLog:
		result, err = c.logs[addr].Read(q.History, q.From)
	}
	if err == nil {
		reflect.ValueOf(reply).Elem().Set(reflect.ValueOf(result).Elem())
	}
	return err
}

// truncate commits an entry and sends its request. It returns the delay, and whether the entry was archived by then.
func (c *cluster) truncate() (delay time.Duration, archived bool) {
	index, began := c.applied.Add(1), time.Now()
	c.ok(c.a.ForLayerChanges().Call(c.t.Context(), "primary", &wire.Cut{}, &wire.Empty{}))
	p := c.a.Positions()
	_, newest := backupfile.FindLogs(c.t.Context(), c.Call, addrs).Extent(0, 10)
	if p.Required.Index != index || p.Unarchived != (newest < index) {
		c.t.Errorf("entry %d was sent with the positions %+v and an archive up to %d", index, p, newest)
	}
	return time.Since(began), newest == index
}

func (c *cluster) statusAfter(d time.Duration) *report.MetadataArchiveStatus {
	c.ok(c.Wait(c.t.Context(), nil, d))
	synctest.Wait()
	return c.a.Status()
}

func TestAFailedDiskIsReplacedWithoutDelayingATruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for range 3 {
			if delay, archived := c.truncate(); delay > 0 || !archived {
				t.Errorf("the truncation waited for %v; archived: %v", delay, archived)
			}
			synctest.Wait()
			c.failing.Store("1", true)
		}
		c.applied.Add(1)
		if s := c.statusAfter(time.Second); fmt.Sprint(s.Disks) != "[2: 3: 4:]" || s.Lag != 0 || c.a.NeedsBackup() {
			t.Errorf("the status is %+v", s)
		}
		if b, err := backupfile.FindLogs(t.Context(), c.Call, addrs).Read(t.Context(), 0, 11); b == nil || b.Next() != 15 {
			t.Errorf("a restore reads %+v, %v", b, err)
		}
	})
}

func TestAnUnwritableArchiveDelaysOnlyOneRequestAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for _, addr := range addrs {
			c.failing.Store(addr, true)
		}
		for _, want := range []time.Duration{gateTimeout, 0, 0} {
			if delay, archived := c.truncate(); delay != want || archived {
				t.Errorf("the truncation waited for %v, want %v; archived: %v", delay, want, archived)
			}
		}
		c.compacted.Store(12)
		c.failing.Clear()
		if s := c.statusAfter(2 * gapAfter); s.State != report.ArchiveGap || s.Index != 10 || !c.a.NeedsBackup() {
			t.Errorf("without the entries 11 and 12, the status is %+v", s)
		}
		c.ok(c.a.EndBackup(t.Context(), c.applied.Load()))
		if _, archived := c.truncate(); !archived || c.statusAfter(time.Second).State != report.ArchiveOK || c.a.NeedsBackup() {
			t.Errorf("after a backup, the status is %+v", c.a.Status())
		}
	})
}

func TestHeldCleanupStopsDeletionsButNoTruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.MustChange(func(tx meta.Tx) error { key.StoreMark(tx, key.CleanupHold()); return nil })
		remove := func() error {
			return c.a.ForCleanup().Call(t.Context(), "primary", &wire.DeleteLayers{}, &wire.Empty{})
		}
		if c.truncate(); !errors.Is(remove(), errCleanupHeld) {
			t.Error("a deletion was sent")
		}
		_, err := c.a.releaseCleanup(t.Context(), &rpc.Request{})
		c.ok(errors.Join(err, remove()))
	})
}
