package service

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// two are two gateways of one image, and an initiator at each.
func two(t *testing.T) (w *world, members [2]*member, conns [2]*iscsitest.Conn) {
	t.Helper()
	w = newWorld()
	members, conns = w.two(t)
	return w, members, conns
}

func (w *world) two(t *testing.T) (members [2]*member, conns [2]*iscsitest.Conn) {
	t.Helper()
	w.image("default/a", 8<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	for i, name := range []string{"n1", "n2"} {
		_, m, addr := w.start(t, name)
		members[i] = m
		conns[i] = login(t, addr, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + name})
		do(t, conns[i], 1, 0, nil, 0, 0, 0, 0, 0, 0)
	}
	return members, conns
}

// owner returns which of two gateways has the image.
func (w *world) owner(t *testing.T) (owner int) {
	t.Helper()
	poll(t, "one has the image", func() bool {
		owners, _, err := state.ImageOwners(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range owners {
			if o.Session != 0 {
				owner = int(o.Gateway[1] - '1')
				return true
			}
		}
		return false
	})
	return owner
}

func TestWhatOneGatewayWritesAnotherReads(t *testing.T) {
	t.Parallel()
	_, _, c := two(t)
	for i, n := range []int{1, 2048, 5000} {
		for from := range c {
			data := bytes.Repeat([]byte{byte(10*i + from + 1)}, n*512)
			cdb := make([]byte, 16)
			cdb[0] = 0x8a
			binary.BigEndian.PutUint32(cdb[10:], uint32(n))
			if r := do(t, c[from], 1, 0, data, cdb...); r.Status != 0 {
				t.Fatalf("write of %d blocks through gateway %d: %+v", n, from+1, r)
			}
			cdb[0] = 0x88
			r := do(t, c[1-from], 1, len(data), nil, cdb...)
			if r.Status != 0 || !bytes.Equal(r.In, data) {
				t.Fatalf("read of %d blocks through gateway %d: status %d, %d bytes", n, 2-from, r.Status, len(r.In))
			}
		}
	}
}

// A reservation that is taken through one gateway stops initiators at the other, and
// they are told of what happens to theirs with the next command, as at one target.
func TestReservationsHoldThroughAllGateways(t *testing.T) {
	t.Parallel()
	_, _, c := two(t)
	out := func(i int, action, typ byte, key, action2 uint64) *iscsitest.Result {
		p := make([]byte, 24)
		binary.BigEndian.PutUint64(p, key)
		binary.BigEndian.PutUint64(p[8:], action2)
		for {
			r, err := c[i].Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: []byte{0x5f, action, typ, 0, 0, 0, 0, 0, 24, 0}, Out: p})
			if err != nil {
				t.Fatal(err)
			}
			if r.Status != 2 || r.Sense[12] != 0x2a || r.Sense[13] != 6 { // the gateways have just met
				return r
			}
		}
	}
	for round := range 2 {
		a, b := round, 1-round
		for i, key := range map[int]uint64{a: 1, b: 2} {
			if r := out(i, 6, 0, 0, key); r.Status != 0 {
				t.Fatalf("register: %+v", r)
			}
		}
		if r := out(a, 1, 5, 1, 0); r.Status != 0 { // write exclusive, registrants only
			t.Fatalf("reserve: %+v", r)
		}
		if r := out(b, 4, 5, 2, 1); r.Status != 0 { // preempt
			t.Fatalf("preempt: %+v", r)
		}
		r, err := c[a].Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: make([]byte, 6)})
		if err != nil || r.Status != 2 || r.Sense[12] != 0x2a || r.Sense[13] != 5 {
			t.Errorf("who was preempted is told %+v, %v", r, err)
		}
		block := make([]byte, 512)
		if r := do(t, c[a], 1, 0, block, 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0); r.Status != 0x18 {
			t.Errorf("its write ends with %+v", r)
		}
		if r := out(b, 3, 0, 2, 0); r.Status != 0 {
			t.Fatalf("clear: %+v", r)
		}
	}
}

