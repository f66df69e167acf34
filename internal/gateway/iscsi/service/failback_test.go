package service

import (
	"fmt"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/state"
)

// An image that initiators have moved fails back when they reach its preferred gateway again. It stays if they move it
// again.
func TestAnImageFailsBackWithItsInitiators(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.stable, w.back = 50*time.Millisecond, 100*time.Millisecond
	uuid := fmt.Sprintf("%p", w.image("default/a", 1<<20))
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	names := []string{"n1", "n2"}
	var addrs [2]string
	for i, name := range names {
		_, _, addrs[i] = w.start(t, name)
		login(t, addrs[i], iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:first"}).Close()
	}
	at := 0
	if preferred(uuid, names) == "n2" {
		at = 1
	}
	said := func() state.ImageOwner {
		owners, _, err := state.ImageOwners(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		return owners[uuid]
	}
	isAtPreferred := func() bool { o := said(); return o.Gateway == names[at] && o.Session != 0 }
	poll(t, "the image is at home", isAtPreferred)
	away := login(t, addrs[1-at], iscsitest.Options{Target: disk1})
	if r := do(t, away, 1, 0, []byte{0, 0, 0, 0, 0, 0, 0, byte(2 - at)}, 0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0); r.Status != 0 {
		t.Fatalf("set target port groups: %+v", r)
	}
	s := w.members[names[1-at]].gateway.Load().now.Load()
	s.mu.Lock()
	i := s.images["default/a"]
	s.mu.Unlock()
	if i.own.Load() == nil || i.reachedAt(nil, time.Now()) {
		t.Error("it does not stay with an initiator that is not at its home")
	}
	login(t, addrs[at], iscsitest.Options{Target: disk1})
	poll(t, "the image is at home again", isAtPreferred)
	o := said()
	if o.Wanted != "" || o.Followed || o.Returned == 0 {
		t.Errorf("of the image it is said %+v", o)
	}
	o.Followed = true // once more
	for after, want := range map[time.Duration]bool{returnEvery / 2: false, returnEvery + time.Minute: true} {
		if got := mayReturn(&o, time.Now().Add(after), returnAfter); got != want {
			t.Errorf("%v later it may return: %v", after, got)
		}
	}
}
