package admin

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Discovery represents discovery sessions in the result of [Targets.AccountUses].
const Discovery = "discovery"

// binding points to the account lists of a target or of discovery.
type binding struct {
	of       string
	in       *[]string
	outgoing *string
}

func (b *binding) has(name string) bool { return *b.outgoing == name || slices.Contains(*b.in, name) }

func (b *binding) drop(name string) {
	*b.in = slices.DeleteFunc(*b.in, func(n string) bool { return n == name })
	if *b.outgoing == name {
		*b.outgoing = ""
	}
}

func (t *Targets) binding(of *Target) *binding {
	if of == nil {
		return &binding{Discovery, &t.settings.DiscoveryAccounts, &t.settings.DiscoveryOutgoing}
	}
	return &binding{of.Name, &of.Accounts, &of.Outgoing}
}

func (t *Targets) bindings() []*binding {
	out := []*binding{t.binding(nil)}
	for _, x := range t.List {
		out = append(out, t.binding(x))
	}
	return out
}

// DiscoveryAccounts returns the incoming accounts and the outgoing account of discovery sessions.
func (t *Targets) DiscoveryAccounts() (in []string, outgoing string) {
	return t.settings.DiscoveryAccounts, t.settings.DiscoveryOutgoing
}

// SetDiscoveryAccounts replaces the accounts of discovery sessions. An empty outgoing binds none.
func (t *Targets) SetDiscoveryAccounts(in []string, outgoing string) error {
	t.settings.DiscoveryAccounts, t.settings.DiscoveryOutgoing = nil, ""
	for _, name := range in {
		if err := t.Bind(nil, name, false); err != nil {
			return err
		}
	}
	if outgoing == "" {
		return nil
	}
	return t.Bind(nil, outgoing, true)
}

// Bind binds an account to a target, or to discovery if the target is nil. An incoming account
// authenticates initiators, and the outgoing account authenticates the target. Bind fails with
// ashlar.Exist for a duplicate incoming account, and with [ashlar.Busy] if there is an outgoing
// account already.
func (t *Targets) Bind(to *Target, name string, outgoing bool) error {
	if _, err := t.NeedAccount(name); err != nil {
		return err
	}
	b := t.binding(to)
	switch {
	case outgoing && *b.outgoing != "":
		return ashlar.E("bind account", ashlar.Busy, b.of, errOutgoing{*b.outgoing})
	case outgoing:
		*b.outgoing = name
	case slices.Contains(*b.in, name):
		return ashlar.E("bind account", ashlar.Exist, name+" to "+b.of, nil)
	default:
		*b.in = append(*b.in, name)
	}
	return nil
}

type errOutgoing struct{ name string }

func (e errOutgoing) Error() string {
	return "the outgoing account " + e.name + " is already bound; unbind it first"
}

// SharedSecret returns an incoming account that has the same secret as the outgoing account, or "".
// A nil target means discovery. Gateways then refuse mutual CHAP, which would allow a reflection
// attack (RFC 7143 §9.2.1).
func (t *Targets) SharedSecret(of *Target) string {
	b := t.binding(of)
	if *b.outgoing == "" {
		return ""
	}
	out, err := t.Secret(*b.outgoing)
	if err != nil {
		return ""
	}
	for _, name := range *b.in {
		if in, err := t.Secret(name); err == nil && bytes.Equal(in, out) {
			return name
		}
	}
	return ""
}

// Unbind reverses [Targets.Bind]. It fails with [ashlar.NotExist] if the account is not bound.
func (t *Targets) Unbind(from *Target, name string, outgoing bool) error {
	b := t.binding(from)
	if outgoing && *b.outgoing == name {
		*b.outgoing = ""
		return nil
	}
	if i := slices.Index(*b.in, name); !outgoing && i >= 0 {
		*b.in = slices.Delete(*b.in, i, i+1)
		return nil
	}
	return ashlar.E("unbind account", ashlar.NotExist, name+" from "+b.of, nil)
}
