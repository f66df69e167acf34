package service

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// floatingWorld returns a cluster in which every session uses a floating address.
func floatingWorld(t *testing.T) *world {
	w := newWorld()
	value := []byte(`{"address":"127.0.0.1/8","interface":"lo","group":32768}`)
	if err := w.PutDocuments(t.Context(), ashlar.Document{Name: "address/127.0.0.1", Value: value}); err != nil {
		t.Fatal(err)
	}
	return w
}

// An initiator comes back by a floating address to another gateway, but only to the portal
// group that it knows.
func TestAFloatingAddressIsOnePortalGroupAtAllGateways(t *testing.T) {
	t.Parallel()
	_, conns := floatingWorld(t).two(t)
	for i, c := range conns {
		if got := c.Keys["TargetPortalGroupTag"]; got != "32768" {
			t.Errorf("gateway %d is group %s", i+1, got)
		}
	}
}

// An initiator logs in where discovery tells it to, and not where it asked.
func TestDiscoveryShowsAFloatingAddressOnce(t *testing.T) {
	t.Parallel()
	const came, another = "192.0.2.100:3260", "192.0.2.101:3260"
	g := &Gateway{conf: Config{Name: "n1", Announce: []string{"192.0.2.1:3260"}}, portals: new(portals)}
	view := &clusterView{conf: &g.conf, port: 1, tags: map[netip.Addr]uint16{
		netip.MustParseAddrPort(came).Addr(): 32768, netip.MustParseAddrPort(another).Addr(): 32769,
	}, all: map[string]admin.Gateway{"n2": {Port: 2, Portals: []string{another}}, "n3": {Port: 3, Portals: []string{another}}}}
	got := fmt.Sprint(g.portalsFor(view, netip.MustParseAddrPort(came)))
	if want := "[" + came + ",32768 192.0.2.1:3260,1 " + another + ",32769]"; got != want {
		t.Errorf("the portals are %s, want %s", got, want)
	}
}

// onlyUnit returns the one logical unit of a gateway.
func (m *member) onlyUnit() (u guided) {
	for _, u = range m.gateway.Load().now.Load().guide.Load().units {
		break
	}
	return u
}

// moveImage assigns the image to a gateway, and waits until that gateway owns it.
func (w *world) moveImage(t *testing.T, to int) {
	t.Helper()
	err := state.ChangeImageOwner(t.Context(), w, fmt.Sprintf("%p", w.images["default/a"]), func(o *state.ImageOwner) { o.Wanted = fmt.Sprint("n", to+1) })
	if err != nil {
		t.Fatal(err)
	}
	poll(t, "the image has moved", func() bool { return w.owner(t) == to })
}

func mustDo(t *testing.T, c *iscsitest.Conn, out []byte, cdb ...byte) {
	t.Helper()
	if r := do(t, c, 1, 0, out, cdb...); r.Status != 0 {
		t.Fatalf("command %x: %+v", cdb, r)
	}
}

func TestRegistrationsKnowAllPortsThroughEveryGateway(t *testing.T) {
	t.Parallel()
	for w, want := range map[*world][]uint16{newWorld(): {1, 2}, floatingWorld(t): {1, 2, 32768}} {
		members, conns := w.two(t)
		w.moveImage(t, 0)
		u := members[0].onlyUnit()
		poll(t, "the owner knows both gateways", func() bool { return len(u.image.s.view.groups()) == 2 })
		for i, c := range conns {
			mustDo(t, c, []byte{15: 1, 20: 0x04, 23: 0}, 0x5f, 0, 0, 0, 0, 0, 0, 0, 24, 0) // REGISTER with ALL_TG_PT
			var got []uint16
			for _, r := range u.scsi.State().Registrations {
				got = append(got, r.Nexus.Port)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("gateway %d has registered the ports %v, want %v", i+1, got, want)
			}
			key := []byte{7: 1, 23: 0}
			mustDo(t, c, key, 0x5f, 1, 1, 0, 0, 0, 0, 0, 24, 0) // RESERVE
			to := scsi.NexusID{Initiator: "iqn.ab,i,0x000000000001", Port: want[len(want)-1]}
			move := append([]byte{7: 1, 15: 2, 19: 9, 23: 28, 24: 0x45, 27: 24}, to.Initiator+"\x00"...)
			cdb := []byte{0x5f, 7, 1, 8: byte(len(move)), 0} // REGISTER AND MOVE
			if do(t, c, 1, 0, move, cdb...).Status == 0 {
				t.Fatal("the reservation has moved to a port that does not exist")
			}
			binary.BigEndian.PutUint16(move[18:], to.Port)
			mustDo(t, c, move, cdb...)
			if got := u.scsi.State().Holder; got != to {
				t.Errorf("gateway %d has moved the reservation to %v, want %v", i+1, got, to)
			}
			mustDo(t, c, key, 0x5f, 3, 0, 0, 0, 0, 0, 0, 24, 0) // CLEAR
		}
	}
}

