package master

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/reconcile"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file reads the contents of the data disks for a reconciliation.

const (
	// nodeAsk is how long a chunkserver has to describe its disks.
	nodeAsk = 5 * time.Second
	// pageAsk is how long a page of chunks is asked for, in all attempts.
	pageAsk = 2 * time.Minute
	// scansMax is how many disks are read at once.
	scansMax = 64
	// fileClockTick is how far the modification time of a file can lag behind the clock.
	fileClockTick = 10 * time.Millisecond
)

// reachedNode is a chunkserver that has responded.
type reachedNode struct {
	wire.NodeContents
	addr string
	lag  time.Duration // by which its clock may be behind this master's
}

// nodeAddrs returns the addresses at which chunkservers may run. tx may be nil.
func (c *Config) nodeAddrs(tx meta.Tx) []string {
	addrs := append(c.knownAddrs(false), c.Addr)
	if tx != nil {
		if v, err := placement.Load(tx); err == nil {
			for _, n := range v.Nodes {
				addrs = append(addrs, n.Addr)
			}
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// askAll calls ask for all addresses at once, and returns the results in their order.
func askAll[R any](ctx context.Context, addrs []string, ask func(context.Context, string) R) []R {
	return parallel.Map(ctx, nodeAsk, addrs, ask)
}

// reachNodes asks the chunkservers at some addresses for their disks, and then those that the disks name.
func (c *Config) reachNodes(ctx context.Context, addrs []string) (nodes []*reachedNode) {
	asked, seen := map[string]bool{"": true}, map[wire.UUID]bool{}
	for len(addrs) > 0 {
		next := map[string]bool{}
		for _, addr := range addrs {
			asked[addr] = true
		}
		for _, n := range askAll(ctx, addrs, c.reachNode) {
			if n == nil || seen[n.UUID] {
				continue
			}
			seen[n.UUID], nodes = true, append(nodes, n)
			for _, d := range n.Disks {
				for _, replica := range d.Replicas {
					for _, m := range replica.Config.Members {
						if !asked[m.Addr] {
							next[m.Addr] = true
						}
					}
				}
			}
		}
		addrs = slices.Sorted(maps.Keys(next))
	}
	return nodes
}

func (c *Config) reachNode(ctx context.Context, addr string) *reachedNode {
	n := &reachedNode{addr: addr}
	if c.RPC.Call(ctx, addr, &wire.GetNodeContents{}, &n.NodeContents) != nil {
		return nil
	}
	n.lag = max(0, time.Duration(c.Clock.Wall()-n.Wall))
	return n
}

// askNodes finds the chunkservers. It waits for the leases of a leader that has just stopped, and
// refuses if a leader keeps renewing them (I-6).
func (r *reconciliation) askNodes(ctx context.Context) error {
	addrs := r.c.nodeAddrs(r.tx)
	for deadline := r.c.Clock.Now().Add(r.c.Dead); ; {
		late := deadline.Before(r.c.Clock.Now())
		r.nodes = r.c.reachNodes(ctx, addrs)
		i := slices.IndexFunc(r.nodes, func(n *reachedNode) bool { return n.Serving })
		if i < 0 {
			return ctx.Err()
		}
		if late {
			return ashlar.E("reconcile metadata", ashlar.Exist, "", fmt.Errorf(
				"the cluster still has a leader, which serves node %s; run `ashlar status` there", r.nodes[i].Name))
		}
		if !clock.Sleep(ctx, r.c.Clock, r.c.Renew) {
			return ctx.Err()
		}
	}
}

// matchFiles reads one in-sync replica of each group, and makes the files match them.
func (r *reconciliation) matchFiles(ctx context.Context, now int64, groups []placement.GroupSource, firstNew ashlar.LayerID) (err error) {
	dir := "scratch"
	if !r.report.Exact {
		dir = "scratch-inexact"
		if err := r.compareReplicas(ctx, now, groups); err != nil {
			return err
		}
	}
	scratch, err := kv.Open(r.c.stagingOptions(path.Join(r.c.Dir, stagingDir, dir)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, scratch.Close()) }()
	volumes, err := namespace.Volumes(r.tx)
	if err != nil {
		return err
	}
	var inodes uint64
	for _, v := range volumes {
		inodes += v.Inodes
	}
	run := reconcile.New(reconcile.Config{
		Meta: r.tx, Scratch: newStagedTx(ctx, scratch), Groups: groups, FirstNew: firstNew, Behind: r.behind, Exact: r.report.Exact, Now: now,
		ContentEnd: func(g *placement.GroupSource, c *wire.ChunkSummary) (uint32, error) { return r.contentEnd(ctx, g, c) },
		Dir:        []string{"lost+found", fmt.Sprint("restore-", r.report.History)},
		Progress:   func(files uint64) { r.progress("comparing the files", files, max(files, inodes)) },
	})
	if err := r.scanDisks(ctx, run, groups); err != nil {
		return err
	}
	if r.report.Exact && !run.Exact {
		r.report.Exact, r.report.InexactCause = false, "the disks have a snapshot that the log archive lacks"
		return r.matchFiles(ctx, now, groups, firstNew) // comparing the replicas can change the sources
	}
	if r.report.Changes, err = run.Finish(); run.DoubtsSnapshots() {
		r.addNote("`ashlar metadata changes` lists volume snapshots as written or incomplete; if you deleted such a snapshot after this metadata was saved, delete it again")
	}
	return err
}

// contentEnd implements reconcile.Config.ContentEnd. A write changes all current replicas, and a repair only one.
func (r *reconciliation) contentEnd(ctx context.Context, g *placement.GroupSource, c *wire.ChunkSummary) (end uint32, _ error) {
	changed, err := r.lastChange(ctx, g, c.ChunkKey)
	if err != nil {
		return 0, err
	}
	readable := false
	for _, p := range r.replicas[g.ID] {
		if !p.isCurrent(g, changed) {
			continue
		}
		var reply wire.ContentEnd
		if err := r.ask(ctx, p.node, &wire.GetContentEnd{Disk: p.disk.UUID, Group: g.ID, Chunk: c.ChunkKey}, &reply); err != nil {
			return 0, err
		}
		if r.report.Exact && reply.Modified != 0 && reply.Modified < r.asOf-int64(p.node.lag+reconcile.CommitDelay) {
			return 0, nil
		}
		end, readable = max(end, reply.End), readable || reply.Modified != 0
	}
	if !readable { // addLostChunks has found the chunk on another replica
		return c.End, nil
	}
	return end, nil
}

// diskScan passes the contents of the disks to a run.
type diskScan struct {
	*reconciliation
	mu          sync.Mutex // guards the rest
	run         *reconcile.Run
	done, total uint64 // groups
}

func (r *reconciliation) scanDisks(ctx context.Context, run *reconcile.Run, groups []placement.GroupSource) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s, byDisk := &diskScan{reconciliation: r, run: run}, map[wire.UUID][]*placement.GroupSource{}
	for _, g := range groups {
		if g.Node != nil {
			for _, disk := range append([]wire.UUID{g.Disk}, g.Peers...) {
				byDisk[disk] = append(byDisk[disk], &g)
			}
			s.total++
		}
	}
	var wg sync.WaitGroup
	slots := make(chan struct{}, scansMax)
	for _, n := range r.nodes {
		for _, d := range n.Disks {
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				if err := s.disk(ctx, n, d.UUID, byDisk[d.UUID]); err != nil {
					cancel(fmt.Errorf("cannot read disk %s:%s: %w", n.Name, d.Path, err))
				}
			})
		}
	}
	wg.Wait()
	return context.Cause(ctx)
}

