package admin

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Discovery is what AccountUses calls discovery sessions.
const Discovery = "discovery"

// binding is where accounts are bound to: a target, or discovery.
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

// DiscoveryAccounts returns the accounts of discovery sessions: those an
// initiator proves to know one of, and the one it is shown.
func (t *Targets) DiscoveryAccounts() (in []string, outgoing string) {
	return t.settings.DiscoveryAccounts, t.settings.DiscoveryOutgoing
}

// Bind binds an account to a target, nil for discovery: as one that an
// initiator proves to know, or as the one that the target proves. It fails with
// ashlar.Exist if it is bound so already, and with ashlar.Busy if there is
// another outgoing account.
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

func (e errOutgoing) Error() string { return "it has the outgoing account " + e.name + " already" }

// SharedSecret returns the incoming account of a target, nil for discovery, that has
// the secret of its outgoing one, "" if none has. An initiator that has the target
// prove itself is refused then: it could let the target answer its own challenge
// (RFC 7143 §9.2.1).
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

// Unbind is the opposite of Bind.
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
	return ashlar.E("unbind account", ashlar.NotExist, name+" at "+b.of, nil)
}
