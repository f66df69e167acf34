package ctdb

import (
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/state"
)

// A gateway that is down, or that held the last address, still claims addresses that were removed.
func TestOnlyAddressesThatThereAreKeepANodeFromBeingDisabled(t *testing.T) {
	a := netip.MustParsePrefix("192.0.2.1/24")
	all := &address.Table{Nodes: map[string]state.AddressNode{"n1": {Has: map[netip.Addr]state.AddressClaim{a.Addr(): {}}}}}
	if hasAddress(all, "n1") {
		t.Error("it has an address that was removed")
	}
	all.List = []admin.Address{{Net: a}}
	if !hasAddress(all, "n1") || hasAddress(all, "n2") {
		t.Error("who has an address is not known")
	}
}
