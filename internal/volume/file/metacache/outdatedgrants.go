package metacache

import "github.com/ashlarfs/ashlar"

// outdatedGrantsMax is the number of returned leases in one generation of outdatedGrants.
const outdatedGrantsMax = LeasesMax

// outdatedGrants says which grants are outdated. A grant is outdated if its operation began before the lease was
// returned. Operations are identified by the counter leases.asks. leases.mu guards it.
//
// The client ignores an outdated grant, but the leader keeps the lease until somebody recalls it. Returns
// are therefore forgotten only a whole generation later, when their concurrent operations have long ended.
type outdatedGrants struct {
	all            uint64 // the grants of operations up to this one are outdated for every inode
	current, older map[ashlar.Inode]uint64
	olderEnd       uint64 // the last operation that began before current did
}

// add notes the return of a lease. asks is the last operation that has begun.
func (v *outdatedGrants) add(ino ashlar.Inode, asks uint64) {
	if len(v.current) >= outdatedGrantsMax {
		*v = outdatedGrants{all: max(v.all, v.olderEnd), older: v.current, olderEnd: asks}
	}
	if v.current == nil {
		v.current = map[ashlar.Inode]uint64{}
	}
	v.current[ino] = asks
}

// addAll makes the grants of all operations up to asks outdated.
func (v *outdatedGrants) addAll(asks uint64) { *v = outdatedGrants{all: asks} }

// outdated reports whether the client must ignore a lease in the reply to an operation.
func (v *outdatedGrants) outdated(ino ashlar.Inode, asked uint64) bool { return asked <= v.last(ino) }

// last returns the last operation whose reply is outdated for an inode.
func (v *outdatedGrants) last(ino ashlar.Inode) uint64 {
	return max(v.all, v.current[ino], v.older[ino])
}
