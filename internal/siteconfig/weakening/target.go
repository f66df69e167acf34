package weakening

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
)

// Target compares two versions of an iSCSI target.
func Target(was, now *admin.Target) (e Effects) {
	name := "target " + was.Name
	compareACLs(&e, name, &was.ACL, &now.ACL)
	e = append(e, CHAP(name, Accounts{was.Accounts, was.Outgoing}, Accounts{now.Accounts, now.Outgoing})...)
	for i := range now.LUNs {
		e = append(e, weakerLUN(was, &now.LUNs[i])...)
	}
	return e
}

// weakerLUN compares a LUN with the earlier LUNs that have its source or its number. It is not weaker if one of
// those with its source allowed as much.
func weakerLUN(was *admin.Target, now *admin.LUN) (e Effects) {
	compare := func(old *admin.LUN) (e Effects) {
		name := fmt.Sprintf("LUN %d of target %s", now.Number, was.Name)
		if old.ReadOnly && !now.WriteProtected() {
			e.Addf("%s makes %s writable", name, now.Source)
		}
		if !old.ACL.Empty() {
			acl := now.ACL
			if acl.Empty() {
				acl.Addresses = []string{admin.AllAddresses}
			}
			compareACLs(&e, name, &old.ACL, &acl)
		}
		return e
	}
	for i := range was.LUNs {
		if old := &was.LUNs[i]; old.Source == now.Source && now.Source != "" {
			if e = compare(old); len(e) == 0 {
				return nil
			}
		}
	}
	if old := was.LUN(now.Number); old != nil {
		return append(compare(old), missingFrom(compare(old), e)...)
	}
	return e
}

// compareACLs compares ACLs that admit nobody if they are empty.
func compareACLs(e *Effects, name string, was, now *admin.ACL) {
	if now.Empty() {
		return
	}
	if len(was.Initiators) > 0 && len(now.Initiators) == 0 {
		e.Addf("%s admits initiators with any name", name)
	}
	if len(was.Initiators) > 0 || was.Empty() {
		for _, initiator := range missingFrom(lowered(was.Initiators), lowered(now.Initiators)) {
			e.grantf(true, "%s also admits the initiator %s", name, initiator)
		}
	}
	if len(was.Addresses) == 0 && !was.Empty() {
		return
	}
	known, rules := newAddressList(was.Addresses), now.Addresses
	if len(rules) == 0 && !was.Empty() {
		rules = []string{admin.AllAddresses}
	}
	for _, rule := range rules {
		if !known.covers(rule) {
			e.grantf(!known.overlaps(rule), "%s also admits initiators from %s", name, rule)
		}
	}
}

// Accounts has the CHAP accounts of a target or of discovery.
type Accounts struct {
	Incoming []string
	Outgoing string
}

// CHAP compares the accounts of the named target, or of discovery.
func CHAP(name string, was, now Accounts) (e Effects) {
	if len(was.Incoming) > 0 && len(now.Incoming) == 0 {
		e.Addf("%s no longer requires CHAP authentication", name)
	}
	for _, account := range now.Incoming {
		if len(was.Incoming) > 0 && !slices.Contains(was.Incoming, account) {
			e.grantf(true, "%s also accepts the CHAP account %s", name, account)
		}
	}
	if was.Outgoing != "" && now.Outgoing == "" {
		e.Addf("%s no longer authenticates itself with mutual CHAP", name)
	}
	return e
}

// WatchTargets records the restrictions of an iSCSI configuration. The result compares them with its later state.
func WatchTargets(all *admin.Targets) func() (Effects, Disruptions) {
	discovery := func() Accounts {
		in, out := all.DiscoveryAccounts()
		return Accounts{slices.Clone(in), out}
	}
	cloneACL := func(a admin.ACL) admin.ACL {
		return admin.ACL{Addresses: slices.Clone(a.Addresses), Initiators: slices.Clone(a.Initiators)}
	}
	wasDiscovery, was := discovery(), map[string]*admin.Target{}
	for _, x := range all.List {
		t := *x
		t.ACL, t.Accounts, t.LUNs = cloneACL(t.ACL), slices.Clone(t.Accounts), slices.Clone(t.LUNs)
		for i := range t.LUNs {
			t.LUNs[i].ACL = cloneACL(t.LUNs[i].ACL)
		}
		was[t.Name] = &t
	}
	return func() (e Effects, d Disruptions) {
		e = CHAP(admin.Discovery, wasDiscovery, discovery())
		for _, t := range all.List {
			if old := was[t.Name]; old != nil {
				e, d = append(e, Target(old, t)...), append(d, TargetDisruptions(old, t)...)
			}
		}
		return e, d
	}
}
