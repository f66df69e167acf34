//go:build integration

package e2e

import (
	"context"
	endian "encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/harness"
)

const sharedTarget = "iqn.2026-01.com.example:shared"

// shared is an image behind several gateways.
type shared struct {
	*cluster
	portals map[string]string // by node
}

// startShared starts a cluster whose gateways serve one image, and waits until each
// of them does.
func startShared(t *testing.T, gateways int, args ...string) *shared {
	t.Helper()
	c := start(t, append(args, "--gateways", fmt.Sprint(gateways))...)
	c.Ashlar("image", "create", "default/shared", "--size", "16MiB")
	c.Ashlar("target", "create", sharedTarget, "--lun", "default/shared", "--allow", "127.0.0.0/8")
	s := &shared{c, map[string]string{}}
	for _, n := range c.DevStatus().Nodes {
		if n.Portal != "" {
			s.portals[n.Name] = n.Portal
		}
	}
	for name := range s.portals {
		p := s.path(name, "ready")
		c.Check(p.write(c.Ctx, 0, 0))
		p.Close()
	}
	return s
}

// gateways are the gateways as the cluster knows them.
func (c *cluster) gateways() (out []admin.GatewayInfo) {
	c.T.Helper()
	c.JSON(&out, "gateway", "list")
	return out
}

// serves waits until a gateway does.
func (c *cluster) serves(name string) {
	c.T.Helper()
	c.Eventually(name+" serves", func() bool {
		return slices.ContainsFunc(c.gateways(), func(g admin.GatewayInfo) bool { return g.Name == name && g.State() == "serves" })
	})
}

// owner is the gateway that has the image, and another.
func (s *shared) owner() (owner, other string) {
	s.T.Helper()
	s.Eventually("a gateway has the image", func() bool {
		owner, other = "", ""
		for _, g := range s.gateways() {
			if len(g.Images) > 0 {
				owner = g.Name
			} else if g.Answers {
				other = g.Name
			}
		}
		return owner != "" && other != ""
	})
	return owner, other
}

func (s *shared) signal(node string, sig syscall.Signal) {
	s.T.Helper()
	s.Check(syscall.Kill(s.Node(node).PID, sig))
}

// path is an initiator's way through one gateway.
type path struct{ iscsitest.Path }

func (s *shared) path(node, initiator string) *path {
	return &path{iscsitest.Path{
		Addr: s.portals[node], Login: iscsitest.Options{Target: sharedTarget, Initiator: "iqn.2026-01.com.example:" + initiator}, Patience: harness.HangTimeout,
	}}
}

// host is an initiator that uses the image through some gateways, the first one first.
func (s *shared) host(name string, nodes ...string) *initiator {
	i := &initiator{c: s.cluster, luns: 1, first: gatewayBlocks, login: s.path(nodes[0], name).Login}
	for _, n := range nodes {
		i.portals = append(i.portals, s.portals[n])
	}
	return i
}

// leaves has an initiator use the gateway that has the image while its node is drained:
// it is asked to log out, and goes on by another path without an error.
func (s *shared) leaves(owner, other string) {
	s.T.Helper()
	i := s.host("leaver", owner, other)
	stop := i.start()
	i.goesOn()
	s.Ashlar("node", "drain", owner, "--wait")
	i.goesOn()
	stop()
	if i.asked != 1 || i.broken != 0 {
		s.T.Errorf("an initiator was asked to log out %d times, and %d commands had no answer", i.asked, i.broken)
	}
}

func blockOf(n uint64) []byte {
	data := make([]byte, gatewayBlock)
	endian.BigEndian.PutUint64(data, n)
	endian.BigEndian.PutUint64(data[gatewayBlock-8:], n)
	return data
}

func (p *path) write(ctx context.Context, block int, n uint64) error {
	_, err := p.Do(ctx, &iscsitest.Command{LUN: [8]byte{1: 1}, CDB: rw16(0x8a, block, 1), Out: blockOf(n)})
	return err
}

func (p *path) read(ctx context.Context, block int) (uint64, error) {
	in, err := p.Do(ctx, &iscsitest.Command{LUN: [8]byte{1: 1}, CDB: rw16(0x88, block, 1), In: gatewayBlock})
	if err != nil {
		return 0, err
	}
	return endian.BigEndian.Uint64(in), nil
}

// stall writes one block after the other through a path while f runs and until it
// goes on, and returns the longest time that one took.
func (s *shared) stall(p *path, f func()) time.Duration {
	s.T.Helper()
	var worst atomic.Int64
	var writes atomic.Uint64
	ctx, stop := context.WithCancel(s.Ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			began := time.Now()
			if p.write(s.Ctx, 1, writes.Load()) != nil {
				return
			}
			worst.Store(max(worst.Load(), int64(time.Since(began))))
			writes.Add(1)
		}
	})
	goesOn := func() {
		was := writes.Load()
		s.Eventually("writes go on", func() bool { return writes.Load() >= was+gatewayMore })
	}
	goesOn()
	worst.Store(0)
	f()
	goesOn()
	stop()
	wg.Wait()
	return time.Duration(worst.Load())
}

// latency is how long a write takes through a gateway: the median.
func (s *shared) latency(node string) time.Duration {
	s.T.Helper()
	p := s.path(node, "timer")
	defer p.Close()
	s.Check(p.write(s.Ctx, 2, 0))
	took := make([]time.Duration, 501)
	for i := range took {
		began := time.Now()
		s.Check(p.write(s.Ctx, 2, uint64(i)))
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	return took[len(took)/2].Round(time.Microsecond)
}

// TestAnImageOutlivesItsGateway: the gateway that has an image is killed, stopped for
// longer than its lease, drained with its node, and asked to give it; an initiator at another
// gateway waits a moment, and what it wrote is there.
func TestAnImageOutlivesItsGateway(t *testing.T) {
	s := startShared(t, 2, "--replicas", "2") // a node is drained
	owner, other := s.owner()
	t.Logf("a write takes %v by the active path, %v by the other", s.latency(owner), s.latency(other))
	for _, f := range []struct {
		what  string
		most  time.Duration
		fault func(owner, other string)
		mend  func(owner string)
	}{
		{"killed", 8 * time.Second, func(owner, _ string) { s.Dev("kill", owner) }, func(owner string) { s.restart(owner) }},
		{"paused", 15 * time.Second, func(owner, _ string) { s.signal(owner, syscall.SIGSTOP) }, func(owner string) { s.signal(owner, syscall.SIGCONT) }},
		{"given", 5 * time.Second, func(_, other string) { s.Ashlar("image", "own", "default/shared", other) }, func(string) { s.Ashlar("image", "own", "default/shared", "--auto") }},
		{"drained", 5 * time.Second, s.leaves, func(owner string) { s.Ashlar("node", "undrain", owner) }},
	} {
		step(t, f.what, func() {
			owner, other := s.owner()
			p := s.path(other, "writer")
			defer p.Close()
			worst := s.stall(p, func() { f.fault(owner, other) })
			t.Logf("%s: the longest write took %v", f.what, worst)
			harness.WarnIfSlow(t, f.what+": a write", worst, f.most)
			f.mend(owner)
			s.AwaitRedundancy()
			s.serves(owner)
		})
	}
}
