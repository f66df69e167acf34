package address

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestMoreClientsAreRememberedThanFitADocument(t *testing.T) {
	docs, addr := new(documenttest.Memory), netip.MustParseAddr("2001:1db8:1111:1111:1111:1111:1111:1111")
	var all []state.AddressClient
	for i := range uint16(state.AddressConnectionsMax + 1) {
		all = append(all, state.AddressClient{Port: 20048, From: netip.AddrPortFrom(addr, 50000+i)})
	}
	for _, n := range []int{1000, len(all), 3, 0} {
		if err := state.SetAddressClients(t.Context(), docs, addr, all[:n]); err != nil {
			t.Fatal(err)
		}
		got, err := state.ClientsOfAddress(t.Context(), docs, addr)
		if err != nil || !slices.Equal(got, all[:min(n, state.AddressConnectionsMax)]) {
			t.Errorf("of %d there are %d: %v", n, len(got), err)
		}
		pages, _, err := docs.Documents(t.Context(), "")
		if err != nil || slices.ContainsFunc(pages, func(d ashlar.Document) bool { return n == 0 || len(d.Value) > wire.DocumentMax }) {
			t.Errorf("of %d a document is too large, or left over: %v", n, err)
		}
	}
}