// The log names who took a reservation from whom, with the image and the gateway's incarnation.
func TestALostReservationIsInTheLog(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget())
	g, _, _ := w.start(t, "n1")
	poll(t, "it serves", func() bool { return g.now.Load() != nil })
	s := g.now.Load()
	var log bytes.Buffer
	mine := &serving{conf: s.conf, view: s.view}
	mine.conf.Logger = slog.New(slog.NewTextHandler(&log, nil))
	mine.states.add(&unit{state: "key", lun: admin.LUN{Source: "default/a"}})
	a, b := scsi.NexusID{Initiator: "iqn.a", Port: 1}, scsi.NexusID{Initiator: "iqn.b", Port: 2}
	was := scsi.State{Revision: 7, Type: scsi.ExclusiveAccess, Holder: a, Events: []scsi.Event{{Seq: 7, Nexus: b, Code: 0x2a05}}}
	is := scsi.State{Revision: 8, Type: scsi.ExclusiveAccess, Holder: b, Events: append(was.Events, scsi.Event{Seq: 8, Nexus: a, Code: 0x2a05})}
	mine.logState("key", was.Append(nil), is.Append(nil))
	for _, want := range []string{
		`msg="persistent reservation changed" image=default/a revision=8 incarnation=1 type=3 holder=iqn.b was=iqn.a`,
		`msg="unit attention raised for initiators" image=default/a revision=8 incarnation=1 code=2a/05 initiator=iqn.a`,
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("there is no %s in\n%s", want, &log)
		}
	}
	if n := strings.Count(log.String(), "\n"); n != 2 {
		t.Errorf("%d lines", n)
	}
}

// What is registered without APTPL goes when all gateways were down together
// (SPC-4 §5.12.5), not when one of them was.
func TestPowerIsOnWhileAGatewayLives(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	for i, aptpl := range []byte{0, 1} {
		key := make([]byte, 24)
		key[15], key[20] = byte(i+1), aptpl
		r := do(t, c[i], 1, 0, key, 0x5f, 6, 0, 0, 0, 0, 0, 0, 24, 0)
		if r.Status != 0 {
			t.Fatalf("register: %+v", r)
		}
		if i == 0 { // without APTPL
			members[0].fence()
			_, m, addr := w.start(t, "n3")
			members[0] = m
			c[0] = login(t, addr, iscsitest.Options{Target: disk1})
			if got := keys(t, c[0]); got != 1 {
				t.Errorf("after one of two is gone %d are registered", got)
			}
			continue
		}
	}
	for _, m := range members {
		m.fence()
	}
	_, m, addr := w.start(t, "n4")
	c[0] = login(t, addr, iscsitest.Options{Target: disk1})
	if got := keys(t, c[0]); got != 2 {
		t.Errorf("with APTPL %d of 2 are registered after a loss of power", got)
	}
	key := make([]byte, 24)
	key[15] = 9
	if r := do(t, c[0], 1, 0, key, 0x5f, 6, 0, 0, 0, 0, 0, 0, 24, 0); r.Status != 0 { // APTPL = 0
		t.Fatalf("register: %+v", r)
	}
	m.fence()
	_, _, addr = w.start(t, "n5")
	if got := keys(t, login(t, addr, iscsitest.Options{Target: disk1})); got != 0 {
		t.Errorf("without APTPL %d are registered after a loss of power", got)
	}
}

// An empty drive has no owner: what an initiator registers through one gateway is known to
// the others.
func TestAllGatewaysKnowTheStateOfAnEmptyDrive(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget(admin.LUN{Number: 1, Removable: true}))
	var c [2]*iscsitest.Conn
	for i, name := range []string{"n1", "n2"} {
		_, _, addr := w.start(t, name)
		c[i] = login(t, addr, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + name})
	}
	for i := range c {
		key := make([]byte, 24)
		key[15] = byte(i + 1)
		if r := do(t, c[i], 1, 0, key, 0x5f, 6, 0, 0, 0, 0, 0, 0, 24, 0); r.Status != 0 {
			t.Fatalf("register: %+v", r)
		}
		poll(t, "the other gateway knows", func() bool { return keys(t, c[1-i]) == i+1 })
	}
}

