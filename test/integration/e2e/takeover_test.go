//go:build integration

package e2e

import (
	"context"
	endian "encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// raceTries is how often it is tried to have two gateways wait for an image at once:
// there are 3.5 s for it, until the masters take who has it for lost.
const raceTries = 5

// counterBlock is what initiators count in.
const counterBlock = 8

// TestThreeGatewaysAreOne: limits hold for initiators as if there were one gateway. And
// two gateways ask for the image of a third that is silent, and are both there when that
// is killed: one has it, and initiators that count in one block, each through one of the
// two, lose nothing and see no error.
func TestThreeGatewaysAreOne(t *testing.T) {
	s := startShared(t, 3, "--nodes", "5", "--replicas", "3") // three masters are left when two nodes sleep
	step(t, "limits", s.limits)
	cl := s.sdk("watcher")
	defer cl.Close(s.Ctx)
	for try := range raceTries {
		if s.race(cl, try) {
			return
		}
	}
	t.Errorf("in %d tries two gateways never waited for the image at once", raceTries)
}

// claims tells which gateway has the image, and which wait for it, as the masters know.
func (s *shared) claims(cl *client.Client) (has string, wait []string) {
	s.T.Helper()
	all, err := cl.Locks(s.Ctx)
	s.Check(err)
	for _, l := range all {
		switch name := strings.TrimPrefix(l.Client, "gateway "); {
		case !strings.HasPrefix(l.Name, "image/"):
		case l.Waiting:
			wait = append(wait, name)
		default:
			has = name
		}
	}
	return has, wait
}

// race tells whether two gateways waited for the image when the one that had it was
// killed.
func (s *shared) race(cl *client.Client, try int) (raced bool) {
	s.T.Helper()
	owner, _ := s.owner()
	pids, rest := map[string]int{}, []string{}
	for _, n := range s.DevStatus().Nodes {
		pids[n.Name] = n.PID
		if n.Portal != "" && n.Name != owner {
			rest = append(rest, n.Name)
		}
	}
	send := func(node string, sig syscall.Signal) { s.Check(syscall.Kill(pids[node], sig)) }

	ctx, stop := context.WithCancel(s.Ctx)
	defer stop()
	var counted [2]atomic.Uint64
	var counting sync.WaitGroup
	for place, node := range rest {
		p := s.path(node, fmt.Sprintf("counter%d-%d", try, place))
		counting.Go(func() {
			defer p.Close()
			if err := s.count(ctx, p, 2*try+place, &counted[place]); err != nil && s.Ctx.Err() == nil {
				s.T.Errorf("the initiator at %s: %v", node, err)
			}
		})
	}
	goOn := func() {
		was := [2]uint64{counted[0].Load(), counted[1].Load()}
		s.Eventually("both initiators go on", func() bool {
			return counted[0].Load() > was[0]+gatewayMore && counted[1].Load() > was[1]+gatewayMore
		})
	}
	goOn()

	send(owner, syscall.SIGSTOP)
	var first string
	s.Eventually("a gateway asks for the image", func() bool {
		has, wait := s.claims(cl)
		if len(wait) > 0 {
			first = wait[0]
		} else if has != owner {
			first = has // it was granted at once: too late for a race
		}
		return first != ""
	})
	second := rest[(slices.Index(rest, first)+1)%2]
	send(first, syscall.SIGSTOP) // or it would withdraw for the other
	s.Check(cl.SetImageOwner(s.Ctx, "default/shared", second))
	s.Eventually("the other asks, too", func() bool {
		has, wait := s.claims(cl)
		raced = has == owner && len(wait) == 2
		return raced || has != owner
	})
	send(owner, syscall.SIGKILL)
	send(first, syscall.SIGCONT)

	goOn()
	s.Eventually("one gateway has the image, and nobody waits", func() bool {
		has, wait := s.claims(cl)
		known, _ := s.owner()
		return has == second && known == second && len(wait) == 0
	})
	goOn()
	stop()
	counting.Wait()
	s.T.Logf("both waited: %v; the initiators counted to %d and %d", raced, counted[0].Load(), counted[1].Load())
	s.Ashlar("image", "own", "default/shared", "--auto")
	s.restart(owner)
	s.AwaitRedundancy()
	return raced
}

// count has an initiator count in a block, at a place of its own, until ctx ends. Others
// count there as well: each reads the block and changes it with COMPARE AND WRITE. It fails
// if its place is not as it was left: something was lost, done twice, or done late.
func (s *shared) count(ctx context.Context, p *path, place int, done *atomic.Uint64) error {
	for unknown := false; ; {
		old, err := p.Do(s.Ctx, &iscsitest.Command{LUN: [8]byte{1: 1}, CDB: rw16(0x88, counterBlock, 1), In: gatewayBlock})
		if err != nil {
			return err
		}
		switch got, want := endian.BigEndian.Uint64(old[8*place:]), done.Load(); {
		case unknown && got == want+1:
			done.Add(1)
		case got != want:
			return fmt.Errorf("it has counted to %d, and the disk says %d", want, got)
		}
		if ctx.Err() != nil {
			return nil
		}
		both := slices.Concat(old, old)
		endian.BigEndian.PutUint64(both[gatewayBlock+8*place:], done.Load()+1)
		cdb := rw16(0x89, counterBlock, 0)
		cdb[13] = gatewayBlock / 512
		r, err := p.Try(s.Ctx, &iscsitest.Command{LUN: [8]byte{1: 1}, CDB: cdb, Out: both})
		switch unknown = err != nil || r.Again(); {
		case unknown:
		case r.Status == 0:
			done.Add(1)
		case len(r.Sense) < 3 || r.Sense[2]&0xf != 0xe: // MISCOMPARE: another was faster
			return iscsitest.DiskError{Result: r}
		}
	}
}
