package scsi

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// pair is two gateways of one logical unit, of which the first has the device
// until it moves.
type pair struct {
	t     *testing.T
	dev   *scsitest.Memory
	units [2]*Unit
	n     [2]*Nexus
	owner atomic.Int32
	// fail is what the next request comes to, if it is set, though it was done.
	fail error
	// far: neither gateway can reach the other.
	far bool
	// let: who has not the device may read it, which was done that often.
	let       bool
	delegated int
	during    func() // called by the next of them
}

// to leads from one gateway to the other.
type to struct {
	g    *pair
	from int
}

func (r to) Do(ctx context.Context, q *Request) (*Answer, error) {
	if int(r.g.owner.Load()) == r.from {
		return nil, ErrMoved
	}
	a, release, err := r.g.units[1-r.from].Serve(ctx, q)
	if err != nil {
		return nil, err
	}
	defer release()
	out := *a
	out.In, out.Sense = append([]byte(nil), a.In...), append([]byte(nil), a.Sense...)
	if err, r.g.fail = r.g.fail, nil; err != nil {
		return nil, err
	}
	return &out, nil
}

// Read implements Remote: the gateway reads by itself as long as it is let.
func (r to) Read(ctx context.Context, _ string, _ *Command, p []byte, off uint64) bool {
	if !r.g.let {
		return false
	}
	r.g.delegated++
	if f := r.g.during; f != nil {
		r.g.during = nil
		f()
	}
	return r.g.dev.ReadAt(ctx, p, off) == nil && r.g.let
}

func (r to) Reaches() bool { return !r.g.far }

// placed is the device as one gateway sees it.
type placed struct {
	*scsitest.Memory
	g  *pair
	at int
}

func (p placed) WriteAt(ctx context.Context, b []byte, off uint64, sync bool) error {
	if int(p.g.owner.Load()) != p.at {
		return ErrMoved
	}
	return p.Memory.WriteAt(ctx, b, off, sync)
}

func twoGateways(t *testing.T) *pair {
	t.Helper()
	g := &pair{t: t, dev: scsitest.New(testSize, 512)}
	stateStore := new(MemoryStateStore)
	for i := range g.units {
		u, err := NewUnit(t.Context(), Config{Thin: true, StateStore: stateStore}, placed{g.dev, g, i})
		if err != nil {
			t.Fatal(err)
		}
		target := NewTarget("iqn.2026-01.org.example:t")
		if err := target.AddUnit(1, u); err != nil {
			t.Fatal(err)
		}
		if g.n[i], err = target.Open(t.Context(), initiator("a", uint16(i+1))); err != nil {
			t.Fatal(err)
		}
		g.units[i] = u
	}
	g.route(1, to{g, 1})
	for _, n := range g.n {
		want(t, do(n, "00 00 00 00 00 00"), "29/00")
		want(t, do(n, "00 00 00 00 00 00"), "good")
	}
	return g
}

func (g *pair) route(unit int, r Remote) {
	g.t.Helper()
	if err := g.units[unit].SetRemote(g.t.Context(), r); err != nil {
		g.t.Fatal(err)
	}
}

// move has the other gateway have the device.
func (g *pair) move() {
	was := int(g.owner.Load())
	g.route(was, to{g, was})
	g.owner.Store(int32(1 - was))
	g.route(1-was, nil)
}

// Whoever has the device, commands do the same by both paths, and nexuses hear of what
// happened by the other one with their next command (SAM-5 §5.14).
func TestTwoGatewaysAreOneLogicalUnit(t *testing.T) {
	g := twoGateways(t)
	for range 2 {
		for i := range g.n {
			a, b := g.n[i], g.n[1-i]
			block := make([]byte, 512)
			block[0] = byte(10 + i)
			want(t, do(a, cdb10(0x2a, 0, 5, 1), block...), "good")
			if r := want(t, do(b, cdb10(0x28, 0, 5, 1)), "good"); r.In[0] != block[0] {
				t.Errorf("nexus %d reads %d", 1-i, r.In[0])
			}
			want(t, do(a, "16 00 00 00 00 00"), "good") // RESERVE(6)
			want(t, do(b, cdb10(0x2a, 0, 5, 1), block...), "conflict")
			want(t, do(a, "17 00 00 00 00 00"), "good")
			if a.Manage(t.Context(), LogicalUnitReset, lun1, 0) != FunctionComplete {
				t.Error("no reset")
			}
			want(t, do(b, "00 00 00 00 00 00"), "29/03")
			want(t, do(a, "00 00 00 00 00 00"), "29/03")
			want(t, do(a, "16 00 00 00 00 00"), "good")
			if a.Manage(t.Context(), ITNexusReset, [8]byte{}, 0) != FunctionComplete {
				t.Error("no nexus reset")
			}
			want(t, do(b, cdb10(0x2a, 0, 5, 1), block...), "good") // it is free
			want(t, do(a, "00 00 00 00 00 00"), "29/07")
		}
		g.move()
	}
}

