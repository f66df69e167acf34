package socket_test

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestManyAddressesAreNotAsManyGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g socket.Guesses
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond) // nobody waits
		defer cancel()
		served := func(addr string) bool {
			right, ok := g.Turn(ctx, netip.MustParseAddr(addr))
			if ok {
				right()
			}
			return ok
		}
		guess := func(at int) (looked int) {
			b := netip.MustParseAddr("2001:db8::1:0").As16()
			for i := range 5000 {
				b[at], b[at+1] = byte(i>>8), byte(i)
				if _, ok := g.Turn(ctx, netip.AddrFrom16(b)); ok {
					looked++
				}
			}
			return looked
		}
		served("2001:db8::5")
		if n := guess(14); n > 100 {
			t.Errorf("%d guesses at once from one network", n)
		}
		if !served("192.0.2.1") {
			t.Error("a host of another network is kept out")
		}
		if n := guess(6); n > 100 {
			t.Errorf("%d guesses at once from many networks", n)
		}
		if !served("2001:db8::5") {
			t.Error("a neighbour that was right before is kept out")
		}
	})
}
