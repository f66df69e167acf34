package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// Targets is a consistent snapshot of the iSCSI configuration. [TargetStore] reads and changes it.
type Targets struct {
	List     []*Target  // sorted by ID
	Accounts []*Account // oldest first
	Portals  []*Portal  // oldest first

	settings targetSettings
	vault    vault.Vault
	docs     map[string]ashlar.Document // as they were read
	needs    []ashlar.Document
}

// Portal is an additional address on which gateways accept iSCSI connections, besides the portals
// in their configuration files. Each gateway that has the IP address listens on it.
type Portal struct {
	Addr string `json:"addr"` // host:port
	Made uint64 `json:"made"` // sequence number that orders portals by age
}

// targetSettings are the global settings.
type targetSettings struct {
	// Changes counts the changes. Every change increments it, so concurrent changes conflict.
	Changes           uint64   `json:"changes"`
	DiscoveryAccounts []string `json:"discovery_accounts,omitempty"`
	DiscoveryOutgoing string   `json:"discovery_outgoing,omitempty"`
}

func (s *targetSettings) isZero() bool {
	return s.Changes == 0 && len(s.DiscoveryAccounts) == 0 && s.DiscoveryOutgoing == ""
}

// Needs makes the current change conditional on the version of another document. If that document
// has changed by the time of the commit, [TargetStore.Change] starts again.
func (t *Targets) Needs(d ashlar.Document) { t.needs = append(t.needs, d) }

// Changes returns the number of times that the configuration has changed.
func (t *Targets) Changes() uint64 { return t.settings.Changes }

// ByID returns the target with the given ID, or nil.
func (t *Targets) ByID(id uint32) *Target {
	for _, x := range t.List {
		if x.ID == id {
			return x
		}
	}
	return nil
}

// Find returns a target by name or ID. It fails with [ashlar.NotExist] if there is none.
func (t *Targets) Find(name string) (*Target, error) {
	if id, err := strconv.ParseUint(name, 10, 32); err == nil {
		if x := t.ByID(uint32(id)); x != nil {
			return x, nil
		}
	}
	for _, x := range t.List {
		if strings.EqualFold(x.Name, name) {
			return x, nil
		}
	}
	return nil, ashlar.E("target", ashlar.NotExist, name, nil)
}

// Add adds a target. It replaces an ID of 0 with the lowest free ID. It fails with [ashlar.Exist] if
// the name or the ID is in use.
func (t *Targets) Add(x Target) (*Target, error) {
	if _, err := ParseISCSIName(x.Name); err != nil {
		return nil, err
	}
	return t.Adopt(x)
}

// Adopt is like [Targets.Add], but also accepts a nonstandard name, so that you can migrate a
// target from another server without renaming it.
func (t *Targets) Adopt(x Target) (*Target, error) {
	name, err := ParseKnownName(x.Name)
	if err != nil {
		return nil, err
	}
	x.Name = name
	used := make([]bool, len(t.List)+2) // one of the IDs 1 to len(t.List)+1 is free
	for _, o := range t.List {
		if uint64(o.ID) < uint64(len(used)) {
			used[o.ID] = true
		}
		if o.Name == x.Name {
			return nil, ashlar.E("target", ashlar.Exist, x.Name, nil)
		}
		if o.ID == x.ID {
			return nil, ashlar.E("target", ashlar.Exist, x.Name, fmt.Errorf("target ID %d is already used by %s", x.ID, o.Name))
		}
	}
	for id := uint32(1); x.ID == 0; id++ {
		if !used[id] {
			x.ID = id
		}
	}
	t.List = append(t.List, &x)
	t.sort()
	return &x, nil
}

// Remove deletes a target but keeps the images and files of its logical units.
func (t *Targets) Remove(x *Target) {
	t.List = slices.DeleteFunc(t.List, func(o *Target) bool { return o == x })
}

// AddPortal makes the gateways listen on an address.
func (t *Targets) AddPortal(addr string) error {
	addr, err := ParsePortal(addr)
	if err != nil {
		return err
	}
	p := &Portal{Addr: addr, Made: t.settings.Changes + 1}
	for _, o := range t.Portals {
		if o.Addr == addr {
			return ashlar.E("portal", ashlar.Exist, addr, nil)
		}
		p.Made = max(p.Made, o.Made+1)
	}
	t.Portals = append(t.Portals, p)
	return nil
}

// RemovePortal undoes AddPortal.
func (t *Targets) RemovePortal(addr string) error {
	addr, err := ParsePortal(addr)
	if err != nil {
		return err
	}
	n := len(t.Portals)
	t.Portals = slices.DeleteFunc(t.Portals, func(p *Portal) bool { return p.Addr == addr })
	if len(t.Portals) == n {
		return ashlar.E("portal", ashlar.NotExist, addr, nil)
	}
	return nil
}

func (t *Targets) sort() {
	slices.SortFunc(t.List, func(a, b *Target) int { return int(int64(a.ID) - int64(b.ID)) })
	slices.SortFunc(t.Accounts, func(a, b *Account) int { return int(int64(a.Made) - int64(b.Made)) })
	slices.SortFunc(t.Portals, func(a, b *Portal) int { return int(int64(a.Made) - int64(b.Made)) })
}

// Check validates the configuration and reports all errors at once. TargetStore.Change calls it.
func (t *Targets) Check() error {
	var errs []error
	names, ids := map[string]bool{}, map[uint32]string{}
	for _, x := range t.List {
		if err := x.Check(); err != nil {
			errs = append(errs, err)
			continue
		}
		if other := ids[x.ID]; other != "" || names[x.Name] {
			errs = append(errs, ashlar.E("target", ashlar.Exist, x.Name, fmt.Errorf("another target already uses this name or the target ID %d", x.ID)))
		}
		names[x.Name], ids[x.ID] = true, x.Name
	}
	errs = append(errs, t.checkIdentities()...)
	for _, b := range t.bindings() {
		for _, name := range append(slices.Clone(*b.in), *b.outgoing) {
			if name != "" && t.Account(name) == nil {
				errs = append(errs, ashlar.E("account", ashlar.NotExist, name, errors.New("the account is bound to "+b.of)))
			}
		}
	}
	if len(t.List) > TargetsMax {
		errs = append(errs, ashlar.E("target", ashlar.TooBig, "", fmt.Errorf("the cluster can have at most %d targets", TargetsMax)))
	}
	return errors.Join(errs...)
}
