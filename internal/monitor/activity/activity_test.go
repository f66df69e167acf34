package activity

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity/history"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// machine is a node's clock and disk in a bubble.
type machine struct {
	clock.Clock
	vfs.FS
	meter meter.Node
	ahead atomic.Int64
	full  atomic.Bool
}

func (m *machine) Now() clock.Time { return clock.Time(time.Now().UnixNano()) }
func (m *machine) Wall() int64     { return time.Now().UnixNano() + m.ahead.Load() }

func (m *machine) Create(name string) (vfs.File, error) {
	if m.full.Load() {
		return nil, syscall.ENOSPC
	}
	return m.FS.Create(name)
}

// write has a client write 1000 bytes in each of some seconds, to each machine.
func write(seconds int, took time.Duration, to ...*machine) {
	for range seconds {
		<-time.After(time.Second / 2)
		for _, m := range to {
			m.meter.Add(meter.Who{Protocol: meter.Native, Name: "writer"}, meter.Request{Op: meter.Write, Bytes: 1000, Began: meter.Now() - meter.Instant(took)})
		}
		<-time.After(time.Second / 2)
	}
	synctest.Wait()
}

// nodes answers for recorders by their addresses. Others hang.
type nodes map[string]*Recorder

func (n nodes) start(ctx context.Context, addr string, full bool) *machine {
	m := &machine{Clock: clock.Real, FS: vfs.NewMem()}
	m.full.Store(full)
	m.meter.Disk("/d").Total.Store(50)
	n[addr] = NewRecorder(Config{Meter: &m.meter, FS: m, File: "/data/history", Clock: m, Logger: slog.New(slog.DiscardHandler)})
	go n[addr].Run(ctx)
	return m
}

func (n nodes) Ask(ctx context.Context, addr string, m, reply wire.Message) error {
	if n[addr] == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	handle := n[addr].getActivity
	if _, ok := m.(*wire.GetHistory); ok {
		handle = n[addr].getHistory
	}
	answer, err := handle(ctx, &rpc.Request{Msg: m})
	if err != nil {
		return err
	}
	b, _ := wire.Encode(nil, answer)
	return wire.Decode(b, reply)
}

var gap = math.NaN()

// wantLine looks at the second line of a chart.
func wantLine(t *testing.T, p *Past, chart string, want ...float64) {
	t.Helper()
	got := p.Charts[slices.IndexFunc(p.Charts, func(c Chart) bool { return c.Name == chart })].Lines[1].Values
	if !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-3 || math.IsNaN(a) && math.IsNaN(b) }) {
		t.Errorf("%s: %v, want %v", chart, got, want)
	}
}

func TestNodesAreAddedUpAndTheSilentNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peers := nodes{}, []Peer{{"n1", "a"}, {"n2", "b"}, {"hangs", "c"}, {"away", ""}}
		a, b := n.start(t.Context(), "a", false), n.start(t.Context(), "b", false)
		write(10, time.Second, a)
		write(10, time.Second/4, a, b)
		l := Now(t.Context(), n, peers)
		if want := (Rates{Writes: 2, WriteBytes: 2000, Latency: 0.25}); l.Total.Data != want || len(l.Clients) != 1 || l.Clients[0].Rates != want ||
			l.Clients[0].Written != 30_000 || len(l.Clients[0].Nodes) != 2 || l.Disks[1].Node != "n2" || !slices.Equal(l.Silent, []string{"hangs", "away"}) {
			t.Errorf("%+v", l)
		}
		write(4, 0)
		p := History(t.Context(), n, peers, 30*time.Second, 3)
		wantLine(t, p, "throughput", gap, 1000, 2000, 0)
		wantLine(t, p, "latency", gap, 1, 0.25, gap)
		wantLine(t, p, "space", gap, 100, 100, 100)
	})
}

func TestAFullDiskAndAClockThatJumpsLeaveGapsAndNoPeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peers := nodes{}, []Peer{{"n1", "a"}}
		m := n.start(t.Context(), "a", true)
		write(10, 0, m)
		if l, p := Now(t.Context(), n, peers), History(t.Context(), n, peers, time.Minute, 6); l.Total.Data.Writes != 1 || len(p.Silent) != 1 {
			t.Errorf("without a history: %+v, silent %v", l, p.Silent)
		}
		m.full.Store(false)
		for _, ahead := range []time.Duration{0, 1000 * time.Hour, -20 * time.Second, 0} {
			m.ahead.Store(int64(ahead))
			write(10, 0, m)
		}
		wantLine(t, History(t.Context(), n, peers, 50*time.Second, 5), "throughput", gap, 1000, gap, gap, 1000, gap)
	})
}

func TestWorkThatPassesToAnotherNodeCountsOnce(t *testing.T) {
	var p period
	p.add(&history.Record{Covered: 30, Means: row{operations: 100}})
	p.add(&history.Record{Covered: 300, Means: row{operations: 90}})
	if got := p.value(operations); got != 100 {
		t.Error(got)
	}
}

func TestANodeIsAskedIfOneOfItsRolesAnswers(t *testing.T) {
	got := Peers(&wire.Status{
		Masters: []wire.MasterStatus{{Name: "n1", Addr: "a", Alive: true}},
		Nodes:   []wire.NodeStatus{{Name: "n1", Addr: "a", State: "down"}, {Name: "n2", Addr: "b", State: "silent"}},
	}, []admin.GatewayInfo{{Gateway: admin.Gateway{Name: "g", Addr: "c"}, Answers: true}})
	if !slices.Equal(got, []Peer{{"g", "c"}, {"n1", "a"}, {"n2", ""}}) {
		t.Error(got)
	}
}
