package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// AddressesMax is the maximum number of floating addresses. The limit exists because a gateway must
// be able to report all of them in one document.
const AddressesMax = 800

// addressGroups is the first portal group tag of floating addresses. Gateways have lower tags.
const addressGroups = 0x8000

// Address is a floating address (virtual IP): an IP address that moves between gateways.
type Address struct {
	// Net is the address with the prefix length of its network.
	Net netip.Prefix `json:"address"`
	// Interface is the network interface on which a gateway configures the address.
	Interface string `json:"interface"`
	// Home is the preferred gateway. If it is empty, the gateways balance the addresses.
	Home string `json:"home,omitempty"`
	// Group is the iSCSI portal group tag of the address. Conn.AddAddress chooses it.
	Group uint16 `json:"group"`
	// Pool names a set of addresses that are balanced together. A [Zone] can use the set for its
	// DNS replies.
	Pool string `json:"pool,omitempty"`
	// NoFailback keeps the address on a working gateway until an administrator moves it.
	NoFailback bool `json:"no_failback,omitempty"`
	// Moving is set while an address with NoFailback is being moved to Home.
	Moving bool `json:"moving,omitempty"`
	// Routed means that a router or cloud provider delivers packets to the gateway that owns the
	// address. The address then does not need to be in a network of the interface, and gateways
	// ignore other hosts that respond to it.
	Routed bool `json:"routed,omitempty"`
}

// Lock returns the name of the lock that the owner of the address holds.
func (a *Address) Lock() string { return state.AddressPrefix + a.Net.Addr().String() }

// ReadAddresses lists the floating addresses in ascending order, and returns their revision.
func ReadAddresses(ctx context.Context, docs ashlar.DocumentReader) ([]Address, uint64, error) {
	list, revision, err := docs.Documents(ctx, state.AddressPrefix)
	if err != nil {
		return nil, 0, err
	}
	var all []Address
	for _, d := range list {
		var a Address
		if err := state.Decode(d, &a); err != nil {
			return nil, 0, err
		}
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b Address) int { return a.Net.Addr().Compare(b.Net.Addr()) })
	return all, revision, nil
}

// FindAddress returns the entry for addr in a list, or nil if there is none.
func FindAddress(all []Address, addr netip.Addr) *Address {
	i := slices.IndexFunc(all, func(o Address) bool { return o.Net.Addr() == addr })
	if i < 0 {
		return nil
	}
	return &all[i]
}

// AddAddress adds a floating address, which one of the gateways then takes. It fails with
// [ashlar.Exist] if the address is already configured.
func (c *Conn) AddAddress(ctx context.Context, a Address) error {
	addr := a.Net.Addr()
	if !a.Net.IsValid() {
		return ashlar.E("add address", ashlar.Invalid, "", errors.New("expected an IP address with a prefix length, such as 10.0.0.100/24"))
	}
	if err := c.checkHome(ctx, a.Home); err != nil {
		return err
	}
	if err := c.CheckFloatingAddress(ctx, addr); err != nil {
		return err
	}
	a.Moving = a.NoFailback && a.Home != "" // another gateway may see the address first
	for {
		all, _, err := ReadAddresses(ctx, c)
		switch {
		case err != nil:
			return err
		case FindAddress(all, addr) != nil:
			return ashlar.E("add address", ashlar.Exist, addr.String(), nil)
		case len(all) >= AddressesMax:
			return ashlar.E("add address", ashlar.TooBig, addr.String(), errors.New("the cluster has reached the maximum number of floating addresses"))
		}
		// Two concurrent calls may choose the same tag. That is harmless: an initiator may then use
		// both addresses for one session.
		taken := func(o Address) bool { return o.Group == a.Group }
		for a.Group = addressGroups; slices.ContainsFunc(all, taken); a.Group++ {
		}
		value, err := json.Marshal(a)
		if err != nil {
			return err
		}
		if err := c.PutDocuments(ctx, ashlar.Document{Name: a.Lock(), Value: value}); !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
}

// MoveAddress sets the preferred gateway of an address. An empty home lets the gateways choose.
// It does not wait for the address to move.
func (c *Conn) MoveAddress(ctx context.Context, addr netip.Addr, home string) error {
	if err := c.checkHome(ctx, home); err != nil {
		return err
	}
	return changeAddress(ctx, c, "move address", addr, func(a *Address) { a.Home, a.Moving = home, a.NoFailback && home != "" })
}

// ChangeAddress modifies the settings of a floating address by calling change, possibly more than
// once. Net and Group cannot be changed. It fails with [ashlar.NotExist] if the address is not
// configured.
func ChangeAddress(ctx context.Context, docs ashlar.DocumentStore, addr netip.Addr, change func(*Address)) error {
	return changeAddress(ctx, docs, "change address", addr, change)
}

func changeAddress(ctx context.Context, docs ashlar.DocumentStore, op string, addr netip.Addr, change func(*Address)) error {
	exists := false
	err := state.Change(ctx, docs, state.AddressPrefix+addr.String(), func(a *Address) {
		was := *a
		if exists = a.Net.IsValid(); exists {
			change(a)
			a.Net, a.Group = was.Net, was.Group
		}
	})
	if err == nil && !exists {
		err = ashlar.E(op, ashlar.NotExist, addr.String(), nil)
	}
	return err
}

// CheckFloatingAddress refuses the address of a node, which a gateway would take while the node is down.
func (c *Conn) CheckFloatingAddress(ctx context.Context, addr netip.Addr) error {
	all, err := Gateways(ctx, c)
	if err != nil {
		return err
	}
	st, err := c.Summary(ctx)
	if err != nil {
		return err
	}
	owners := map[string]string{}
	for _, m := range st.Masters {
		owners[m.Addr] = "master " + m.Name
	}
	for _, n := range st.Nodes {
		owners[n.Addr] = "node " + n.Name
	}
	for _, g := range all {
		owners[g.Addr] = "gateway " + g.Name
	}
	for at, name := range owners {
		if own, _ := netip.ParseAddrPort(at); own.Addr() == addr { // a host name does not parse
			return ashlar.E("add address", ashlar.Invalid, addr.String(), errors.New(name+" uses this address as its own; choose an address that is not assigned to any machine"))
		}
	}
	return nil
}

func (c *Conn) checkHome(ctx context.Context, home string) error {
	if home == "" {
		return nil
	}
	_, err := c.Gateway(ctx, home)
	return err
}

// RemoveAddress removes a floating address. It does not wait for the gateway to release the
// address. It fails with [ashlar.NotExist] if the address is not configured.
func (c *Conn) RemoveAddress(ctx context.Context, addr netip.Addr) error {
	d, err := state.Find(ctx, c, state.AddressPrefix+addr.String())
	if err != nil {
		return err
	}
	if d.Version == 0 {
		return ashlar.E("remove address", ashlar.NotExist, addr.String(), nil)
	}
	d.Value = nil
	if err := c.PutDocuments(ctx, d); err != nil {
		return err
	}
	return state.SetAddressClients(ctx, c, addr, nil)
}
