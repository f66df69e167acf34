package service

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-9: a command with an old token, from an earlier incarnation, or to an earlier incarnation of the owner is refused.
func TestALateForwardIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld()
	d := w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	g, m, addr := w.start(t, "n1")
	do(t, login(t, addr, iscsitest.Options{Target: disk1}), 1, 0, nil, 0, 0, 0, 0, 0, 0)
	s := g.now.Load()
	var unit uint64
	for id := range s.guide.Load().units {
		unit = id
	}
	poll(t, "the image is here", func() bool { return s.hasImages() })
	greet := func(incarnation uint64) (*wire.ForwardingToken, error) {
		p := new(wire.ForwardingToken)
		return p, m.Ask(t.Context(), g.conf.Addr, &wire.GreetGateway{From: "other", Incarnation: incarnation, Port: 9}, p)
	}
	token, err := greet(5)
	if err != nil {
		t.Fatal(err)
	}
	write := func(change func(*wire.Forward)) wire.ForwardOutcome {
		t.Helper()
		cdb := make([]byte, 10)
		cdb[0], cdb[8] = 0x2a, 1
		f := &wire.Forward{
			From: "other", Incarnation: 5, To: token.Incarnation, Token: token.Token, ID: forwards.Add(1), Unit: unit, Action: uint8(scsi.Execute), Target: disk1,
			Initiator: "iqn.2026-01.me,i,0x000000000000", Port: 9, Revision: scsi.AnyRevision, CDB: cdb, Data: make([]byte, 512),
		}
		f.Data[0] = 1
		change(f)
		var a wire.Forwarded
		if err := m.Ask(t.Context(), g.conf.Addr, f, &a); err != nil {
			t.Fatal(err)
		}
		return a.Outcome
	}
	for what, change := range map[string]func(*wire.Forward){
		"an old token":                     func(f *wire.Forward) { f.Token = int64(clock.Real.Now().Add(-tokenMax - time.Millisecond)) },
		"an earlier incarnation":           func(f *wire.Forward) { f.Incarnation-- },
		"an incarnation that has not come": func(f *wire.Forward) { f.Incarnation++ },
		"who has not greeted":              func(f *wire.Forward) { f.From = "nobody" },
		"another incarnation's token":      func(f *wire.Forward) { f.To++ },
	} {
		if got := write(change); got != wire.ForwardLate {
			t.Errorf("%s: outcome %d", what, got)
		}
	}
	if got := write(func(f *wire.Forward) { f.Unit++ }); got != wire.ForwardMoved {
		t.Errorf("another unit: outcome %d", got)
	}
	first := make([]byte, 512)
	if err := d.ReadAt(t.Context(), first, 0); err != nil || first[0] != 0 {
		t.Fatalf("something was written: %d, %v", first[0], err)
	}
	if got := write(func(*wire.Forward) {}); got != wire.ForwardDone {
		t.Errorf("in time: outcome %d", got)
	}
	if _, err := greet(4); ashlar.KindOf(err) != ashlar.Stale {
		t.Errorf("a greeting of an earlier incarnation: %v", err)
	}
}

// I-9: a gateway was killed with a write unread in the owner's socket, and the packet that
// says so is lost. The initiator has written the same block twice by another path when
// the write is read: it does not come after those.
func TestAWriteOfADeadGatewayDoesNotLandOnWhatWasWrittenSince(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	g, m, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	write := []byte{0x2a, 0, 0, 0, 0, 3, 0, 0, 1, 0}
	block := func(v byte) []byte { return bytes.Repeat([]byte{v}, 512) }
	do(t, c, 1, 0, block(0), write...)
	var token wire.ForwardingToken
	if err := m.Ask(t.Context(), g.conf.Addr, &wire.GreetGateway{From: "dead", Incarnation: 5, Port: 9}, &token); err != nil {
		t.Fatal(err)
	}
	late := &wire.Forward{
		From: "dead", Incarnation: 5, To: token.Incarnation, Token: token.Token, Since: token.Timestamp, ID: 1, Action: uint8(scsi.Execute), Target: disk1,
		Initiator: "iqn.2026-01.me,i,0x000000000000", Port: 9, Revision: scsi.AnyRevision, CDB: write, Data: block(1),
	}
	for id := range g.now.Load().guide.Load().units {
		late.Unit = id
	}
	for _, v := range []byte{1, 2} {
		if r := do(t, c, 1, 0, block(v), write...); r.Status != 0 {
			t.Fatalf("write: %+v", r)
		}
	}
	var a wire.Forwarded
	if err := m.Ask(t.Context(), g.conf.Addr, late, &a); err != nil {
		t.Fatal(err)
	}
	if a.Outcome == wire.ForwardDone && a.Status == 0 {
		t.Error("the late write is said to be done")
	}
	if r := do(t, c, 1, 512, nil, 0x28, 0, 0, 0, 0, 3, 0, 0, 1, 0); !bytes.Equal(r.In, block(2)) {
		t.Errorf("the block has %d", r.In[0])
	}
}

// An initiator that alternately writes the same blocks through two gateways is asked, and served.
func TestAlternatingWritesThroughTwoGatewaysAreAllDone(t *testing.T) {
	t.Parallel()
	_, _, c := two(t)
	for i := range 20 {
		block := bytes.Repeat([]byte{byte(i + 1)}, 512)
		if r := do(t, c[i%2], 1, 0, block, 0x2a, 0, 0, 0, 0, 3, 0, 0, 1, 0); r.Status != 0 {
			t.Fatalf("write %d: %+v", i, r)
		}
		if r := do(t, c[1-i%2], 1, 512, nil, 0x28, 0, 0, 0, 0, 3, 0, 0, 1, 0); !bytes.Equal(r.In, block) {
			t.Fatalf("after write %d the block has %d", i, r.In[0])
		}
	}
}

