package master

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lasting has sessions last without being renewed.
func lasting(c *Config) { c.Lease, c.Dead = 10*time.Hour, 11*time.Hour }

// asker returns how to ask whoever leads.
func (c *cluster) asker() func(q, reply wire.Message) {
	l := masterconn.NewLeader(c.clientRPC("desk:1"), c.addrs(), clock.Real, testLogger("desk"))
	return func(q, reply wire.Message) {
		c.t.Helper()
		if err := l.Call(c.ctx(), q, reply); err != nil {
			c.t.Fatalf("%T: %v", q, err)
		}
	}
}

func eventsOf(ask func(q, reply wire.Message), kind string) []wire.Event {
	var p wire.EventsPage
	ask(&wire.ListEvents{Kinds: []string{kind}}, &p)
	return p.Events
}

// I-3
func TestAChangeThatIsSentAgainToTheNextLeaderIsOneEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, lasting)
		c.startAll()
		ask, raw := c.asker(), c.clientRPC("desk:1")
		var s wire.SessionOpenReply
		ask(&wire.SessionOpen{Name: "desk:1", Incarnation: 7, Nonce: 1}, &s)
		send := func() bool {
			addr := c.peer(c.leader().name).Addr
			o := &wire.Operation{Session: s.Session, Seq: 1, Lowest: 1, Body: &wire.SetVolume{Name: "v"}}
			return raw.Call(c.ctx(), addr, &wire.SessionHello{Session: s.Session, Incarnation: 7}, &wire.SessionRenewReply{}) == nil &&
				raw.Call(c.ctx(), addr, o, &wire.VolumeReply{}) == nil
		}
		eventually(t, "an answer", send)
		eventually(t, "the same again", send)
		first := c.leader().name
		c.kill(first)
		eventually(t, "the same from the next leader", send)
		if got := eventsOf(ask, wire.EventVolume); len(got) != 1 || got[0].By != (wire.Actor{Key: "secret", Addr: "127.0.0.1", Host: "desk:1"}) {
			t.Errorf("%+v", got)
		}
		ask(&wire.RemoveMaster{Name: first}, &wire.Empty{})
		if got := fmt.Sprint(eventsOf(ask, wire.EventMaster)); !strings.Contains(got, "leads after") || strings.Count(got, first+" is being removed") != 1 {
			t.Error(got)
		}
	})
}

// hasty is a clock on which time can be made to pass.
type hasty struct{ wallClock }

func (c *hasty) Now() clock.Time { return c.Clock.Now().Add(time.Duration(c.at.Load())) }

func TestEventsAgeByHoursThatPassAndNotByTheTimeOfDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := &hasty{wallClock{Clock: clock.Real}}
		c := newCluster(t, 1, func(cfg *Config) { lasting(cfg); cfg.Clock = clk })
		c.startAll()
		conn, ask := c.dial("desk:1"), c.asker()
		create := func(name string) { c.do(conn, &wire.SetVolume{Name: name}, &wire.VolumeReply{}) }
		create("old")
		err := c.leader().master.core.Load().Change(c.ctx(), func(tx meta.Tx, _ *meta.Env) (note string, err error) {
			for i := 0; i < event.KeepHours && err == nil; i++ {
				err = event.PassHour(tx)
			}
			return "", err
		})
		if err != nil {
			t.Fatal(err)
		}
		create("before")
		clk.off.Store(int64(10 * 365 * 24 * time.Hour))
		create("ahead")
		clk.at.Store(int64(time.Hour))
		eventually(t, "the old event goes", func() bool { return len(eventsOf(ask, wire.EventVolume)) < 3 })
		clk.off.Store(0)
		create("after")
		if got := eventsOf(ask, wire.EventVolume); len(got) != 3 || got[0].Subject != "before" || got[2].Time > clk.Wall() {
			t.Errorf("%+v", got)
		}
	})
}

func TestTheLargestCommitOfDocumentsHasRoomForItsEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, lasting)
		c.startAll()
		m := new(wire.PutDocuments)
		for i := range wire.DocumentsMax {
			value := fmt.Appendf(nil, `{"%01500d":1}`, i)
			m.Documents = append(m.Documents, wire.Document{Name: fmt.Sprintf("target/%0500d", i), Value: value})
		}
		c.do(c.dial("desk:1"), m, &wire.DocumentsReply{})
		if got := eventsOf(c.asker(), wire.EventTarget); len(got) == 0 || !strings.Contains(got[len(got)-1].What, "more events") {
			t.Errorf("%d events, and no word of the rest", len(got))
		}
	})
}

func TestSigningInTakesNoRoomOfAdministrators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, lasting)
		c.startAll()
		node := rpc.NewClient(rpc.Identity{Cluster: testCluster, Role: wire.RoleNode, Name: "n9", Incarnation: 7, Secret: testSecret}, rpc.ClientOptions{Dial: c.net.Dial})
		defer node.Close()
		m := &wire.ReportEvent{Nonce: 1, Event: wire.Event{Kind: wire.EventConsole, Subject: "alice", What: "signed in as viewer"}}
		if err := masterconn.NewLeader(node, c.addrs(), clock.Real, testLogger("n9")).Call(c.ctx(), m, &wire.Empty{}); err != nil {
			t.Fatal(err)
		}
		got := eventsOf(c.asker(), wire.EventConsole)
		if len(got) != 1 {
			t.Fatalf("%+v", got)
		}
		tx := &readTx{store: c.leader().master.store}
		if _, there := tx.Get(key.SourceEvent(uint64(event.Programs), got[0].Number)); !there {
			t.Error("it is not among those that anybody can cause")
		}
	})
}
