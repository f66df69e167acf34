package metacache

import "github.com/ashlarfs/ashlar/internal/wire"

// OnMove has f told of every directory that another client is about to rename, if there
// is a lease on it here, before that is given back.
func (t *Tree) OnMove(f func(wire.Moving)) { t.onMove.Store(&f) }

// Moving is told where a directory will be whose lease is recalled for that.
func (t *Tree) Moving(d wire.Moving) {
	if f := t.onMove.Load(); f != nil {
		(*f)(d)
	}
}
