package cli

import (
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/client"
)

// A gateway that was lost, or had the last address, still says that it has what is no more.
func TestOnlyAddressesThatThereAreKeepANodeFromBeingDisabled(t *testing.T) {
	a := netip.MustParsePrefix("192.0.2.1/24")
	all := &client.Addresses{Nodes: map[string]client.AddressNode{"n1": {Has: map[netip.Addr]client.AddressClaim{a.Addr(): {}}}}}
	if hasAddress(all, "n1") {
		t.Error("it has an address that was removed")
	}
	all.List = []client.Address{{Net: a}}
	if !hasAddress(all, "n1") || hasAddress(all, "n2") {
		t.Error("who has an address is not known")
	}
}
