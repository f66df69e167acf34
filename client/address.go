package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The documents of floating addresses:
//
//	address/ADDR          an Address: what is wanted
//	address-node/GATEWAY  an AddressNode: what a gateway has, and can not have
//
// Whoever has an address holds the lock address/ADDR: that decides, not what is written.
const (
	AddressDocuments = "address" // begins the names of both
	addressPrefix    = "address/"
	addressNodes     = "address-node/"
)

// AddressesMax is how many floating addresses there may be: one gateway may have to say of all
// that it has them, in one document.
const AddressesMax = 800

// addressGroups is where the portal group tags of floating addresses begin, above those of
// gateways.
const addressGroups = 0x8000

// Address is an address that moves between gateways.
type Address struct {
	// Net is the address, with the length of its network's prefix.
	Net       netip.Prefix `json:"address"`
	Interface string       `json:"interface"`
	// Home is the gateway that has it whenever it can; "": the gateways share the
	// addresses out among themselves.
	Home string `json:"home,omitempty"`
	// Group is the portal group tag of those who come by it to whichever gateway.
	Group uint16 `json:"group"`
	// Pool names addresses that are shared out together, and that a Zone can answer with.
	Pool string `json:"pool,omitempty"`
	// NoFailback: it leaves a gateway that can have it only if it is moved.
	NoFailback bool `json:"no_failback,omitempty"`
	// Moving: it was moved to its home in spite of NoFailback, and is not there yet.
	Moving bool `json:"moving,omitempty"`
	// Routed: a cloud or a router brings packets to who has it. It need be in no network of the
	// interface, and who answers for it there says nothing.
	Routed bool `json:"routed,omitempty"`
}

// Lock names the lock of whoever has the address.
func (a *Address) Lock() string { return addressPrefix + a.Net.Addr().String() }

// AddressNode is what a gateway says of floating addresses.
type AddressNode struct {
	Life uint64 `json:"life"` // in which it says so
	// Has are the addresses that it has.
	Has map[netip.Addr]AddressClaim `json:"has,omitempty"`
	// Awaits are those that it is ready to take over, each with the Turn of who has it.
	Awaits map[netip.Addr]uint64 `json:"awaits,omitempty"`
	// Failed is why it can have none at all, "" if it can.
	Failed string `json:"failed,omitempty"`
	// Ailing is which of its services does not work: it has an address only if no other can
	// whose all do.
	Ailing string `json:"ailing,omitempty"`
	// SMB is whether it is to serve SMB. While one that is can have an address, others have it only as its home.
	SMB bool `json:"smb,omitempty"`
	// Spare are those that it would rather give away than others: fewer clients use them.
	Spare []netip.Addr `json:"spare,omitempty"`
	// Unable are those that it can not have, and why.
	Unable map[netip.Addr]string `json:"unable,omitempty"`
}

// AddressClaim is what a gateway says of an address that it has.
type AddressClaim struct {
	// Turn is above those of all who had the address before: a gateway that was lost can not
	// say that it has it no more.
	Turn  uint64 `json:"turn"`
	Since int64  `json:"since"` // in seconds after 1970
}

// Addresses is what the cluster knows of floating addresses as of one moment.
type Addresses struct {
	List     []Address              // by address
	Nodes    map[string]AddressNode // by gateway
	Revision uint64
}

// Find returns an address of the list, nil if it is not there.
func (a *Addresses) Find(addr netip.Addr) *Address {
	i := slices.IndexFunc(a.List, func(o Address) bool { return o.Net.Addr() == addr })
	if i < 0 {
		return nil
	}
	return &a.List[i]
}

// Turn returns the highest of an address.
func (a *Addresses) Turn(addr netip.Addr) (last uint64) {
	for _, n := range a.Nodes {
		last = max(last, n.Has[addr].Turn)
	}
	return last
}

// ReadAddresses reads what is known of floating addresses.
func ReadAddresses(ctx context.Context, docs DocumentReader) (*Addresses, error) {
	list, revision, err := docs.Documents(ctx, AddressDocuments)
	if err != nil {
		return nil, err
	}
	out := &Addresses{Nodes: map[string]AddressNode{}, Revision: revision}
	for _, d := range list {
		var a Address
		var n AddressNode
		if node, ok := strings.CutPrefix(d.Name, addressNodes); ok {
			err = json.Unmarshal(d.Value, &n)
			out.Nodes[node] = n
		} else if err = json.Unmarshal(d.Value, &a); err == nil {
			out.List = append(out.List, a)
		}
		if err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
	}
	slices.SortFunc(out.List, func(a, b Address) int { return a.Net.Addr().Compare(b.Net.Addr()) })
	return out, nil
}

