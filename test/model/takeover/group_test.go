package takeover

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
)

// formerReplicas says how the replicas behave that have left the in-sync set.
type formerReplicas int

const (
	unasked formerReplicas = iota // a request to them is an error
	answering
	unreachable
)

// group runs the replicas of some disks without concurrency. It is their Host and their Scheduler.
type group struct {
	replicas []*replica.Replica
	former   formerReplicas
	disks    []disk
	nonce    uint64
	tasks    []func()
	// timeout ends the wait for a replica that does not answer.
	timeout func()
	err     error
}

// start opens the replicas, and lets one take over. Its terms get a nonce.
func start(disks []disk, primary int, epoch ashlar.Epoch, nonce uint64, former formerReplicas) *group {
	g := &group{disks: disks, nonce: nonce, former: former}
	config := ashlar.Group{Epoch: epoch}
	for i := range disks {
		r, err := replica.Open(replica.Config{ID: ashlar.DiskID(i + 1), Disk: &disks[i], Host: g, Scheduler: g})
		if err != nil {
			panic(err)
		}
		j := (primary + i) % len(disks)
		member := ashlar.Member{Disk: ashlar.DiskID(j + 1), State: ashlar.InSync}
		if disks[j].left != 0 {
			member.State = ashlar.Offline
		}
		g.replicas, config.Members = append(g.replicas, r), append(config.Members, member)
	}
	for _, r := range g.replicas {
		r.Configure(config)
	}
	var err error
	for serves := false; !serves && g.runTask(); serves = err == nil {
		err = g.replicas[primary].Cut(epoch, protocol.Cut{Layer: 1}) // this changes nothing
	}
	g.err = cmp.Or(g.err, err)
	return g
}

func (g *group) runTask() bool {
	if len(g.tasks) == 0 {
		return false
	}
	f := g.tasks[0]
	g.tasks = g.tasks[1:]
	f()
	return true
}

func (g *group) Go(f func())    { g.tasks = append(g.tasks, f) }
func (g *group) Now() time.Time { return time.Time{} }
func (g *group) Random() uint64 { return g.nonce }

func (g *group) After(d time.Duration, f func()) func() bool {
	if d > time.Second {
		g.timeout = f
	}
	return func() bool { return true }
}

func (g *group) Wait(ctx context.Context, done <-chan struct{}) {
	for ctx.Err() == nil {
		select {
		case <-done:
			return
		default:
		}
		if timeout := g.timeout; timeout != nil {
			g.timeout = nil
			timeout()
		} else if !g.runTask() {
			panic("the takeover waits for ever")
		}
	}
}

func (g *group) Call(_ context.Context, disk ashlar.DiskID, request protocol.Request) (*protocol.Reply, error) {
	if g.disks[disk-1].left != 0 && g.former != answering {
		if g.former == unasked {
			g.err = fmt.Errorf("disk %d was asked without a reason", disk)
		}
		return nil, ashlar.Unreachable
	}
	return g.replicas[disk-1].Handle(request)
}

func (g *group) Report(_ context.Context, r replica.Report) error {
	if r.Kind == replica.Failed {
		g.err = fmt.Errorf("disk %d was reported: %w", r.Disk, r.Cause)
		for _, other := range g.replicas {
			other.Configure(ashlar.Group{Epoch: r.Epoch + 1})
		}
	}
	return nil
}

func (g *group) Lease() error                 { return nil }
func (g *group) Admit(ashlar.SessionID) error { return nil }
func (g *group) WriteMin() int                { return 1 }
func (g *group) Replaced() []ashlar.DiskID    { return nil }