// While a medium is changed the gateway that had the last one takes a reservation, as it has
// not heard of the change. It holds where the new medium is.
func TestAReservationDuringAChangeOfTheMediumHolds(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.image("default/b", 2<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a", Removable: true}))
	var c [2]*iscsitest.Conn
	var members [2]*member
	for i, name := range []string{"n1", "n2"} {
		_, m, addr := w.start(t, name)
		members[i], c[i] = m, login(t, addr, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + name})
	}
	last := w.owner(t)
	next := 1 - last
	about, err := members[next].Describe(t.Context(), "default/b")
	if err == nil {
		err = state.ChangeImageOwner(t.Context(), w, about.UUID, func(o *state.ImageOwner) { o.Wanted = []string{"n1", "n2"}[next] })
	}
	if err != nil {
		t.Fatal(err)
	}
	members[last].blind.Store(true) // to the new medium
	w.change(t, edit(func(x *admin.Target) error { x.LUN(1).Source = "default/b"; return nil }))
	write := func(i int) byte { return do(t, c[i], 1, 0, make([]byte, 512), 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0).Status }
	poll(t, "the new medium is written to", func() bool {
		r := do(t, c[next], 1, 8, nil, 0x25, 0, 0, 0, 0, 0, 0, 0, 0, 0)
		return r.Status == 0 && binary.BigEndian.Uint32(r.In) == 2<<20/512-1 && write(next) == 0
	})
	if r := do(t, c[last], 1, 0, nil, 0x16, 0, 0, 0, 0, 0); r.Status != 0 { // RESERVE(6)
		t.Fatalf("reserve: %+v", r)
	}
	poll(t, "the reservation holds", func() bool { return write(next) == 0x18 })
	members[last].blind.Store(false)
	poll(t, "who has it writes to the new medium", func() bool {
		r := do(t, c[last], 1, 8, nil, 0x25, 0, 0, 0, 0, 0, 0, 0, 0, 0)
		return r.Status == 0 && binary.BigEndian.Uint32(r.In) == 2<<20/512-1 && write(last) == 0
	})
}

// keys counts what is registered.
func keys(t *testing.T, c *iscsitest.Conn) int {
	t.Helper()
	in := do(t, c, 1, 255, nil, 0x5e, 0, 0, 0, 0, 0, 0, 0, 255, 0).In
	return int(binary.BigEndian.Uint32(in[4:])) / 8
}

// Of two gateways that could take an image one does, and the other knows it.
func TestOneOfSeveralGatewaysTakesTheImageOfAFailedOne(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	_, m, addr := w.start(t, "n3")
	all := append(members[:], m)
	conns := append(c[:], login(t, addr, iscsitest.Options{Target: disk1}))
	for len(all) > 1 {
		lost := -1
		poll(t, "one has the image", func() bool {
			for i, o := range all {
				o.mu.Lock()
				for _, d := range o.has {
					if !d.closed.Load() {
						lost = i
					}
				}
				o.mu.Unlock()
			}
			return lost >= 0
		})
		all[lost].fence()
		all, conns = append(all[:lost:lost], all[lost+1:]...), append(conns[:lost:lost], conns[lost+1:]...)
		block := bytes.Repeat([]byte{byte(len(all))}, 512)
		for i := range conns {
			if r := do(t, conns[i], 1, 0, block, 0x2a, 0, 0, 0, 0, byte(i), 0, 0, 1, 0); r.Status != 0 {
				t.Errorf("write through one of %d that are left: %+v", len(all), r)
			}
			if r := do(t, conns[len(conns)-1-i], 1, 512, nil, 0x28, 0, 0, 0, 0, byte(i), 0, 0, 1, 0); !bytes.Equal(r.In, block) {
				t.Errorf("it is not there for another of %d", len(all))
			}
		}
	}
}

// SPC-4 §6.4: EXTENDED COPY reaches both units, whichever gateways have them.
func TestACopyGoesFromOneGatewaysImageToAnothers(t *testing.T) {
	t.Parallel()
	w, _, c := two(t)
	w.image("default/b", 8<<20)
	for name, wanted := range map[string]string{"default/a": "n1", "default/b": "n2"} {
		err := state.ChangeImageOwner(t.Context(), w, fmt.Sprintf("%p", w.images[name]), func(o *state.ImageOwner) { o.Wanted = wanted })
		if err != nil {
			t.Fatal(err)
		}
	}
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 2, Source: "default/b"}) }))
	owner := func(name string) string {
		owners, _, err := state.ImageOwners(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		return owners[fmt.Sprintf("%p", w.images[name])].Gateway
	}
	poll(t, "each has one", func() bool { return owner("default/a") == "n1" && owner("default/b") == "n2" })
	for n := range 8 { // others may read the images only: that is nothing to who copies
		w.change(t, func(all *admin.Targets) error {
			luns := []admin.LUN{{Number: 1, Source: "default/a", ReadOnly: true}, {Number: 2, Source: "default/b", ReadOnly: true}}
			for i := range luns {
				luns[i].Product = fmt.Sprintf("reader %d", n)
			}
			_, err := all.Add(admin.Target{Name: fmt.Sprintf("%s-%d", disk1, n), LUNs: luns})
			return err
		})
	}
	for i := range c {
		poll(t, "both units", func() bool { return luns(t, c[i]) == "012" })
		data := bytes.Repeat([]byte{byte(i + 5)}, 4*512)
		from, to := byte(i+1), byte(2-i)
		if r := do(t, c[i], from, 0, data, 0x2a, 0, 0, 0, 0, 0, 0, 0, 4, 0); r.Status != 0 {
			t.Fatalf("write: %+v", r)
		}
		list := make([]byte, 16)
		list[3], list[11] = 64, 28
		for _, lun := range []byte{from, to} {
			id := make([]byte, 32)
			id[0], id[4], id[5], id[7] = 0xe4, 1, 3, 8
			copy(id[8:], do(t, c[i], lun, 255, nil, 0x12, 1, 0x83, 0, 255, 0).In[8:16])
			list = append(list, id...)
		}
		segment := make([]byte, 28)
		segment[0], segment[1], segment[3], segment[7], segment[11], segment[27] = 2, 2, 24, 1, 4, 100
		if r := do(t, c[i], from, 0, append(list, segment...), 0x83, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 108, 0, 0); r.Status != 0 {
			t.Fatalf("copy through gateway %d: %+v", i+1, r)
		}
		if r := do(t, c[1-i], to, len(data), nil, 0x28, 0, 0, 0, 0, 100, 0, 0, 4, 0); !bytes.Equal(r.In, data) {
			t.Errorf("what gateway %d copied is not there", i+1)
		}
	}
}