// The greeting of a new incarnation is answered when the commands of the previous one have ended and its reservations
// are released. That also holds for a second greeting after the first has timed out.
func TestANewIncarnationWaitsForTheEndOfTheLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g senders
		var begun, answered atomic.Int32
		greet := func(incarnation uint64, hold <-chan struct{}) {
			err := g.greet("a", incarnation, func() {
				<-hold
				begun.Add(1)
			})
			if err != nil {
				t.Error(err)
			}
			answered.Add(1)
		}
		now := make(chan struct{})
		close(now)
		greet(1, now)
		greet(1, now)
		if n := begun.Load(); n != 1 {
			t.Fatalf("it began %d times", n)
		}
		ctx, leave, ok := g.enter(t.Context(), &wire.Forward{From: "a", Incarnation: 1, ID: 7})
		if !ok {
			t.Fatal("it may not enter")
		}
		answered.Store(0)
		hold := make(chan struct{})
		go greet(2, hold)
		<-ctx.Done() // its command is aborted
		go greet(2, hold)
		synctest.Wait()
		if answered.Load() > 0 {
			t.Error("a greeting did not wait for a command of the earlier incarnation")
		}
		leave()
		synctest.Wait()
		if answered.Load() > 0 {
			t.Error("a greeting did not wait until the incarnation had begun")
		}
		close(hold)
		synctest.Wait()
		if a, b := answered.Load(), begun.Load(); a != 2 || b != 2 {
			t.Errorf("%d greetings answered, %d incarnations begun, want 2 and 2", a, b)
		}
		if _, _, ok := g.enter(t.Context(), &wire.Forward{From: "a", Incarnation: 1}); ok {
			t.Error("the earlier incarnation may enter")
		}
		if err := g.greet("a", 1, func() {}); err == nil {
			t.Error("the earlier incarnation is greeted")
		}
	})
}

func TestAnImageFollowsItsUse(t *testing.T) {
	t.Parallel()
	var u use
	now := time.Now()
	u.look(now)
	window := func(mine, others int) uint16 {
		for range mine {
			u.count(1, 1)
		}
		for range others {
			u.count(2, 1)
		}
		now = now.Add(followEvery)
		return u.look(now)
	}
	for range 3 * followWindows {
		if got := window(100, 100); got != 0 {
			t.Fatalf("of two that use it alike it follows %d", got)
		}
		if got := window(0, followLeast-1); got != 0 {
			t.Fatalf("for next to nothing it follows %d", got)
		}
	}
	for i := range followWindows {
		if got := window(5, 95); (got == 2) != (i == followWindows-1) {
			t.Fatalf("after %d windows it follows %d", i+1, got)
		}
	}
}

// Where an administrator wants an image it stays, and nobody reads that it goes.
func TestAnImageThatIsWantedFollowsNobody(t *testing.T) {
	t.Parallel()
	w, members, _ := two(t)
	owner := w.owner(t)
	s := members[owner].gateway.Load().now.Load()
	s.mu.Lock()
	own := s.images["default/a"].own.Load()
	s.mu.Unlock()
	for _, wanted := range []string{fmt.Sprintf("n%d", owner+1), ""} {
		var log bytes.Buffer
		i := &image{s: &serving{conf: s.conf, view: s.view, docs: s.docs}, uuid: fmt.Sprintf("%p", w.images["default/a"])}
		i.s.conf.Logger = slog.New(slog.NewTextHandler(&log, nil))
		i.own.Store(own)
		err := state.ChangeImageOwner(t.Context(), w, i.uuid, func(o *state.ImageOwner) { o.Wanted = wanted })
		if err != nil {
			t.Fatal(err)
		}
		other := s.view.others()[0].Port
		i.used = use{counts: map[uint16]int{other: followLeast}, port: other, inRow: followWindows - 1}
		i.follow(t.Context())
		owners, _, err := state.ImageOwners(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		goes := wanted == ""
		if got := owners[i.uuid]; got.Followed != goes || strings.Contains(log.String(), "moving an image to the gateway that receives most") != goes {
			t.Errorf("wanted at %q: %+v, and the log has %q", wanted, got, &log)
		}
	}
}

// Commands with more data than a message has go in pieces, or whole where they can not.
func TestLargeCommandsAreCut(t *testing.T) {
	t.Parallel()
	_, _, c := two(t)
	for i := range c {
		old, data := make([]byte, 255*512), make([]byte, 255*512)
		for k := range data {
			data[k] = byte(i + 1)
		}
		cdb := make([]byte, 16)
		cdb[0], cdb[13] = 0x89, 255 // COMPARE AND WRITE
		binary.BigEndian.PutUint64(cdb[2:], uint64(1000*(i+1)))
		if r := do(t, c[i], 1, 0, append(old, data...), cdb...); r.Status != 0 {
			t.Errorf("compare and write through gateway %d: %+v", i+1, r)
		}
		if r := do(t, c[1-i], 1, 0, append(old, data...), cdb...); r.Status != 2 || r.Sense[2]&0xf != 0xe {
			t.Errorf("the same again through the other: %+v", r)
		}
	}
}
