package scsi

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

func writeOf(value byte) *Command {
	return &Command{LUN: lun1, CDB: unhex(cdb10(0x2a, 0, 5, 1)), Out: bytes.Repeat([]byte{value}, 512)}
}

// heldRoute delays writes on the forwarding gateway, as a rate limit does.
type heldRoute struct {
	to
	release chan struct{}
}

func (r heldRoute) Do(ctx context.Context, q *Request) (*Answer, error) {
	if q.Changes() {
		<-r.release
	}
	return r.to.Do(ctx, q)
}

// I-9
func TestAResetEndsTheWritesThatWaitOnAnotherGateway(t *testing.T) {
	for _, moves := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g, release := twoGateways(t), make(chan struct{})
			g.route(1, heldRoute{to{g, 1}, release})
			throttled := start(g.n[1], writeOf(1))
			ordered := writeOf(1)
			ordered.Attr = Ordered
			queued := start(g.n[1], ordered)
			synctest.Wait()
			g.n[0].Manage(t.Context(), LogicalUnitReset, lun1, 0)
			want(t, send(g.n[0], writeOf(2)), "29/03")
			want(t, send(g.n[0], writeOf(2)), "good")
			want(t, send(g.n[1], read1(1, HeadOfQueue)), "29/03") // the writes get no unit attention now
			if moves {
				g.move()
			}
			close(release)
			first, second := throttled.wait(), queued.wait()
			if got := do(g.n[0], cdb10(0x28, 0, 5, 1)).In[0]; got != 2 || first.Status != Busy || second.Status != Busy {
				t.Errorf("moves %v: the block has %d, and the old writes ended with %v and %v", moves, got, first, second)
			}
			want(t, send(g.n[1], writeOf(3)), "good")
		})
	}
}

// I-9: a floating address has moved between two gateways that both forward.
func TestANexusOvertakesItselfThroughAnotherGateway(t *testing.T) {
	g, old := twoGateways(t), writeOf(1)
	forward := func(gateway string, c *Command) Status {
		a, release, err := g.units[0].Serve(t.Context(), &Request{Action: Execute, Nexus: g.n[1].ID(), Gateway: gateway, Revision: AnyRevision, Command: c})
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		return a.Status
	}
	old.Since, old.Waiter = Timestamp(), &word{}
	if newer, older := forward("b", writeOf(2)), forward("a", old); newer != Good || older != Busy {
		t.Errorf("the newer write ended with %v, and the abandoned one with %v", newer, older)
	}
}

// I-9
func TestEveryAbortWaitsForARunningWrite(t *testing.T) {
	aborts := map[string]func(*pair){
		"ABORT TASK": func(g *pair) { g.n[0].Manage(g.t.Context(), AbortTask, lun1, 0) },
		"reset":      func(g *pair) { g.n[1].Manage(g.t.Context(), LogicalUnitReset, lun1, 0) },
		"logout":     func(g *pair) { g.n[0].Close() },
	}
	for _, order := range [][]string{{"ABORT TASK", "reset", "logout"}, {"reset", "ABORT TASK"}, {"logout", "reset"}} {
		synctest.Test(t, func(t *testing.T) {
			g, release, returned := twoGateways(t), make(chan struct{}), make(chan string, len(order))
			g.dev.Before = func(context.Context, string) error { <-release; return nil }
			write := start(g.n[0], writeOf(1))
			synctest.Wait()
			for _, name := range order {
				go func() { aborts[name](g); returned <- name }()
				if synctest.Wait(); len(returned) > 0 {
					t.Errorf("%q: %s returned while the write was running", order, <-returned)
				}
			}
			close(release)
			write.wait()
		})
	}
}

