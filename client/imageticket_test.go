package client

import (
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
)

func TestOnlyAMigrationTakesAnImageFromALiveOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMastering(t), t.Context()
		a, _ := m.client()
		b, session := m.client()
		info, err := a.CreateImage(ctx, "vm", CreateImage{Size: 1 << 20})
		ok(t, err)
		first := &ImageTicket{Number: 1, Inode: info.Inode}
		source, err := a.OpenImage(ctx, "vm", OpenImage{Ticket: first})
		ok(t, err)
		go func() {
			if source.AwaitHandover(ctx) == nil {
				_ = source.Close(ctx) // the destination's result shows a failure
			}
		}()

		_, err = b.OpenImage(ctx, "vm", OpenImage{Ticket: &ImageTicket{Number: 2, Inode: info.Inode, Writer: 1}})
		want(t, "a second start", err, ashlar.Fenced)
		ok(t, source.WriteAt(ctx, make([]byte, dataBlock), 0, true))

		_, err = b.OpenImage(ctx, "vm", OpenImage{Ticket: &ImageTicket{Number: 3, Inode: info.Inode, Writer: 1, Migration: true}})
		ok(t, err)

		b.sessionExpired()
		session.lose()
		_, err = a.OpenImage(ctx, "vm", OpenImage{Ticket: &ImageTicket{Number: 4, Inode: info.Inode, Writer: 1}})
		want(t, "a start that may have cached blocks from before the last owner", err, ashlar.Fenced)
		next, err := a.OpenImage(ctx, "vm", OpenImage{Ticket: &ImageTicket{Number: 5, Inode: info.Inode, Writer: 3}})
		ok(t, err)
		ok(t, next.Close(ctx))
	})
}
