package names

import "github.com/ashlarfs/ashlar"

// voidsMax is the number of returned leases in one generation of voids.
const voidsMax = LeasesMax

// voids says which grants are outdated. A grant is outdated if its operation began before the lease was
// returned. Operations are identified by the counter leases.asks. leases.mu guards it.
//
// The client ignores an outdated grant, but the leader keeps the lease until somebody recalls it. Returns
// are therefore forgotten only a whole generation later, when their concurrent operations have long ended.
type voids struct {
	all            uint64 // the grants of operations up to this one are outdated for every inode
	current, older map[ashlar.Inode]uint64
	olderEnd       uint64 // the last operation that began before current did
}

// add notes the return of a lease. asks is the last operation that has begun.
func (v *voids) add(ino ashlar.Inode, asks uint64) {
	if len(v.current) >= voidsMax {
		*v = voids{all: max(v.all, v.olderEnd), older: v.current, olderEnd: asks}
	}
	if v.current == nil {
		v.current = map[ashlar.Inode]uint64{}
	}
	v.current[ino] = asks
}

// addAll makes the grants of all operations up to asks outdated.
func (v *voids) addAll(asks uint64) { *v = voids{all: asks} }

// outdated reports whether the client must ignore a lease in the reply to an operation.
func (v *voids) outdated(ino ashlar.Inode, asked uint64) bool { return asked <= v.last(ino) }

// last returns the last operation whose reply is outdated for an inode.
func (v *voids) last(ino ashlar.Inode) uint64 { return max(v.all, v.current[ino], v.older[ino]) }
