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

// preferred returns the gateway that ranks highest for an image (rendezvous hashing).
func preferred(uuid string, names []string) (best string) {
	var most uint64
	for _, n := range names {
		if x := likes(uuid, n); best == "" || x > most || x == most && n < best {
			best, most = n, x
		}
	}
	return best
}

// shareOut places the images that are not assigned to a gateway. The gateways get equal numbers of images, give or take
// one, and assigned images count. An image goes to its highest-ranking gateway that is not full, so few images move
// when an image or a gateway is added or removed. The image free is placed even if it is assigned.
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
		notFull := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return has[n] > each || has[n] == each && more == 0 })
		to := preferred(uuid, notFull)
		if has[to] == each {
			more--
		}
		has[to]++
		out[uuid] = to
	}
	return out
}

// preferred returns the gateway of an image that is not assigned to one. mu must be held.
func (v *clusterView) preferred(uuid string, able []string) string {
	slices.Sort(able)
	key := strings.Join(able, "\x00")
	shares, ok := v.shares[key]
	if !ok {
		shares = shareOut(v.owners, able, "")
		v.shares[key] = shares
	}
	if to := shares[uuid]; to != "" {
		return to
	}
	if o := v.owners[uuid]; o.Gateway != "" { // it is wanted somewhere
		return shareOut(v.owners, able, uuid)[uuid]
	}
	return preferred(uuid, able)
}
