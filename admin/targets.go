package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Targets is the configuration of iSCSI as of one moment: what every gateway
// serves, and to whom. TargetStore reads and changes it.
type Targets struct {
	List     []*Target  // by ID
	Accounts []*Account // the oldest first
	Portals  []*Portal  // the oldest first

	settings targetSettings
	vault    state.Vault
	docs     map[string]ashlar.Document // as they were read
	needs    []ashlar.Document
}

// Portal is an address that gateways listen at besides those of their
// configuration: each that has the address does.
type Portal struct {
	Addr string `json:"addr"` // host:port
	Made uint64 `json:"made"` // orders portals by age
}

// targetSettings are what is of no single target.
type targetSettings struct {
	// Changes counts them. Every change writes it, so that of two that were
	// made at once the second is made again on what the first left.
	Changes           uint64   `json:"changes"`
	DiscoveryAccounts []string `json:"discovery_accounts,omitempty"`
	DiscoveryOutgoing string   `json:"discovery_outgoing,omitempty"`
}

func (s *targetSettings) isZero() bool {
	return s.Changes == 0 && len(s.DiscoveryAccounts) == 0 && s.DiscoveryOutgoing == ""
}

// Needs has a change be made only if a document that is no part of the configuration
// is as it was read. If it is not, the change is made again on what there is then.
func (t *Targets) Needs(d ashlar.Document) { t.needs = append(t.needs, d) }

// Changes counts the changes made to the configuration so far.
func (t *Targets) Changes() uint64 { return t.settings.Changes }

// ByID returns the target that tgtadm knows by a number, nil if there is none.
func (t *Targets) ByID(id uint32) *Target {
	for _, x := range t.List {
		if x.ID == id {
			return x
		}
	}
	return nil
}

// Find returns a target by its name or by its number.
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

// Add adds a target. Its name and number must be free; a number of 0 is
// replaced by the lowest that is.
func (t *Targets) Add(x Target) (*Target, error) {
	if _, err := ParseISCSIName(x.Name); err != nil {
		return nil, err
	}
	return t.Adopt(x)
}

// Adopt adds a target that initiators know from another server, as Add does, under whatever name
// they log in to.
func (t *Targets) Adopt(x Target) (*Target, error) {
	name, err := ParseKnownName(x.Name)
	if err != nil {
		return nil, err
	}
	x.Name = name
	for _, o := range t.List {
		if o.Name == x.Name {
			return nil, ashlar.E("target", ashlar.Exist, x.Name, nil)
		}
		if o.ID == x.ID {
			return nil, ashlar.E("target", ashlar.Exist, x.Name, fmt.Errorf("number %d is that of %s", x.ID, o.Name))
		}
	}
	for id := uint32(1); x.ID == 0; id++ {
		if t.ByID(id) == nil {
			x.ID = id
		}
	}
	t.List = append(t.List, &x)
	t.sort()
	return &x, nil
}

// Remove deletes a target. What is behind its units stays.
func (t *Targets) Remove(x *Target) {
	t.List = slices.DeleteFunc(t.List, func(o *Target) bool { return o == x })
}

// AddPortal has gateways listen at an address.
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

// RemovePortal has no gateway listen at an address for which AddPortal was
// called.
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

// Check refuses a configuration in which something is wrong, all of it at once. Change does it, too.
func (t *Targets) Check() error {
	var errs []error
	names, ids := map[string]bool{}, map[uint32]string{}
	for _, x := range t.List {
		if err := x.check(); err != nil {
			errs = append(errs, err)
			continue
		}
		if other := ids[x.ID]; other != "" || names[x.Name] {
			errs = append(errs, ashlar.E("target", ashlar.Exist, x.Name, fmt.Errorf("name or number %d is taken", x.ID)))
		}
		names[x.Name], ids[x.ID] = true, x.Name
	}
	errs = append(errs, t.checkIdentities()...)
	for _, b := range t.bindings() {
		for _, name := range append(slices.Clone(*b.in), *b.outgoing) {
			if name != "" && t.Account(name) == nil {
				errs = append(errs, ashlar.E("account", ashlar.NotExist, name, errors.New("it is bound to "+b.of)))
			}
		}
	}
	if len(t.List) > TargetsMax {
		errs = append(errs, ashlar.E("target", ashlar.TooBig, "", fmt.Errorf("at most %d targets", TargetsMax)))
	}
	return errors.Join(errs...)
}
