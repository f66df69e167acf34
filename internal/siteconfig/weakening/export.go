package weakening

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// Exports compares two versions of all NFS exports. A client gets the innermost export that admits it, so
// adding or removing one export can change the access to the directory of another.
func Exports(was, now []admin.Export) (e Effects) {
	before, after := indexExports(was), indexExports(now)
	dirs := maps.Clone(before)
	maps.Copy(dirs, after)
	for _, source := range slices.Sorted(maps.Keys(dirs)) {
		c := exportChange{source, before.around(dirs[source]), after.around(dirs[source])}
		if len(c.was) > 0 && !slices.EqualFunc(c.was, c.now, func(a, b *admin.Export) bool { return slices.Equal(a.Rules, b.Rules) }) {
			c.compare(&e)
		}
	}
	return e
}

// exportIndex has exports by their source.
type exportIndex map[string]*admin.Export

func indexExports(list []admin.Export) exportIndex {
	index := exportIndex{}
	for i := range list {
		index[list[i].Source()] = &list[i]
	}
	return index
}

// around returns the exports that serve the directory of x.
func (index exportIndex) around(x *admin.Export) (chain exportChain) {
	for dir := path.Join("/", x.Path); ; dir = path.Dir(dir) {
		if outer := index[x.Volume+":"+dir]; outer != nil {
			chain = append(chain, outer)
		}
		if dir == "/" {
			return chain
		}
	}
}

// exportChain lists nested exports, the innermost first.
type exportChain []*admin.Export

// rule returns the rule for the clients in a network, apart from those in its narrower networks. It is nil
// if the clients have no access.
func (chain exportChain) rule(clients netip.Prefix, highPort bool) (*admin.Export, *admin.ExportRule) {
	for _, x := range chain {
		wide := admin.Export{Rules: slices.DeleteFunc(slices.Clone(x.Rules), func(r admin.ExportRule) bool { return !within(networks(r.To), clients) })}
		if r := wide.Rule(clients.Addr()); r != nil && (!highPort || r.AnyPort || !r.TakesSec(admin.SecSys)) {
			return x, r
		}
	}
	return nil, nil
}

func (chain exportChain) clients() (rules []string) {
	for _, x := range chain {
		for _, r := range x.Rules {
			rules = append(rules, r.To)
		}
	}
	return rules
}

// exportChange has the exports that serve one directory before and after a change.
type exportChange struct {
	source   string
	was, now exportChain
}

func (c *exportChange) compare(e *Effects) {
	known := newAddressList(c.was.clients())
	for _, to := range slices.Compact(slices.Sorted(slices.Values(append(c.now.clients(), known.rules...)))) {
		for _, clients := range networks(to) {
			for _, highPort := range []bool{false, true} {
				_, before := c.was.rule(clients, highPort)
				x, after := c.now.rule(clients, highPort)
				_, fromLowPort := c.was.rule(clients, false)
				switch {
				case after == nil:
				case before != nil:
					for _, text := range weakerRule(before, after) {
						e.Addf("in %s, the clients %s %s", c.source, to, text)
					}
				case c.was[0].Source() != c.source: // a new export names its own clients
				case fromLowPort != nil && after.AnyPort:
					e.Addf("in %s, the clients %s may use unprivileged ports", c.source, to)
				case fromLowPort != nil: // Kerberos authenticates the users
				case x.Source() != c.source:
					e.Addf("the clients %s of export %s also reach %s, which does not admit them", after.To, x.Source(), c.source)
				default:
					e.grantf(!known.overlaps(after.To), "export %s also admits the clients %s", c.source, after.To)
				}
			}
		}
	}
}

// weakerRule lists what the clients of a new rule can do that the old rule forbade.
func weakerRule(was, now *admin.ExportRule) (texts []string) {
	if was.ReadOnly && !now.ReadOnly {
		texts = append(texts, "may write")
	}
	squashes := []admin.Squash{admin.SquashNone, admin.SquashRoot, admin.SquashAll}
	otherID := func(was, now uint32) bool { return now != was && now != ashlar.Nobody }
	switch {
	case slices.Index(squashes, now.Squash) < slices.Index(squashes, was.Squash):
		texts = append(texts, "get squash "+string(now.Squash)+" instead of "+string(was.Squash))
	case was.Squash != admin.SquashNone && (otherID(was.UID, now.UID) || otherID(was.GID, now.GID)):
		texts = append(texts, "get another user or group when they are squashed")
	}
	flavors := []string{admin.SecSys, admin.SecKrb5, admin.SecKrb5i, admin.SecKrb5p}
	if i := slices.IndexFunc(flavors, now.TakesSec); i < slices.IndexFunc(flavors, was.TakesSec) {
		texts = append(texts, "may use sec="+cmp.Or(now.Sec, admin.SecSys)+" instead of "+was.Sec)
	}
	modes := []string{admin.XprtsecNone, admin.XprtsecTLS, admin.XprtsecMTLS}
	if i := slices.IndexFunc(modes, now.TakesXprtsec); i < slices.IndexFunc(modes, was.TakesXprtsec) {
		texts = append(texts, "may use xprtsec="+cmp.Or(now.Xprtsec, admin.XprtsecNone)+" instead of "+was.Xprtsec)
	}
	return texts
}

// Principal compares two mappings of a Kerberos principal.
func Principal(was, now *admin.Principal) (e Effects) {
	if now.UID != was.UID && now.UID != ashlar.Nobody {
		e.Addf("principal %s acts as user %d instead of %d", was.Name, now.UID, was.UID)
	}
	for _, gid := range missingFrom(append([]uint32{was.GID, ashlar.Nobody}, was.Groups...), append([]uint32{now.GID}, now.Groups...)) {
		e.Addf("principal %s joins group %d", was.Name, gid)
	}
	return e
}

// ReadOnlyExports returns a notice for each rule that loses its write access.
func ReadOnlyExports(was, now []admin.Export) (e Effects) {
	writable := map[[2]string]bool{}
	for _, x := range was {
		for _, r := range x.Rules {
			writable[[2]string{x.Source(), r.To}] = !r.ReadOnly
		}
	}
	for _, x := range now {
		for _, r := range x.Rules {
			if r.ReadOnly && writable[[2]string{x.Source(), r.To}] {
				e.Noticef("the clients at %s can no longer write to %s", r.To, x.Source())
			}
		}
	}
	return e
}