// reservedAtSecond starts two gateways. A session on the second holds RESERVE and PREVENT through a floating address.
func reservedAtSecond(t *testing.T) (w *world, members [2]*member) {
	w = floatingWorld(t)
	w.stable = time.Millisecond
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a", Removable: true}))
	var c *iscsitest.Conn
	for i, name := range []string{"n1", "n2"} {
		_, m, addr := w.start(t, name)
		members[i], c = m, login(t, addr, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:" + name})
		w.moveImage(t, 0)
	}
	mustDo(t, c, nil, 0x16, 0, 0, 0, 0, 0)
	mustDo(t, c, nil, 0x1e, 0, 0, 0, 1, 0)
	return w, members
}

func (m *member) wantReserved(t *testing.T, want bool) {
	t.Helper()
	if s := m.onlyUnit().scsi.State(); (s.Reserved.Initiator != "") != want || (len(s.Prevented) > 0) != want {
		t.Fatalf("RESERVE is held by %v and PREVENT by %v, want held: %v", s.Reserved, s.Prevented, want)
	}
}

func TestANewOwnerKeepsOnlyLiveReservationsOfAFloatingAddress(t *testing.T) {
	t.Parallel()
	w, members := reservedAtSecond(t)
	for _, to := range []int{1, 0, 1} {
		w.moveImage(t, to)
		members[to].wantReserved(t, true)
	}
	members[1].cut.Store(true)
	members[1].fence()
	poll(t, "the first gateway has taken over", func() bool { return w.owner(t) == 0 })
	members[0].wantReserved(t, false)
}

func TestAGatewayRestartReleasesOnlyEndedReservationsOfAFloatingAddress(t *testing.T) {
	t.Parallel()
	_, members := reservedAtSecond(t)
	restart := func(name string, port uint16, held bool) {
		t.Helper()
		if _, err := members[0].gateway.Load().now.Load().greeted(&wire.GreetGateway{From: name, Incarnation: 1000, Port: port}); err != nil {
			t.Fatal(err)
		}
		members[0].wantReserved(t, held)
	}
	restart("n3", 3, true)
	members[0].cut.Store(true)
	restart("n4", 4, true)
	members[0].cut.Store(false)
	members[1].cut.Store(true)
	members[1].fence()
	poll(t, "the second gateway has stopped", func() bool { return members[1].gateway.Load().now.Load() == nil })
	restart("n2", 2, false)
}

// An image follows its use to a gateway, and a floating address names none.
func TestUseThroughAFloatingAddressCountsForItsGateway(t *testing.T) {
	t.Parallel()
	w := floatingWorld(t)
	members, c := w.two(t)
	w.moveImage(t, 0)
	used := &members[0].onlyUnit().image.used
	used.mu.Lock()
	used.began = time.Now().Add(time.Hour) // the window stays open
	used.mu.Unlock()
	mustDo(t, c[1], make([]byte, 512), 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0)
	used.mu.Lock()
	defer used.mu.Unlock()
	if used.counts[2] == 0 {
		t.Errorf("commands by port: %v", used.counts)
	}
}