// A gateway that had the last medium of a drive, and does not know yet that there is another,
// takes a reservation. Who is told of it by a command does not execute that before it knows
// the reservation, too.
func TestTheOwnerLearnsOfAStateThatACommandKnows(t *testing.T) {
	g := twoGateways(t)
	last, err := NewUnit(t.Context(), Config{StateStore: g.units[0].stateStore}, g.dev)
	if err != nil {
		t.Fatal(err)
	}
	if f := last.change(t.Context(), func(s *State) *fault { return s.reserveUnit(initiator("b", 3)) }); f != nil {
		t.Fatalf("%+v", f)
	}
	if err := g.units[1].Refresh(last.State().Append(nil)); err != nil {
		t.Fatal(err)
	}
	want(t, do(g.n[1], cdb10(0x2a, 0, 5, 1), make([]byte, 512)...), "conflict")
	want(t, do(g.n[0], cdb10(0x2a, 0, 5, 1), make([]byte, 512)...), "conflict")
}

// A gateway that has not the device reads it if it may, and has the other do whatever it can
// not: that one's answer counts.
func TestWhoMayReadsWithoutTheOwner(t *testing.T) {
	g := twoGateways(t)
	block := make([]byte, 512)
	block[0] = 9
	want(t, do(g.n[0], cdb10(0x2a, 0, 5, 1), block...), "good")
	reads := func(op byte, lba uint32, how string, delegated int) {
		t.Helper()
		g.delegated = 0
		r := want(t, do(g.n[1], cdb10(op, 0, lba, 1)), how)
		if g.delegated != delegated || how == "good" && len(r.In) > 0 && r.In[0] != block[0] {
			t.Errorf("%d delegated reads, %d bytes", g.delegated, len(r.In))
		}
	}
	reads(0x28, 5, "good", 0)
	g.let = true
	reads(0x28, 5, "good", 1)
	reads(0x2f, 5, "good", 0) // VERIFY is the owner's
	reads(0x28, 1<<20, "21/00", 0)
	g.dev.Before = func(context.Context, string) error {
		g.dev.Before = nil // the owner can read it
		return ashlar.E("read", ashlar.IO, "", nil)
	}
	reads(0x28, 5, "good", 1)
	want(t, do(g.n[0], "16 00 00 00 00 00"), "good")     // RESERVE(6)
	want(t, do(g.n[1], "00 00 00 00 00 00"), "conflict") // now it is known there
	reads(0x28, 5, "conflict", 0)
	want(t, do(g.n[0], "17 00 00 00 00 00"), "good")
	want(t, do(g.n[1], "00 00 00 00 00 00"), "good")

	// Leave is good for the State that is known when it comes. A read that went by an older
	// one is not done.
	g.during = func() {
		if g.n[0].Manage(t.Context(), LogicalUnitReset, lun1, 0) != FunctionComplete {
			t.Error("no reset")
		}
		g.units[1].look(t.Context()) // as another command does
	}
	reads(0x28, 5, "29/03", 1)
	want(t, do(g.n[0], "00 00 00 00 00 00"), "29/03")
	want(t, do(g.n[0], "16 00 00 00 00 00"), "good")
	reads(0x28, 5, "good", 1) // nobody has said anything
	g.let = false
	if r := want(t, do(g.n[1], cdb10(0x28, 0, 5, 0)), "conflict"); len(r.In) > 0 {
		t.Error("a read of nothing has an answer")
	}
}

// Nobody else reads by a State that is being changed.
func TestTheOwnerIsAloneWhenTheStateChanges(t *testing.T) {
	alone, calls := false, 0
	f := setup(t, Config{Alone: func(context.Context) (func(), error) {
		alone = true
		calls++
		return func() { alone = false }, nil
	}, StateStore: stateStoreFunc(func() {
		if !alone {
			t.Error("the State changes, and others may read")
		}
	})}, 512)
	n := f.nexus("a", 1)
	want(t, do(n, "16 00 00 00 00 00"), "good")
	n.Manage(t.Context(), LogicalUnitReset, lun1, 0)
	if alone || calls != 2 {
		t.Errorf("alone %v, after %d calls", alone, calls)
	}
}

// stateStoreFunc stores nothing, and is called with every change.
type stateStoreFunc func()

func (k stateStoreFunc) Load(context.Context) ([]byte, error) { return nil, nil }

func (k stateStoreFunc) Update(_ context.Context, change func([]byte) ([]byte, error)) error {
	k()
	_, err := change(nil)
	return err
}

