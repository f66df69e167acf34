package meter

import "sync/atomic"

// Delegations counts NFS read delegations.
type Delegations struct {
	Granted, Recalled, Revoked atomic.Uint64

	held atomic.Pointer[func() int]
}

// CountWith sets the function that counts the delegations that clients hold now.
func (d *Delegations) CountWith(f func() int) { d.held.Store(&f) }

// Held returns how many delegations clients hold now.
func (d *Delegations) Held() int {
	if f := d.held.Load(); f != nil {
		return (*f)()
	}
	return 0
}
