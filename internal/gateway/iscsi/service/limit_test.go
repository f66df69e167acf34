package service

import (
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

func TestRaisingALimitReleasesTheWaitingCommands(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"local image", "forwarded image", "published image", "local LUN", "forwarded initiator"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, limit, _ := strings.Cut(name, " ")
			w := newWorld()
			w.stable = time.Hour // a move of the image would also release the command
			members, conns := w.two(t)
			owner := w.owner(t)
			g, c, lun := members[owner].gateway.Load(), conns[owner], byte(1)
			switch path {
			case "forwarded":
				c = conns[1-owner]
			case "published":
				w.image("default/b", 1<<20)
				c, lun = login(t, g.conf.Portals[0], members[owner].publish(t, "b", hostA)), 0
			}
			setLUN := func(l admin.LUN) {
				w.change(t, edit(func(x *admin.Target) error {
					x.LUNs[0].Limits, x.LUNs[0].PerInitiator = l.Limits, l.PerInitiator
					return nil
				}))
			}
			do(t, c, lun, 0, nil, 0, 0, 0, 0, 0, 0)
			if limit == "image" {
				w.backlog.Store(int64(time.Hour))
			} else {
				low, s := admin.IOLimits{Bandwidth: 1 << 10}, g.now.Load()
				setLUN(map[string]admin.LUN{"LUN": {Limits: low}, "initiator": {PerInitiator: low}}[limit])
				poll(t, "the limit applies", func() bool { return s.served(disk1).take(c.Initiator, [8]byte{1: lun}, 8<<20) > time.Hour })
			}
			w.limited.Store(true)
			done := make(chan error, 1)
			go func() {
				for {
					r, err := c.Do(&iscsitest.Command{LUN: [8]byte{1: lun}, CDB: writeFirstBlock, Out: make([]byte, 512)})
					if err != nil || r.Status == 0 { // otherwise a unit attention
						done <- err
						return
					}
				}
			}()
			poll(t, "the command has checked the limit twice", func() bool { return w.rechecks.Load() >= 2 || len(done) > 0 })
			if len(done) > 0 {
				t.Fatalf("the write ended before the limit was raised: %v", <-done)
			}
			if w.backlog.Store(0); limit != "image" {
				setLUN(admin.LUN{Limits: admin.IOLimits{Bandwidth: 1 << 30}})
			}
			poll(t, "the write has ended", func() bool { return len(done) > 0 })
			wantError(t, "write", <-done, nil)
		})
	}
}
