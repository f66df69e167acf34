package state

import (
	"encoding/json"
	"math"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Who has come by an address is one document, however long their addresses are.
func TestClientsOfAnAddressAreOneDocument(t *testing.T) {
	all := make([]AddressClient, AddressClientsMax)
	for i := range all {
		all[i] = AddressClient{math.MaxUint16, netip.MustParseAddrPort("[2001:1db8:1111:1111:1111:1111:1111:1111]:65535")}
	}
	if b, err := json.Marshal(all); err != nil || len(b) > wire.DocumentMax {
		t.Errorf("they take %d bytes, at most %d: %v", len(b), wire.DocumentMax, err)
	}
}
