package address

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	// awaitTimeout is how long Await waits.
	awaitTimeout = 15 * time.Second
	awaitPoll    = 100 * time.Millisecond
)

// Await waits until the gateway preferred holds an address, or any gateway if preferred is empty. It fails at once if
// no gateway can take the address.
func Await(ctx context.Context, c *admin.Conn, addr netip.Addr, preferred string) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	why := "no gateway holds the address yet"
	for {
		all, err := List(ctx, c)
		if err != nil && ctx.Err() == nil {
			return Status{}, err
		}
		for _, a := range all {
			if a.Address.Addr() != addr {
				continue
			}
			if a.Gateway != "" && (preferred == "" || a.Gateway == preferred) {
				return a, nil
			}
			if why = a.Why; a.Stuck {
				return Status{}, cmderr.Hintf(ashlar.E("address", ashlar.NotReady, addr.String(), errors.New("no gateway can take the address: "+why)),
					"the address stays configured and comes up as soon as a gateway can take it; to remove it, run `ashlar address remove %s`", addr)
			}
		}
		if !clock.Sleep(ctx, clock.Real, awaitPoll) {
			return Status{}, cmderr.Hintf(ashlar.E("address", ashlar.Timeout, addr.String(), errors.New(why)),
				"the gateways keep trying; run `ashlar address list` to see why the address has not arrived")
		}
	}
}