// disk reads the in-sync replicas on a disk.
func (s *diskScan) disk(ctx context.Context, n *reachedNode, disk wire.UUID, groups []*placement.GroupSource) error {
	if len(groups) == 0 {
		return nil
	}
	rebuilt, err := s.rebuiltGroups(ctx, n, disk)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := s.replica(ctx, s.replicaOn(g.ID, disk), g, slices.Contains(rebuilt, g.ID)); err != nil {
			return fmt.Errorf("pg %d: %w", g.ID, err)
		}
	}
	return nil
}

// replica reads the generations of an in-sync replica. It lists the chunks only of the group's source.
func (s *diskScan) replica(ctx context.Context, p reachedReplica, g *placement.GroupSource, rebuilt bool) error {
	isSource, add := p.disk.UUID == g.Disk, s.run.AddLayers
	if !isSource {
		add = s.run.AddPeerLayers
	}
	err := s.listLayers(ctx, p, func(page *wire.LayerPage) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return add(g.ID, page)
	})
	if err != nil || !isSource {
		return err
	}
	finder := s.newChunkFinder(g, p)
	err = s.listChunks(ctx, p, func(chunks []wire.ChunkSummary) error { return s.addChunks(ctx, finder, chunks) })
	if err == nil && rebuilt {
		err = s.addLostChunks(ctx, g, p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done++
	s.progress("reading the placement groups", s.done, s.total)
	return err
}

// addChunks passes a page of chunks to the run, after replacing the damaged ones.
func (s *diskScan) addChunks(ctx context.Context, f *chunkFinder, chunks []wire.ChunkSummary) error {
	for i := range chunks {
		if err := f.replaceDamaged(ctx, &chunks[i]); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress("reading the placement groups", s.done, s.total)
	return s.run.AddChunks(f.group.ID, chunks, s.asOf-int64(f.lister.node.lag+fileClockTick))
}

// ask sends a request to a node. It outlasts a short outage of the node.
func (r *reconciliation) ask(ctx context.Context, n *reachedNode, req, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, pageAsk)
	defer cancel()
	for {
		err := r.c.RPC.Call(ctx, n.addr, req, reply)
		if err == nil || !ashlar.KindOf(err).Retryable() || !clock.Sleep(ctx, r.c.Clock, joinAsk) {
			return err
		}
	}
}
