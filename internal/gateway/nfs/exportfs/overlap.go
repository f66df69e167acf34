package exportfs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// reportsMax bounds the overlaps that CheckOverlaps reports.
const reportsMax = 100

// CheckOverlaps fails if an import could admit clients to a directory that the old server closed to them.
// placed has the export of each entry, and existing has the exports of the cluster.
//
// The kernel's server stops at the boundary of a file system, and exports(5) does not say where those are. A
// gateway serves everything below an export, so a client that a nested export does not admit reaches it through
// the outer one. With allowNested that is a note and no error.
func CheckOverlaps(entries []Entry, placed, existing []admin.Export, allowNested bool) (notes []string, err error) {
	type named struct {
		admin.Export
		name string
	}
	var all []named
	var errs []error
	fail := func(text string) { errs = append(errs, ashlar.E("exports", ashlar.Invalid, "", errors.New(text))) }
	indexOf := func(e admin.Export) int {
		return slices.IndexFunc(all, func(o named) bool { return o.Volume == e.Volume && o.Path == e.Path })
	}
	for i, e := range placed {
		name := ashlar.Printable(entries[i].Path)
		if k := indexOf(e); k >= 0 {
			fail(fmt.Sprintf("%s and %s would both map to %s: give them separate directories with --map", all[k].name, name, ashlar.Printable(e.Source())))
		}
		all = append(all, named{e, name})
	}
	for _, e := range existing {
		if indexOf(e) < 0 {
			all = append(all, named{e, "the existing export " + ashlar.Printable(e.Source())})
		}
	}
	for i, outer := range all {
		for k, inner := range all {
			if min(i, k) >= len(placed) || !outer.Contains(&inner.Export) || len(notes)+len(errs) >= reportsMax {
				continue
			}
			clients := bypassing(outer.Rules, inner.Rules)
			if len(clients) == 0 {
				continue
			}
			text := fmt.Sprintf("clients %s of %s can also reach %s, which is nested inside it and does not admit all of those clients",
				strings.Join(clients, ", "), outer.name, inner.name)
			if allowNested {
				notes = append(notes, text)
			} else {
				fail(text + ": use --map to put the nested directory elsewhere, or accept this with --allow-nested")
			}
		}
	}
	return notes, errors.Join(errs...)
}

// bypassing returns the clients of an outer export of which some have no usable rule in a nested export. The
// gateway applies the outer rule to those.
func bypassing(outer, inner []admin.ExportRule) (clients []string) {
	for _, o := range outer {
		covered := slices.ContainsFunc(inner, func(i admin.ExportRule) bool { return covers(i.To, o.To) })
		refusedByPort := !needsLowPort(o) && slices.ContainsFunc(inner, func(i admin.ExportRule) bool {
			return needsLowPort(i) && (covers(i.To, o.To) || covers(o.To, i.To))
		})
		if !covered {
			clients = append(clients, o.To)
		} else if refusedByPort {
			clients = append(clients, o.To+" (from ports above 1023)")
		}
	}
	return clients
}

func needsLowPort(r admin.ExportRule) bool { return !r.AnyPort && r.TakesSec(admin.SecSys) }

// covers reports whether every address of the rule narrow matches the rule wide.
func covers(wide, narrow string) bool {
	if a, err := netip.ParseAddr(narrow); err == nil && wide != narrow {
		narrow = netip.PrefixFrom(a, a.BitLen()).String()
	}
	return wide == admin.AllAddresses || wide == narrow || within(narrow, wide)
}