// A command that meets a device which is just leaving is done where it goes.
func TestACommandFollowsTheDevice(t *testing.T) {
	g := twoGateways(t)
	g.dev.Before = func(_ context.Context, op string) error {
		if op == "write" && g.owner.Load() == 0 {
			g.dev.Before = nil
			g.move()
			return ErrMoved
		}
		return nil
	}
	block := make([]byte, 512)
	block[0] = 7
	want(t, do(g.n[0], cdb10(0x2a, 0, 5, 1), block...), "good")
	if r := want(t, do(g.n[1], cdb10(0x28, 0, 5, 1)), "good"); r.In[0] != 7 || g.owner.Load() != 1 {
		t.Errorf("%d, owner %d", r.In[0], g.owner.Load())
	}
}

// Of a command without an answer an initiator is told to try again, but if that could
// do something else the second time.
func TestWhatIsNotKnownToBeDoneIsNotSaidToBe(t *testing.T) {
	g := twoGateways(t)
	for cdb, how := range map[string]string{cdb10(0x2a, 0, 5, 1): "status 08", "89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00": "08/00"} {
		g.fail = ashlar.E("forward", ashlar.OutcomeUnknown, "", nil)
		want(t, do(g.n[1], cdb, make([]byte, 1024)...), how)
	}
	g.fail = ashlar.E("forward", ashlar.Busy, "", nil)
	want(t, do(g.n[1], "89 00 00 00 00 00 00 00 00 05 00 00 00 01 00 00", make([]byte, 1024)...), "status 08")
}

// A gateway that can not reach the device has initiators use another path: it says that
// its ports are in transition, and so does the state of their group, until it can.
func TestWhoCanNotReachTheDeviceSaysSo(t *testing.T) {
	g := twoGateways(t)
	state := func(n *Nexus) byte {
		in := want(t, do(n, "a3 0a 00 00 00 00 00 00 00 ff 00 00"), "good").In
		return in[4+12*(n.id.Port-1)] & 0xf
	}
	for _, n := range g.n {
		n.target.SetGroups([]PortGroup{{ID: 1, Ports: []uint16{1}}, {ID: 2, Ports: []uint16{2}}})
		want(t, do(n, "00 00 00 00 00 00"), "2a/06")
	}
	g.far, g.fail = true, ashlar.E("forward", ashlar.Unreachable, "", nil)
	want(t, do(g.n[1], "00 00 00 00 00 00"), "04/0a")
	if got := state(g.n[1]); got != transitioning {
		t.Errorf("the group of who can not is in state %x", got)
	}
	if got := state(g.n[0]); got != optimized {
		t.Errorf("the group of who has it is in state %x", got)
	}
	g.far = false
	want(t, do(g.n[1], "00 00 00 00 00 00"), "good")
	if got := state(g.n[1]); got != optimized {
		t.Errorf("afterwards the group is in state %x", got)
	}
}

// I-9: a write that was sent again by another path waits for the first, and one whose
// gateway is gone is not done.
func TestOverlappingWritesThroughTwoGatewaysGoOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := twoGateways(t)
		held, release := make(chan struct{}), make(chan struct{})
		g.dev.Before = func(_ context.Context, op string) error {
			if op == "write" {
				g.dev.Before = nil
				close(held)
				<-release
			}
			return nil
		}
		first, second := make([]byte, 512), make([]byte, 512)
		first[0], second[0] = 1, 2
		a := start(g.n[1], &Command{LUN: lun1, CDB: unhex(cdb10(0x2a, 0, 5, 1)), Out: first})
		<-held
		b := start(g.n[0], &Command{LUN: lun1, CDB: unhex(cdb10(0x2a, 0, 5, 1)), Out: second})
		want(t, do(g.n[0], cdb10(0x2a, 0, 6, 1), second...), "good") // another block
		ended := make(chan struct{})
		go func() {
			b.wait()
			close(ended)
		}()
		synctest.Wait()
		select {
		case <-ended:
			t.Error("it did not wait")
		default:
		}
		close(release)
		want(t, a.wait(), "good")
		want(t, b.wait(), "good")
		if r := do(g.n[1], cdb10(0x28, 0, 5, 1)); r.In[0] != 2 {
			t.Errorf("the block has %d", r.In[0])
		}
		q := &Request{Action: Execute, Nexus: g.n[1].ID(), Revision: AnyRevision, Command: &Command{CDB: unhex(cdb10(0x2a, 0, 5, 1)), Out: first}, Still: func() bool { return false }}
		if _, _, err := g.units[0].Serve(t.Context(), q); ashlar.KindOf(err) != ashlar.Canceled {
			t.Errorf("of a gateway that is gone: %v", err)
		}
		if r := do(g.n[0], cdb10(0x28, 0, 5, 1)); r.In[0] != 2 {
			t.Errorf("the block has %d", r.In[0])
		}
	})
}

