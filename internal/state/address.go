package state

import (
	"context"
	"net/netip"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The documents of floating addresses:
//
//	address/ADDR          an admin.Address, the configuration
//	address-node/GATEWAY  an AddressNode, the gateway's report
//
// The owner of an address is the holder of the lock address/ADDR. The reports only follow the lock.
const (
	AddressDocuments = "address" // prefix of both kinds
	AddressPrefix    = "address/"
	addressNodes     = "address-node/"
)

// AddressNode is a gateway's report on floating addresses.
type AddressNode struct {
	Session uint64 `json:"life"` // the session in which the gateway wrote the report
	// Has lists the addresses that the gateway holds.
	Has map[netip.Addr]AddressClaim `json:"has,omitempty"`
	// Awaits lists the addresses that the gateway is ready to take over, with the holder's ownership epoch.
	Awaits map[netip.Addr]uint64 `json:"awaits,omitempty"`
	// Failed is the reason why the gateway can hold no address, or empty.
	Failed string `json:"failed,omitempty"`
	// Ailing names a failing service. The gateway then gets only the addresses that no healthy
	// gateway can hold.
	Ailing string `json:"ailing,omitempty"`
	// SMB reports that the gateway is configured to serve SMB. While such a gateway can hold an
	// address, another gateway gets the address only as its preferred gateway.
	SMB bool `json:"smb,omitempty"`
	// Spare lists the addresses that the gateway prefers to give away, because they have few clients.
	Spare []netip.Addr `json:"spare,omitempty"`
	// Unable lists the addresses that the gateway cannot hold, with the reasons.
	Unable map[netip.Addr]string `json:"unable,omitempty"`
	// Expired lists some addresses that have expired, although the gateway was to keep them.
	Expired map[netip.Addr]AddressExpiry `json:"lapsed,omitempty"`
}

// AddressExpiry says that a gateway could not renew an address in time.
type AddressExpiry struct {
	Epoch uint64 `json:"turn"` // of the claim that ended
	// Stalled is for how many milliseconds the gateway's process did not run. It is 0 if the masters were late instead.
	Stalled int64 `json:"stalled_ms,omitempty"`
}

// AddressClaim is a gateway's claim to hold an address.
type AddressClaim struct {
	// Epoch is the ownership epoch. It exceeds those of all earlier claims, because a failed gateway
	// cannot withdraw its claim.
	Epoch uint64 `json:"turn"`
	Since int64  `json:"since"` // Unix seconds
}

// PutAddressNode writes the report of a gateway.
func PutAddressNode(ctx context.Context, docs ashlar.DocumentStore, gateway string, n AddressNode) error {
	return Change(ctx, docs, addressNodes+gateway, func(d *AddressNode) { *d = n })
}

// AddressNodes returns the reports by gateway.
func AddressNodes(ctx context.Context, docs ashlar.DocumentReader) (map[string]AddressNode, error) {
	list, _, err := docs.Documents(ctx, addressNodes)
	if err != nil {
		return nil, err
	}
	nodes := make(map[string]AddressNode, len(list))
	for _, d := range list {
		var n AddressNode
		if err := Decode(d, &n); err != nil {
			return nil, err
		}
		nodes[strings.TrimPrefix(d.Name, addressNodes)] = n
	}
	return nodes, nil
}

// AddressEpoch returns the highest ownership epoch that the reports claim for an address.
func AddressEpoch(nodes map[string]AddressNode, addr netip.Addr) (last uint64) {
	for _, n := range nodes {
		last = max(last, n.Has[addr].Epoch)
	}
	return last
}
