package service

import (
	"hash/fnv"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/state"
)

// likes tells how much an image likes a gateway: the same for whoever asks.
func likes(uuid, gateway string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(uuid + "\x00" + gateway)) // never fails
	x := h.Sum64()                                  // alike for names that are alike, until it is mixed
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

// home returns which of some gateways an image likes best.
func home(uuid string, names []string) (best string) {
	var most uint64
	for _, n := range names {
		if x := likes(uuid, n); best == "" || x > most || x == most && n < best {
			best, most = n, x
		}
	}
	return best
}

// shareOut says where images go when nobody says otherwise. Each gateway has as many as
// the others, give or take one; those count that somebody wants there. An image is where it
// likes to be best as long as there is room: so most stay when one comes or goes, or a
// gateway does, and return with it. What is free is shared out even if it is wanted
// somewhere.
func shareOut(owners map[string]state.ImageOwner, names []string, free string) map[string]string {
	if len(names) == 0 {
		return nil
	}
	has, all, out := map[string]int{}, 0, map[string]string{}
	var left []string
	for uuid, o := range owners {
		switch {
		case o.Gateway == "": // no target has it
			continue
		case uuid != free && slices.Contains(names, o.Wanted):
			has[o.Wanted]++
		default:
			left = append(left, uuid)
		}
		all++
	}
	slices.Sort(left)
	each, more := all/len(names), all%len(names) // so many gateways have one more
	for _, uuid := range left {
		room := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return has[n] > each || has[n] == each && more == 0 })
		to := home(uuid, room)
		if has[to] == each {
			more--
		}
		has[to]++
		out[uuid] = to
	}
	return out
}

// home returns to which of some gateways an image goes when nobody says otherwise.
// mu must be held.
func (f *fleet) home(uuid string, able []string) string {
	slices.Sort(able)
	key := strings.Join(able, "\x00")
	shares, ok := f.shares[key]
	if !ok {
		shares = shareOut(f.owners, able, "")
		f.shares[key] = shares
	}
	if to := shares[uuid]; to != "" {
		return to
	}
	if o := f.owners[uuid]; o.Gateway != "" { // it is wanted somewhere
		return shareOut(f.owners, able, uuid)[uuid]
	}
	return home(uuid, able)
}