// AddAddress has the gateways share an address out. It fails with ashlar.Exist if they do
// already, and chooses the Group.
func (c *Client) AddAddress(ctx context.Context, a Address) error {
	if err := c.checkHome(ctx, a.Home); err != nil {
		return err
	}
	if err := c.checkFloats(ctx, a.Net.Addr()); err != nil {
		return err
	}
	a.Moving = a.NoFailback && a.Home != "" // another gateway may be the first to hear of it
	for {
		all, err := ReadAddresses(ctx, c)
		if err != nil {
			return err
		}
		addr := a.Net.Addr()
		switch {
		case all.Find(addr) != nil:
			return ashlar.E("add address", ashlar.Exist, addr.String(), nil)
		case len(all.List) >= AddressesMax:
			return ashlar.E("add address", ashlar.TooBig, addr.String(), errors.New("there are as many as there may be"))
		}
		// Two that are added at once may have the same group, which is what it means:
		// whoever comes by either is welcome at both.
		taken := func(o Address) bool { return o.Group == a.Group }
		for a.Group = addressGroups; slices.ContainsFunc(all.List, taken); a.Group++ {
		}
		value, err := json.Marshal(a)
		if err != nil {
			return err
		}
		if err := c.PutDocuments(ctx, Document{Name: a.Lock(), Value: value}); !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
}

// MoveAddress has a gateway have an address whenever it can; "" leaves it to the gateways.
// It returns when that is written.
func (c *Client) MoveAddress(ctx context.Context, addr netip.Addr, home string) error {
	if err := c.checkHome(ctx, home); err != nil {
		return err
	}
	return changeAddress(ctx, c, "move address", addr, func(a *Address) { a.Home, a.Moving = home, a.NoFailback && home != "" })
}

// ChangeAddress changes what is wanted of an address, but for Net and Group. It fails with
// ashlar.NotExist.
func ChangeAddress(ctx context.Context, docs Documents, addr netip.Addr, change func(*Address)) error {
	return changeAddress(ctx, docs, "change address", addr, change)
}

func changeAddress(ctx context.Context, docs Documents, op string, addr netip.Addr, change func(*Address)) error {
	there := false
	err := changeDocument(ctx, docs, addressPrefix+addr.String(), func(a *Address) {
		was := *a
		if there = a.Net.IsValid(); there {
			change(a)
			a.Net, a.Group = was.Net, was.Group
		}
	})
	if err == nil && !there {
		err = ashlar.E(op, ashlar.NotExist, addr.String(), nil)
	}
	return err
}

// checkFloats refuses the address of a node: a gateway would take it while that is away.
func (c *Client) checkFloats(ctx context.Context, addr netip.Addr) error {
	all, err := Gateways(ctx, c)
	if err != nil {
		return err
	}
	st, err := c.Status(ctx)
	if err != nil {
		return err
	}
	who := map[string]string{}
	for _, m := range st.Masters {
		who[m.Addr] = "master " + m.Name
	}
	for _, n := range st.Nodes {
		who[n.Addr] = "node " + n.Name
	}
	for _, g := range all {
		who[g.Addr] = "gateway " + g.Name
	}
	for at, name := range who {
		if own, _ := netip.ParseAddrPort(at); own.Addr() == addr { // or it is a name
			return ashlar.E("add address", ashlar.Invalid, addr.String(), errors.New(name+" is reached by it: take one that no machine has"))
		}
	}
	return nil
}

func (c *Client) checkHome(ctx context.Context, home string) error {
	if home == "" {
		return nil
	}
	_, err := c.Gateway(ctx, home)
	return err
}

// RemoveAddress has no gateway have an address any more. It returns when that is written,
// and fails with ashlar.NotExist.
func (c *Client) RemoveAddress(ctx context.Context, addr netip.Addr) error {
	d, err := c.Document(ctx, addressPrefix+addr.String())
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
	return SetAddressClients(ctx, c, addr, nil)
}

// PutAddressNode writes what a gateway says of floating addresses.
func PutAddressNode(ctx context.Context, docs Documents, gateway string, n AddressNode) error {
	return changeDocument(ctx, docs, addressNodes+gateway, func(d *AddressNode) { *d = n })
}
