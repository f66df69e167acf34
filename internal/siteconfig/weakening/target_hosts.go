package weakening

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// NarrowedACL reports a first rule of the other kind in a target's ACL. It looks like a grant, but locks hosts out.
func NarrowedACL(target string, was, now *admin.ACL) (e Effects) {
	const format = "hosts that target %s admits by %s (%s) are locked out, unless they also match the %s rule %s; to admit another host, allow its %[2]s instead"
	switch addresses, names := strings.Join(now.Addresses, ", "), strings.Join(now.Initiators, ", "); {
	case was.Empty():
	case len(was.Initiators) == 0 && names != "":
		e.Losef(format, target, "address", addresses, "name", names)
	case len(was.Addresses) == 0 && addresses != "" && !slices.Contains(now.Addresses, admin.AllAddresses):
		e.Losef(format, target, "name", names, "address", addresses)
	}
	return e
}

// Disruption is a change of a target that matters only to hosts that are logged in.
type Disruption struct {
	target  string
	what    string // completes "the host ..."
	notice  bool
	affects func(initiator string, from netip.Addr) bool
}

// Disruptions is the result of a comparison.
type Disruptions []Disruption

// TargetDisruptions compares two versions of an iSCSI target.
func TargetDisruptions(was, now *admin.Target) (d Disruptions) {
	add := func(notice bool, affects func(string, netip.Addr) bool, format string, a ...any) {
		d = append(d, Disruption{was.Name, fmt.Sprintf(format, a...), notice, affects})
	}
	everyone := func(string, netip.Addr) bool { return true }
	switch {
	case now.Offline && !was.Offline:
		add(true, everyone, "gets errors from target %s", was.Name)
	case !sameACL(&was.ACL, &now.ACL):
		add(true, func(name string, from netip.Addr) bool { return !now.ACL.Allows(name, from) }, "loses its access to target %s", was.Name)
	}
	if len(was.Accounts) == 0 && len(now.Accounts) > 0 {
		add(true, everyone, "needs CHAP for its next login to target %s", was.Name)
	}
	for i := range was.LUNs {
		old := &was.LUNs[i]
		l, disk := now.LUN(old.Number), fmt.Sprintf("LUN %d (%s) of target %s", old.Number, old.Source, was.Name)
		uses := func(name string, from netip.Addr) bool { return shows(old, name, from) }
		switch {
		case old.Source == "":
		case l == nil || l.Source != old.Source && !l.Removable:
			add(false, uses, "loses %s", disk)
		case l.BlockSize != old.BlockSize:
			add(false, uses, "may misread %s, whose block size changes", disk)
		case identity(l) != identity(old):
			add(false, uses, "sees %s as another disk, because its identity changes", disk)
		case l.Offline && !old.Offline:
			add(true, uses, "gets errors from %s", disk)
		case l.ReadOnly && !old.ReadOnly:
			add(true, uses, "can no longer write to %s", disk)
		case !sameACL(&old.ACL, &l.ACL):
			add(true, func(name string, from netip.Addr) bool { return uses(name, from) && !shows(l, name, from) }, "loses %s", disk)
		}
	}
	return d
}

// SourceChange describes a change to the files or images of the LUNs that selects returns true for. what completes
// "LUN 1 of target T ...". The change needs --force if a host that sees such a LUN is logged in.
func SourceChange(targets []admin.Target, selects func(source string) bool, what string, sessions func() ([]report.TargetSession, error)) (e Effects) {
	var d Disruptions
	for _, t := range targets {
		for i := range t.LUNs {
			if l := &t.LUNs[i]; selects(l.Source) {
				disk := fmt.Sprintf("LUN %d (%s) of target %s", l.Number, l.Source, t.Name)
				e.Noticef("%s %s", disk, what)
				d = append(d, Disruption{t.Name, "uses " + disk, false, func(name string, from netip.Addr) bool { return shows(l, name, from) }})
			}
		}
	}
	return append(e, d.Effects(sessions)...)
}

func sameACL(a, b *admin.ACL) bool {
	return slices.Equal(a.Addresses, b.Addresses) && slices.Equal(a.Initiators, b.Initiators)
}

func shows(l *admin.LUN, initiator string, from netip.Addr) bool {
	return l.ACL.Empty() || l.ACL.Allows(initiator, from)
}

// identity has the settings by which a host recognizes a disk.
func identity(l *admin.LUN) [6]any {
	return [6]any{l.Vendor, l.Product, l.Serial, l.SCSIID, l.NAA, l.Removable}
}

// WithoutNotices returns the disruptions that need --force.
func (d Disruptions) WithoutNotices() Disruptions {
	return slices.DeleteFunc(slices.Clone(d), func(x Disruption) bool { return x.notice })
}

// Effects names the hosts that the disruptions affect. It calls sessions only if there is a disruption.
func (d Disruptions) Effects(sessions func() ([]report.TargetSession, error)) (e Effects) {
	if len(d) == 0 {
		return nil
	}
	all, err := sessions()
	for _, x := range d {
		effect := Effect{Loss: true, Notice: x.notice}
		if err != nil {
			e.addf(effect, "a host that may be logged in %s (%v)", x.what, err)
		}
		for _, s := range all {
			for _, c := range s.Connections {
				from, _ := netip.ParseAddrPort(c.From) // it is the peer of a TCP connection
				if s.Target == x.target && x.affects(s.Initiator, from.Addr().Unmap()) {
					e.addf(effect, "the host %s at %s is logged in, and %s", s.Initiator, from.Addr().Unmap(), x.what)
				}
			}
		}
	}
	return e
}
