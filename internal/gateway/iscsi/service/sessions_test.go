package service

import (
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

func TestWhatWentThroughASessionIsCounted(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.image("default/a", 1<<20)
	w.change(t, addTarget(admin.LUN{Number: 1, Source: "default/a"}))
	g, _, addr := w.start(t, "n1")
	c := login(t, addr, iscsitest.Options{Target: disk1})
	do(t, c, 1, 2048, nil, 0x28, 0, 0, 0, 0, 0, 0, 0, 4, 0)
	do(t, c, 1, 0, make([]byte, 512), 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0)
	if r := do(t, c, 1, 0, make([]byte, 512), 0x2a, 0, 0xff, 0, 0, 0, 0, 0, 1, 0); r.Status == 0 {
		t.Fatal("a write beyond the end succeeded")
	}
	all := g.now.Load().list(0).Sessions
	if len(all) != 1 || len(all[0].Connections) != 1 || len(all[0].Units) != 2 {
		t.Fatalf("%+v", all)
	}
	got := all[0].Connections[0].ConnectionUse
	if got.Commands < 2 || got.Responses < 1 || got.SentBytes < 2048 || got.ReceivedBytes < 512 || got.DataIn != 1 || got.DataOut != 0 {
		t.Errorf("%+v", got)
	}
	if u := all[0].Units[1]; u.LUN != 1 || u.Reads != 1 || u.ReadBytes != 2048 || u.WriteBytes != 512 {
		t.Errorf("%+v", u)
	}
}