// I-9
func TestAResetEndsACopyOnAnotherGateway(t *testing.T) {
	g := twoGateways(t)
	copying := g.n[1].Begin(writeOf(0))
	defer copying.Release()
	ctx := context.WithValue(t.Context(), copyKey{}, copying)
	want(t, do(g.n[0], "16 00 00 00 00 00"), "good") // RESERVE and RELEASE abort nothing
	want(t, do(g.n[0], "17 00 00 00 00 00"), "good")
	if a, err := ForwardCopy(ctx, to{g, 1}, writeOf(1)); err != nil || a.Stale || a.Status != Good {
		t.Fatalf("before the reset: %+v, %v", a, err)
	}
	g.n[0].Manage(t.Context(), LogicalUnitReset, lun1, 0)
	want(t, do(g.n[0], "00 00 00 00 00 00"), "29/03")
	_, err := ForwardCopy(ctx, to{g, 1}, writeOf(2))
	if got := do(g.n[0], cdb10(0x28, 0, 5, 1)).In[0]; got != 1 || err == nil {
		t.Errorf("after the reset, the block has %d, and the error is %v", got, err)
	}
}

// I-9: no segment is running while the reset happens.
func TestAResetEndsACopyBeforeItsNextSegment(t *testing.T) {
	for _, lun := range []uint16{1, 2} { // the destination, and another unit
		g := twoGateways(t)
		source, err := NewUnit(t.Context(), Config{ID: 2}, scsitest.New(testSize, 512))
		if err = errors.Join(err, g.n[1].target.AddUnit(2, source)); err != nil {
			t.Fatal(err)
		}
		readyAt(g.n[1], 2)
		list := copyList(1, []*Unit{source, g.units[1]}, segmentOf{0, 1, 1, 0, 5})
		copying := g.n[1].Begin(&Command{LUN: at(lun), CDB: copyCDB(list), Out: list})
		g.n[0].Manage(t.Context(), LogicalUnitReset, lun1, 0)
		want(t, send(g.n[0], writeOf(2)), "29/03")
		want(t, send(g.n[0], writeOf(2)), "good")
		g.move()
		readyAt(g.n[1], 1)
		r, _ := copying.Run(t.Context())
		copying.Release()
		if got := do(g.n[1], cdb10(0x28, 0, 5, 1)).In[0]; got != 2 || r.Status == Good {
			t.Errorf("LUN %d: the block has %d, and the old copy ended with %v", lun, got, r.Status)
		}
		want(t, extendedCopy(g.n[1], list), "good")
	}
}

// I-9
func TestAResetOfTheAddressedUnitEndsACopyToAnother(t *testing.T) {
	g := twoGateways(t)
	other, err := NewUnit(t.Context(), Config{ID: 2}, scsitest.New(testSize, 512))
	if err = errors.Join(err, g.n[1].target.AddUnit(2, other)); err != nil {
		t.Fatal(err)
	}
	readyAt(g.n[1], 1)
	list := copyList(1, []*Unit{g.units[1], other}, segmentOf{0, 1, 1, 0, 5})
	want(t, extendedCopy(g.n[1], list), "good")
	g.dev.Before = func(context.Context, string) error {
		g.n[0].Manage(t.Context(), LogicalUnitReset, lun1, 0)
		return nil
	}
	want(t, extendedCopy(g.n[1], list), "0d/02")
}

// I-9
func TestACopyEndsIfTheOwnerOfTheAddressedUnitDoesNotRespond(t *testing.T) {
	for failure, status := range map[error]string{context.DeadlineExceeded: "0d/02", ErrMoved: "good"} {
		g, dev := twoGateways(t), scsitest.New(testSize, 512)
		other, err := NewUnit(t.Context(), Config{ID: 2}, dev)
		if err = errors.Join(err, g.n[1].target.AddUnit(2, other)); err != nil {
			t.Fatal(err)
		}
		readyAt(g.n[1], 1)
		written := false
		dev.Before = func(context.Context, string) error { written = true; return nil }
		g.dev.Before = func(context.Context, string) error { g.fail = failure; return nil }
		want(t, extendedCopy(g.n[1], copyList(1, []*Unit{g.units[1], other}, segmentOf{0, 1, 1, 0, 5})), status)
		if written != (status == "good") {
			t.Errorf("after %v: written is %v", failure, written)
		}
	}
}

// A drive has two owners while its medium changes.
func TestACommandThatFindsAResetDoesNotWaitForItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := twoGateways(t)
		g.route(1, nil)
		g.n[1].Manage(t.Context(), LogicalUnitReset, lun1, 0)
		if r := do(g.n[0], "16 00 00 00 00 00"); r.Status != TaskAborted {
			t.Errorf("RESERVE ended with %v", r)
		}
	})
}
