package scsi

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// gateways returns two targets in front of one device, as two gateways have them. They share a StateStore, and learn of
// changes with Refresh.
func gateways(t *testing.T) (one, two *fixture, stateStore *MemoryStateStore) {
	stateStore = new(MemoryStateStore)
	one = setup(t, Config{StateStore: stateStore, Removable: true}, 512)
	two = setup(t, Config{StateStore: stateStore, Removable: true}, 512)
	return one, two, stateStore
}

func refresh(t *testing.T, f *fixture, k *MemoryStateStore) {
	t.Helper()
	b, err := k.Load(t.Context())
	if err == nil {
		err = f.unit.Refresh(b)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestGatewaysShareReservations(t *testing.T) {
	one, two, k := gateways(t)
	a, b := one.nexus("a", 1), two.nexus("b", 2)
	s, s2 := &script{fixture: one}, &script{fixture: two}
	want(t, s.persistent(a, []string{"register", "0", "1"}), "good")
	want(t, s.persistent(a, []string{"reserve", "1", "WE"}), "good")
	refresh(t, two, k)
	want(t, do(b, cdb10(0x2a, 0, 0, 1), make([]byte, 512)...), "conflict")
	want(t, s2.persistent(b, []string{"register", "0", "2"}), "good")

	// PREEMPT AND ABORT reaches the other gateway's nexus with the State.
	g := hold(one, "write")
	r := start(a, write1(1, 0))
	<-g.begun
	want(t, s2.persistent(b, []string{"abort", "2", "1", "EA"}), "good")
	refresh(t, one, k)
	want(t, r.wait(), "status 40")
	want(t, do(a, "00 00 00 00 00 00"), "2a/05")
	want(t, do(a, cdb10(0x28, 0, 0, 1)), "conflict")
	refresh(t, one, k) // again: nothing new
	want(t, do(a, "00 00 00 00 00 00"), "good")

	// An older State than is known changes nothing.
	if err := one.unit.Refresh((&State{Revision: 1}).Append(nil)); err != nil || one.unit.State().Type != ExclusiveAccess {
		t.Errorf("an old State: %v, type %d", err, one.unit.State().Type)
	}
}

func TestWhatAGatewayHeldIsFreeWhenItIsLost(t *testing.T) {
	one, two, k := gateways(t)
	a, b := one.nexus("a", 1), two.nexus("b", 2)
	want(t, do(a, "16 00 00 00 00 00"), "good")
	want(t, do(a, prevent), "good")
	refresh(t, two, k)
	want(t, do(b, cdb10(0x28, 0, 0, 1)), "conflict")
	if err := two.unit.Lost(t.Context(), func(id NexusID) bool { return id.Port == 1 }); err != nil {
		t.Fatal(err)
	}
	want(t, do(b, cdb10(0x28, 0, 0, 1)), "good")
	want(t, do(b, eject), "good")
}

// SPC-4 §5.12.5: APTPL.
func TestPowerLoss(t *testing.T) {
	for _, persist := range []bool{false, true} {
		k := new(MemoryStateStore)
		f := setup(t, Config{StateStore: k}, 512)
		n, s := f.nexus("a", 1), &script{fixture: f}
		register := []string{"register", "0", "1"}
		if persist {
			register = append(register, "aptpl")
		}
		want(t, s.persistent(n, register), "good")
		want(t, s.persistent(n, []string{"reserve", "1", "EA"}), "good")

		again := setup(t, Config{StateStore: k}, 512) // a gateway restarts: nothing is lost
		other := again.nexus("b", 1)
		want(t, do(other, cdb10(0x28, 0, 0, 1)), "conflict")
		if err := again.unit.PowerLoss(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := do(other, cdb10(0x28, 0, 0, 1)).Status == ReservationConflict; got != persist {
			t.Errorf("APTPL %v: after a loss of power there is a conflict: %v", persist, got)
		}
	}
}

// lossyStateStore fails while err is set.
type lossyStateStore struct {
	MemoryStateStore
	err error
}

func (s *lossyStateStore) Update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	if s.err != nil {
		return s.err
	}
	return s.MemoryStateStore.Update(ctx, change)
}

// A reservation that could not be stored has no effect. If its holder left while the StateStore was failing, the next
// command that meets the reservation releases it.
func TestStateStoreThatFails(t *testing.T) {
	k := new(lossyStateStore)
	f := setup(t, Config{StateStore: k}, 512)
	a, b := f.nexus("a", 1), f.nexus("b", 1)
	k.err = ashlar.E("keep", ashlar.Unreachable, "", nil)
	want(t, do(a, "16 00 00 00 00 00"), "status 08")
	want(t, do(b, cdb10(0x28, 0, 0, 1)), "good")
	k.err = nil
	want(t, do(a, "16 00 00 00 00 00"), "good")
	k.err = errors.New("lost")
	a.Close()
	want(t, do(b, cdb10(0x28, 0, 0, 1)), "conflict")
	k.err = nil
	want(t, do(b, cdb10(0x28, 0, 0, 1)), "good")
}

func fullState() *State {
	a, b := initiator("a", 1), initiator("b", 2)
	return &State{
		Revision: 7, Generation: 3, Persist: true, Ejected: true, Type: WriteExclusive, Holder: a, Reserved: b,
		Registrations: []Registration{{a, 1}, {b, 1 << 63}}, Prevented: []NexusID{b},
		Mode: ModeWriteProtect, SavedMode: ModeDescriptorSense,
		Events: []Event{{Seq: 6, Nexus: a, Others: true, Code: 0x2a01}, {Seq: 7, Nexus: b, Abort: true, Code: 0x2a05}},
	}
}

func TestStateIsReadAsItWasWritten(t *testing.T) {
	s := fullState()
	b := s.Append(nil)
	got, err := DecodeState(b)
	if err != nil || !reflect.DeepEqual(got, s) {
		t.Fatalf("read %+v, %v", got, err)
	}
	for n := 1; n < len(b); n++ {
		if _, err := DecodeState(b[:n]); ashlar.KindOf(err) != ashlar.Corrupt {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
	if _, err := DecodeState([]byte{stateVersion + 1}); ashlar.KindOf(err) != ashlar.Version {
		t.Errorf("a newer version: %v", err)
	}
	for range 2 * eventsMax {
		s.tell(Event{})
	}
	if len(s.Events) != eventsMax {
		t.Errorf("%d events are kept", len(s.Events))
	}
}

func FuzzState(f *testing.F) {
	f.Add(fullState().Append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeState(b)
		if err != nil {
			return
		}
		again, err := DecodeState(s.Append(nil))
		if err != nil || !reflect.DeepEqual(again, s) {
			t.Errorf("%+v became %+v, %v", s, again, err)
		}
	})
}

// FuzzCommand sends any command with any data to units of every kind. No command may return more than its buffer holds,
// or change a unit that is reserved for another nexus, read-only or absent.
func FuzzCommand(f *testing.F) {
	for _, o := range table() {
		f.Add([]byte(o.usage), make([]byte, 64), uint32(4096), byte(0))
	}
	f.Add(unhex(cdb10(0x42, 0, 0, 24)), unmapList([2]uint64{0, 8}), uint32(0), byte(1))
	f.Fuzz(func(t *testing.T, cdb, out []byte, inMax uint32, kind byte) {
		cfg := Config{Thin: kind&1 != 0, Removable: kind&2 != 0, ReadOnly: kind&4 != 0}
		dev := scsitest.New(64<<10, 512)
		var forbidden bool
		dev.Before = func(_ context.Context, op string) error {
			if forbidden && op != "read" && op != "sync" {
				t.Errorf("%x: there was a %s", cdb, op)
			}
			return nil
		}
		u, err := NewUnit(t.Context(), cfg, dev)
		if err != nil {
			t.Fatal(err)
		}
		target := NewTarget("iqn.2026-01.org.example:t")
		if err := target.AddUnit(1, u); err != nil {
			t.Fatal(err)
		}
		n, err := target.Open(t.Context(), initiator("a", 1))
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		do(n, "00 00 00 00 00 00")
		if kind&8 != 0 {
			holder := initiator("b", 1)
			u.adopt(&State{Revision: 1, Type: WriteExclusive, Holder: holder, Registrations: []Registration{{holder, 1}}})
		}
		forbidden = kind&(4|8) != 0
		r := send(n, &Command{LUN: lun1, CDB: cdb, Out: out, InMax: inMax % (1 << 20)})
		if len(r.In) > int(inMax%(1<<20)) {
			t.Errorf("%x returned %d bytes, into a buffer of %d", cdb, len(r.In), inMax%(1<<20))
		}
		if r.Status == CheckCondition && len(r.Sense) == 0 {
			t.Errorf("%x: no sense data", cdb)
		}
	})
}

// tellingStateStore notifies the unit of every change before Update returns, as a gateway's store does.
type tellingStateStore struct {
	MemoryStateStore
	unit   *Unit
	before func()
}

func (s *tellingStateStore) Update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	if s.before != nil {
		s.before()
	}
	if err := s.MemoryStateStore.Update(ctx, change); err != nil {
		return err
	}
	b, err := s.Load(ctx)
	if err != nil {
		return err
	}
	return s.unit.Refresh(b)
}

// PREEMPT AND ABORT also aborts a command that waits for the StateStore, and does not wait for that command.
func TestACommandThatWaitsForTheStateStoreIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := new(tellingStateStore)
		f := setup(t, Config{StateStore: k}, 512)
		k.unit = f.unit
		a, b, s := f.nexus("a", 1), f.nexus("b", 1), &script{fixture: f}
		want(t, s.persistent(a, []string{"register", "0", "1"}), "good")
		want(t, s.persistent(b, []string{"register", "0", "2"}), "good")
		var late *running
		k.before = func() {
			k.before = nil
			late = start(a, &Command{LUN: lun1, CDB: unhex("16 00 00 00 00 00")})
			synctest.Wait()
		}
		want(t, s.persistent(b, []string{"abort", "2", "1", "WE"}), "good")
		want(t, late.wait(), "status 40")
	})
}

