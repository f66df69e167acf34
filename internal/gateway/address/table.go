package address

import (
	"context"
	"net/netip"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Table is a consistent snapshot of the floating addresses and of the gateways' reports on them.
type Table struct {
	List     []admin.Address              // sorted by address
	Nodes    map[string]state.AddressNode // by gateway
	Revision uint64                       // from which to watch state.AddressDocuments
}

// ReadTable reads the current table.
func ReadTable(ctx context.Context, docs ashlar.DocumentReader) (*Table, error) {
	snapshot, err := state.TakeSnapshot(ctx, docs, state.AddressDocuments)
	if err != nil {
		return nil, err
	}
	t := new(Table)
	if t.List, t.Revision, err = admin.ReadAddresses(ctx, snapshot); err != nil {
		return nil, err
	}
	if t.Nodes, err = state.AddressNodes(ctx, snapshot); err != nil {
		return nil, err
	}
	return t, nil
}

// Find returns the configuration of an address, or nil.
func (t *Table) Find(addr netip.Addr) *admin.Address { return admin.FindAddress(t.List, addr) }

// Epoch returns the highest ownership epoch of an address.
func (t *Table) Epoch(addr netip.Addr) uint64 { return state.AddressEpoch(t.Nodes, addr) }