// SPC-4 §6.45: an initiator has the image come to the gateway that it uses, both see it
// with the same answer, and it does not go back at once.
func TestAnInitiatorHasTheImageComeToIt(t *testing.T) {
	t.Parallel() // it waits until the second gateway counts as stable
	_, _, c := two(t)
	groups := func(i int) string {
		in := do(t, c[i], 1, 255, nil, 0xa3, 0x0a, 0, 0, 0, 0, 0, 0, 0, 255, 0, 0).In
		return fmt.Sprintf("%d:%d %d:%d", in[7], in[4]&0xf, in[19], in[16]&0xf)
	}
	for i := range c {
		poll(t, "the first gateway has it", func() bool { return groups(i) == "1:0 2:1" })
	}
	if r := do(t, c[1], 1, 0, []byte{0, 0, 0, 0, 0, 0, 0, 2}, 0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0); r.Status != 0 {
		t.Fatalf("set target port groups: %+v", r)
	}
	for i := range c {
		poll(t, "the second gateway has it", func() bool { return groups(i) == "1:1 2:0" })
	}
	r := do(t, c[0], 1, 0, []byte{0, 0, 0, 0, 0, 0, 0, 1}, 0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0)
	if !groupsNotSet(r) {
		t.Errorf("back at once: %+v", r)
	}
}

// groupsNotSet reports whether a command ended with SET TARGET PORT GROUPS COMMAND FAILED. Linux
// would repeat a command that ends with BUSY, and hold all I/O meanwhile.
func groupsNotSet(r *iscsitest.Result) bool {
	return len(r.Sense) > 13 && r.Sense[12] == 0x67 && r.Sense[13] == 0x0a
}

// If two initiators choose at once, one wins. The image does not move twice.
func TestOneOfTwoInitiatorsChooses(t *testing.T) {
	t.Parallel() // it waits until the second gateway counts as stable
	w, _, c := two(t)
	owner, uuid := w.owner(t), fmt.Sprintf("%p", w.images["default/a"])
	err := state.ChangeImageOwner(t.Context(), w, uuid, func(o *state.ImageOwner) { o.Since = 1 }) // it has long been there
	if err != nil {
		t.Fatal(err)
	}
	choose := func(by, group int) *iscsitest.Result {
		return do(t, c[by], 1, 0, []byte{0, 0, 0, 0, 0, 0, 0, byte(group + 1)}, 0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0)
	}
	done := make(chan *iscsitest.Result)
	go func() { done <- choose(1-owner, 1-owner) }()
	poll(t, "the first has chosen", func() bool {
		owners, _, err := state.ImageOwners(t.Context(), w)
		return err == nil && owners[uuid].Wanted != ""
	})
	if r := choose(owner, owner); !groupsNotSet(r) {
		t.Errorf("the second is answered %+v", r)
	}
	if r := <-done; r.Status != 0 {
		t.Errorf("the first is answered %+v", r)
	}
}