// sharedStateStore refreshes a second unit of the same image. Like a gateway's store, it stops waiting when ctx ends.
type sharedStateStore struct {
	*MemoryStateStore
	other *Unit
}

func (s sharedStateStore) Update(ctx context.Context, change func([]byte) ([]byte, error)) error {
	if err := s.MemoryStateStore.Update(ctx, change); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- s.other.Reload(context.WithoutCancel(ctx)) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return nil
	}
}

// I-9: a node that stops cancels the forwarded commands before it closes their connections.
func TestACanceledPreemptionFailsWhileThePreemptedWriteRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, stateStore := gateways(t)
		a, b, s := one.nexus("a", 1), two.nexus("b", 1), &script{fixture: one}
		two.unit.stateStore = sharedStateStore{stateStore, one.unit}
		want(t, s.persistent(a, []string{"register", "0", "1"}), "good")
		want(t, s.persistent(b, []string{"register", "0", "2"}), "good")
		release := make(chan struct{})
		one.dev.Before = func(context.Context, string) error { <-release; return nil }
		write := start(a, writeOf(1))
		synctest.Wait()

		ctx, cancel := context.WithCancel(t.Context())
		go func() { synctest.Wait(); cancel() }()
		preempt := &Command{LUN: lun1, CDB: unhex("5f 05 01 00 00 00 00 00 18 00"), Out: []byte{7: 2, 15: 1, 23: 0}}
		answer, done, err := two.unit.Serve(ctx, &Request{Action: Execute, Nexus: b.ID(), Revision: AnyRevision, Command: preempt})
		defer done()
		if err == nil {
			t.Errorf("PREEMPT AND ABORT ends with status %v while the write is running", answer.Status)
		}
		close(release)
		want(t, write.wait(), "status 40")
	})
}
