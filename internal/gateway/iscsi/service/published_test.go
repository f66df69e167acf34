package service

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
	"github.com/ashlarfs/ashlar/internal/volume/intent"
)

const hostA, hostB = "iqn.2026-01.com.example:a", "iqn.2026-01.com.example:b"

var writeFirstBlock = []byte{0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0}

func wantError(t *testing.T, action string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s: got %v, want %v", action, err, want)
	}
}

func (m *member) publish(t *testing.T, image, initiator string) iscsitest.Options {
	t.Helper()
	l, err := m.admin().PublishImage(t.Context(), image, admin.PublishOptions{Initiator: initiator})
	wantError(t, "publish", err, nil)
	return iscsitest.Options{Target: l.Target, Initiator: initiator, User: l.User, Secret: l.Secret}
}

func wantNoLogin(t *testing.T, who, addr string, o iscsitest.Options) {
	t.Helper()
	_, err := iscsitest.Dial(t.Context(), addr, o)
	if refusal := new(iscsitest.LoginError); !errors.As(err, &refusal) {
		t.Fatalf("login of %s: got %v, want a refusal", who, err)
	}
}

// stallWrites makes writes wait for resume, even if they are aborted.
func stallWrites(d *scsitest.Memory) (started <-chan struct{}, resume func()) {
	begun, resumed := make(chan struct{}, 8), make(chan struct{})
	d.Before = func(_ context.Context, op string) error {
		if op == "write" {
			begun <- struct{}{}
			<-resumed
		}
		return nil
	}
	return begun, sync.OnceFunc(func() { close(resumed) })
}

func TestAPublishedImageServesOnlyItsCurrentInitiator(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(), t.Context()
	d := w.image("default/A", 1<<20)
	_, m, addr := w.start(t, "n1")
	conn, a := m.admin(), m.publish(t, "A", hostA)
	if again := m.publish(t, "default/A", hostA); again.Secret != a.Secret {
		t.Error("a repeated call changed the secret")
	}
	for _, c := range []struct {
		image, initiator string
		want             ashlar.Kind
	}{{"A", hostB, ashlar.Busy}, {"A", hostA, ashlar.Exist}, {"a", hostA, ashlar.NotExist}, {"A@s", hostA, ashlar.Invalid}, {"A", "", ashlar.Invalid}} {
		_, err := conn.PublishImage(ctx, c.image, admin.PublishOptions{Initiator: c.initiator, ReadOnly: true})
		wantError(t, fmt.Sprint(c), err, c.want)
	}
	c := login(t, addr, a)
	wantNoLogin(t, "another initiator", addr, iscsitest.Options{Target: a.Target, Initiator: hostB, User: a.User, Secret: a.Secret})
	wantNoLogin(t, "an initiator without the secret", addr, iscsitest.Options{Target: a.Target, Initiator: hostA})

	wantError(t, "unpublish from another initiator", conn.UnpublishImage(ctx, "A", hostB), nil)
	w.change(t, addTarget())
	login(t, addr, iscsitest.Options{Target: disk1})
	if r := do(t, c, 0, 0, make([]byte, 512), writeFirstBlock...); r.Status != 0 || m.throttled.Load() == 0 {
		t.Fatalf("write: %+v, %d bytes counted against the limits", r, m.throttled.Load())
	}
	if all, err := conn.TargetSessions(ctx); err != nil || len(all) != 2 || all[0].Units[0].Writes != 1 {
		t.Errorf("sessions: %+v, %v", all, err)
	}
	d.Resize(2 << 20)
	event(t, c, scsiEvent(0, 0x2a, 0x09))

	wantError(t, "unpublish", conn.UnpublishImage(ctx, "A", hostA), nil)
	if _, err := c.Do(&iscsitest.Command{CDB: make([]byte, 6)}); err == nil {
		t.Error("the session has survived")
	}
	l, err := conn.PublishImage(ctx, "A", admin.PublishOptions{Initiator: hostA, ReadOnly: true})
	wantError(t, "publish again", err, nil)
	wantNoLogin(t, "the earlier publication", addr, a)
	a.Secret = l.Secret
	c = login(t, addr, a)
	if r := do(t, c, 0, 0, make([]byte, 512), writeFirstBlock...); r.Status == 0 {
		t.Error("a read-only target accepted a write")
	}
	if r := do(t, c, 0, 255, nil, 0x12, 1, 0x83, 0, 255, 0); !bytes.Contains(hex.AppendEncode(nil, r.In), []byte(l.WWID[1:])) {
		t.Errorf("the identifiers %x lack the WWID %s", r.In, l.WWID)
	}
}