// A gateway that can not reach the one that has the image says so soon, and has initiators
// use another path until it can.
func TestWhoCanNotReachTheOwnerSendsInitiatorsElsewhere(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.hold = 200 * time.Millisecond
	members, c := w.two(t)
	block := bytes.Repeat([]byte{7}, 512)
	write := func(i int) *iscsitest.Result { return do(t, c[i], 1, 0, block, 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0) }
	state := func(i int) byte {
		in := do(t, c[i], 1, 255, nil, 0xa3, 0x0a, 0, 0, 0, 0, 0, 0, 0, 255, 0, 0).In
		return in[4+12*i] & 0xf
	}
	owner := w.owner(t)
	other := 1 - owner
	poll(t, "the other knows", func() bool { return write(other).Status == 0 })
	members[other].cut.Store(true)
	if r := write(other); r.Status != 2 || r.Sense[2]&0xf != 2 || r.Sense[12] != 4 || r.Sense[13] != 0x0a {
		t.Errorf("cut off, a write ends with %+v", r)
	}
	if got := state(other); got != 0xf {
		t.Errorf("its group is in state %x", got)
	}
	if r := write(owner); r.Status != 0 || state(owner) != 0 {
		t.Errorf("by the path to the owner: %+v", r)
	}
	members[other].cut.Store(false)
	poll(t, "it serves again", func() bool { return write(other).Status == 0 && state(other) == 1 })
}

// A gateway that is stopped in order opens no portal again while it waits for others.
func TestAGatewayThatLeavesKeepsItsPortalsClosed(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget())
	g, _, addr := w.start(t, "n1")
	login(t, addr, iscsitest.Options{Target: disk1})
	g.leave(t.Context(), g.now.Load())
	if p := g.currentPortals(); p.lacking() || len(p.open()) > 0 {
		t.Error("it listens, or tries to")
	}
}

// Nobody would wait for a gateway to give an image that it has not.
func TestAnImageWithoutALUNIsAtNoGateway(t *testing.T) {
	t.Parallel()
	w, members, _ := two(t)
	uuid := fmt.Sprintf("%p", w.images["default/a"])
	nobodys := func() bool {
		owners, _, err := state.ImageOwners(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		return owners[uuid].Gateway == "" && owners[uuid].Session == 0
	}
	remove := edit(func(x *admin.Target) error { return x.RemoveLUN(1) })
	w.owner(t)
	w.change(t, remove)
	poll(t, "nobody is said to have it", nobodys)
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 1, Source: "default/a"}) }))
	name := fmt.Sprintf("n%d", w.owner(t)+1)
	for _, m := range members {
		m.fence()
	}
	w.change(t, remove)
	if nobodys() {
		t.Fatal("who was lost has said something")
	}
	w.start(t, name)
	poll(t, "nobody is said to have it after the gateway came back", nobodys)
}

// Whatever a LUN makes of an image, what is written to it is kept apart for all.
func TestAllUnitsOfAnImageShareItsRegions(t *testing.T) {
	t.Parallel()
	i := &image{block: 512}
	i.size.Store(1 << 20)
	d, err := device(i, &admin.LUN{BlockSize: 4096, WriteThrough: true})
	if err != nil {
		t.Fatal(err)
	}
	if scsi.RegionsOf(d) != &i.regions {
		t.Error("this one has others")
	}
}

// The next owner does not repeat a command that ran while the previous owner's session expired. That would overwrite
// the writes in between (I-9).
func TestACommandOfAnExpiredOwnerIsNotRepeated(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	g, m, _ := w.start(t, "n1")
	poll(t, "the first has the image", func() bool { s := g.now.Load(); return s != nil && s.hasImages() })
	_, _, addr := w.start(t, "n2")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	swap := append([]byte{0x89}, make([]byte, 15)...)
	swap[13] = 1
	data := append(make([]byte, 512), bytes.Repeat([]byte{1}, 512)...)
	poll(t, "the second reaches it", func() bool { return do(t, c, 1, 512, nil, 0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0).Status == 0 })
	s := g.now.Load()
	s.mu.Lock()
	i := s.images["default/a"]
	s.mu.Unlock()
	lose := func() {
		m.fenced.Store(true)
		close(m.expired)
		for i.own.Load() != nil {
			clock.Sleep(t.Context(), clock.Real, time.Millisecond)
		}
	}
	m.written.Store(&lose)
	r := do(t, c, 1, 0, data, swap...)
	if r.Status != 2 || r.Sense[2]&0xf != 0xb {
		t.Errorf("of what is not known to be done it is said %+v", r)
	}
}
