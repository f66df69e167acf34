package ace

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// maskOf returns what POSIX permissions stand for.
func maskOf(perm uint16, dir bool) (mask uint32) {
	if perm&acl.Read != 0 {
		mask |= readData
	}
	if perm&acl.Write != 0 {
		if mask |= writeData; dir {
			mask |= deleteChild
		}
	}
	if perm&acl.Execute != 0 {
		mask |= execute
	}
	return mask
}

// permOf returns the POSIX permissions of which a mask has all.
func permOf(mask uint32, dir bool) (perm uint16) {
	for _, p := range []uint16{acl.Read, acl.Write, acl.Execute} {
		if maskOf(p, dir)&^mask == 0 {
			perm |= p
		}
	}
	return perm
}

// FromPOSIX returns entries that say what the lists of a file or directory do. The default one may
// be empty.
func FromPOSIX(access, deflt acl.List, dir bool) List {
	return append(entriesOf(access, 0, dir), entriesOf(deflt, inherited|inheritOnly, dir)...)
}

// entriesOf translates one list. By POSIX the first class that somebody is in decides all, so each is
// denied what only later classes have. Groups add up: none is denied anything until all have allowed.
func entriesOf(l acl.List, flags uint32, dir bool) List {
	l = masked(l)
	var out, afterGroups List
	for k, e := range l {
		w := who{e.Tag, e.ID}
		var later uint16
		for _, o := range l[k+1:] {
			if o.Tag == acl.Other || !w.isGroup() && o.Tag != e.Tag {
				later |= o.Perm
			}
		}
		switch deny := (entry{w, true, flags, maskOf(later&^e.Perm, dir)}); {
		case w == everyone:
			out = append(out, afterGroups...)
		case deny.mask == 0:
		case w.isGroup():
			afterGroups = append(afterGroups, deny)
		default:
			out = append(out, deny)
		}
		allow := entry{w, false, flags, maskOf(e.Perm, dir) | ofAnybody}
		if w == owner {
			allow.mask |= ofOwner
		}
		out = append(out, allow)
	}
	return out
}

// masked returns what the mask leaves of the other entries.
func masked(l acl.List) (out acl.List) {
	mask := l.Find(acl.Mask)
	for _, e := range l {
		if mask != nil && e.Tag != acl.Owner && e.Tag != acl.Other {
			e.Perm &= mask.Perm
		}
		if e.Tag != acl.Mask {
			out = append(out, e)
		}
	}
	return out
}

// POSIX returns the lists that come nearest. What files or directories inherit, both do; if that says
// nothing of the owner, the group or everyone, they have what they have now, as with setfacl(1).
func (l List) POSIX(dir bool) (access, deflt acl.List, err error) {
	now := slices.DeleteFunc(slices.Clone(l), func(e entry) bool { return e.flags&inheritOnly != 0 })
	heirs := slices.DeleteFunc(slices.Clone(l), func(e entry) bool { return e.flags&inherited == 0 })
	if len(heirs) > 0 && !dir {
		return nil, nil, ErrUnsupported
	}
	if access, err = now.posix(dir, nil); err == nil && len(heirs) > 0 {
		deflt, err = heirs.posix(dir, access)
	}
	return access, deflt, err
}

// posix makes one list. Who must be in it and has no entry is as in another, if that is given.
func (l List) posix(dir bool, otherwise acl.List) (out acl.List, err error) {
	mentioned := map[who]bool{owner: false, group: false, everyone: false}
	for _, e := range l {
		mentioned[e.who] = true
	}
	if len(mentioned) >= acl.EntriesMax { // one is the mask
		return nil, ErrTooMany
	}
	l = l.effective()
	mask := acl.Entry{Tag: acl.Mask, ID: acl.NoID}
	for _, w := range slices.SortedFunc(maps.Keys(mentioned), func(a, b who) int { return cmp.Or(cmp.Compare(a.tag, b.tag), cmp.Compare(a.id, b.id)) }) {
		e := acl.Entry{Tag: w.tag, ID: w.id, Perm: permOf(l.surely(w), dir)}
		if !mentioned[w] && otherwise != nil {
			e.Perm = otherwise.Find(w.tag).Perm
		}
		if w == everyone && len(mentioned) > len(special) {
			// Linux passes over a list whose mask is empty (fs/namei.c, acl_permission_check): those who
			// are denied everything would have what others have.
			mask.Perm = cmp.Or(mask.Perm, e.Perm)
			out = append(out, mask)
		} else if w != owner {
			mask.Perm |= e.Perm
		}
		out = append(out, e)
	}
	return out, nil
}

// effective returns the list without denials that come too late.
func (l List) effective() (out List) {
	allowed := map[who]uint32{}
	for _, e := range l {
		if e.deny {
			e.mask &^= allowed[e.who]
		} else {
			allowed[e.who] |= e.mask
		}
		out = append(out, e)
	}
	return out
}

// surely returns what somebody is allowed whoever else he is: anybody but the others may be in any group,
// and the owner may be any user.
func (l List) surely(w who) (allowed uint32) {
	var denied uint32
	for _, e := range l {
		is := e.who == w || e.who == everyone
		mayBe := w != everyone && e.isGroup() || w == owner
		if e.deny && (is || mayBe) {
			denied |= e.mask
		} else if is {
			allowed |= e.mask &^ denied
		}
	}
	return allowed
}