// I-7
func TestUnpublishingWaitsForAWriteInProgress(t *testing.T) {
	t.Parallel()
	w := newWorld()
	started, resume := stallWrites(w.image("default/a", 1<<20))
	defer resume()
	_, m, addr := w.start(t, "n1")
	c := login(t, addr, m.publish(t, "a", hostA))
	do(t, c, 0, 0, nil, 0, 0, 0, 0, 0, 0)
	_, err := c.Start(&iscsitest.Command{CDB: writeFirstBlock, Out: make([]byte, 512)})
	wantError(t, "write", err, nil)
	<-started
	for range 2 { // the second call finds the publication revoked
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		w.masters.refused.Store(0)
		go func() { done <- m.admin().UnpublishImage(ctx, "a", hostA) }()
		poll(t, "the fence waits", func() bool { return w.masters.refused.Load() > 3 || len(done) > 0 })
		cancel()
		wantError(t, "unpublish during a write", <-done, ashlar.Timeout)
	}
	_, err = m.admin().PublishImage(t.Context(), "a", admin.PublishOptions{Initiator: hostA})
	wantError(t, "publish during the fence", err, ashlar.Busy)
	resume()
	wantError(t, "unpublish", m.admin().UnpublishImage(t.Context(), "a", ""), nil)
	login(t, addr, m.publish(t, "a", hostB))
}

func TestAFenceStopsALoginThatHasAlreadyAuthenticated(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	_, m, addr := w.start(t, "n1")
	login(t, addr, iscsitest.Options{})
	m.gateway.Load().now.Load().published.watching.Do(func() {}) // the notification is late
	done := make(chan error, 1)
	m.sharing.Store(new(func() { done <- m.admin().UnpublishImage(t.Context(), "a", hostA) }))
	wantNoLogin(t, "a fenced initiator", addr, m.publish(t, "a", hostA))
	wantError(t, "unpublish", <-done, nil)
}

// I-9
func TestAPublishedImageMovesToAnotherGatewayOnlyAfterItsSession(t *testing.T) {
	t.Parallel()
	w := newWorld()
	var lost atomic.Bool
	w.image("default/a", 1<<20).Before = func(_ context.Context, op string) error {
		if op == "sync" && lost.Swap(false) {
			return intent.ErrInherited
		}
		return nil
	}
	_, m, first := w.start(t, "n1")
	o := m.publish(t, "a", hostA)
	old := login(t, first, o)
	g, _, second := w.start(t, "n2")
	login(t, second, iscsitest.Options{})
	var c *iscsitest.Conn
	moved := make(chan error, 1)
	go func() {
		var err error
		c, err = iscsitest.Dial(t.Context(), second, o)
		moved <- err
	}()
	poll(t, "the login has arrived", func() bool { return len(g.now.Load().server.Sessions()) == 2 })
	if r := do(t, old, 0, 0, make([]byte, 512), writeFirstBlock...); r.Status != 0 || len(moved) > 0 {
		t.Fatalf("the login has not waited for the first session, whose write got %+v", r)
	}
	wantError(t, "drain", m.admin().DrainGateway(t.Context(), "n1", true), nil)
	event(t, old, func(*iscsitest.PDU) bool { return true })
	old.Close()
	wantError(t, "login", <-moved, nil)
	defer c.Close()
	lost.Store(true)
	if r := do(t, c, 0, 0, nil, 0x35, 0, 0, 0, 0, 0, 0, 0, 0, 0); r.Status == 0 {
		t.Error("a flush hides the loss of the first session's unsynced writes")
	}
}

func TestTheThousandthPublishedImageCostsAtMostTwiceTheTenth(t *testing.T) {
	t.Parallel()
	w := newWorld()
	_, m, addr := w.start(t, "n1")
	login(t, addr, iscsitest.Options{})
	_, _, second := w.start(t, "n2")
	login(t, second, iscsitest.Options{})
	cost := map[int]int64{}
	for n := 1; n <= 1000; n++ {
		image := fmt.Sprintf("default/%d", n)
		w.image(image, 512)
		before := w.masters.cost.Load()
		login(t, addr, m.publish(t, image, hostA))
		if n == 10 || n == 1000 {
			wantError(t, "unpublish", m.admin().UnpublishImage(t.Context(), image, hostA), nil)
			cost[n] = w.masters.cost.Load() - before
		}
	}
	if t.Logf("requests and records of the caller and both gateways: %v", cost); cost[1000] > 2*cost[10] {
		t.Fail()
	}
}