// SPC-4 §6.37, §6.45: one group leads to the device, and initiators may say which.
func TestInitiatorsChooseTheActiveGroup(t *testing.T) {
	f := setup(t, Config{Activate: func(_ context.Context, group uint16) error {
		return map[uint16]error{3: ashlar.Busy, 4: ashlar.Timeout, 5: ashlar.Permission, 9: ashlar.NotExist}[group]
	}}, 512)
	f.target.SetGroups([]PortGroup{{ID: 1, Ports: []uint16{1}}, {ID: 2, Ports: []uint16{2}}})
	n := f.nexus("a", 1)
	f.unit.SetActive(2)
	want(t, do(n, "00 00 00 00 00 00"), "2a/06")
	r := want(t, do(n, "a3 0a 00 00 00 00 00 00 00 ff 00 00"), "good")
	if r.In[4]&0xf != nonOptimized || r.In[16]&0xf != optimized {
		t.Errorf("the groups are %x", r.In)
	}
	if in := do(n, "12 00 00 00 ff 00").In; in[5]&0x30 != 0x30 {
		t.Errorf("TPGS in %x", in[:8])
	}
	for list, how := range map[string]string{
		"00000001": "good", "00000009": "26/00", "02000001": "26/00",
		"00000001 00000001": "good", // two ways to one gateway, as Windows has it for round robin
		"00000001 01000002": "good", "00000001 00000002": "26/00", "01000002": "good",
		"00000003": "status 08", "00000004": "status 08", // it moves just now
		"00000005": "67/0a",
	} {
		b := append(make([]byte, 4), unhex(list)...)
		if got := do(n, fmt.Sprintf("a4 0a 00 00 00 00 %08x 00 00", len(b)), b...).String(); got != how {
			t.Errorf("%s: %s, want %s", list, got, how)
		}
	}
}

// word is an initiator that says whether it still waits.
type word struct {
	yes   bool
	asked int
}

func (w *word) Waits(context.Context) bool {
	w.asked++
	return w.yes
}

// I-9: a write before which others came to the same blocks, after it was sent, is done
// only if its initiator says that it has not given it up.
func TestAWriteThatWasOvertakenIsAskedAbout(t *testing.T) {
	f := setup(t, Config{}, 512)
	a, b := f.nexus("a", 1), f.nexus("b", 2)
	block := func(v byte) []byte { return append([]byte{v}, make([]byte, 511)...) }
	write := func(n *Nexus, lba uint32, v byte, since uint64, w *word) reply {
		return send(n, &Command{LUN: lun1, CDB: unhex(cdb10(0x2a, 0, lba, 1)), Out: block(v), Since: since, Waiter: w})
	}
	holds := func(lba uint32, v byte) {
		t.Helper()
		if r := do(a, cdb10(0x28, 0, lba, 1)); r.In[0] != v {
			t.Errorf("block %d has %d, not %d", lba, r.In[0], v)
		}
	}
	sent := Timestamp()
	want(t, do(b, cdb10(0x2a, 0, 5, 1), block(2)...), "good")
	gone := &word{}
	want(t, write(a, 5, 1, sent, gone), "status 08")
	holds(5, 2)
	there := &word{yes: true}
	want(t, write(a, 5, 1, sent, there), "good")
	holds(5, 1)
	want(t, write(a, 5, 3, Timestamp(), gone), "good") // nobody was there since
	want(t, write(a, 6, 3, sent, gone), "good")        // nobody was there
	want(t, write(b, 5, 4, Timestamp(), gone), "good")
	if gone.asked != 1 || there.asked != 1 {
		t.Errorf("asked %d and %d times", gone.asked, there.asked)
	}
	for range pastMin {
		want(t, do(b, cdb10(0x2a, 0, 7, 1), block(2)...), "good")
	}
	want(t, write(a, 9, 3, sent, gone), "status 08") // more was written than is remembered
	sent = Timestamp()
	want(t, write(a, 9, 3, sent, gone), "good")
	f.unit.medium.Load().regions.Renew() // by another gateway, perhaps
	want(t, write(a, 9, 3, sent, gone), "status 08")
	want(t, write(a, 9, 3, Timestamp(), gone), "good")

	sent = Timestamp() // the same of reservations
	want(t, do(b, "16 00 00 00 00 00"), "good")
	want(t, do(b, "17 00 00 00 00 00"), "good")
	want(t, send(a, &Command{LUN: lun1, CDB: unhex("16 00 00 00 00 00"), Since: sent, Waiter: gone}), "status 08")
	want(t, do(b, "16 00 00 00 00 00"), "good")
}
