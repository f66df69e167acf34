package master

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// outgrownMax is how many files can wait for a limit. A further file asks again when it next grows.
const outgrownMax = 64

// queueOutgrown queues a file whose layout needs a limit.
func (l *leaderCore) queueOutgrown(ino ashlar.Inode) {
	select {
	case l.outgrown <- ino:
		l.grown.Notify()
	default:
	}
}

// limitNextLayout limits the layout of a queued file, so that its further data goes to other placement groups.
func (l *leaderCore) limitNextLayout(context.Context) (more bool, err error) {
	select {
	case ino := <-l.outgrown:
		return true, l.limitLayout(ino)
	default:
		return false, nil
	}
}

// limitLayout recalls all leases on a file, so that its size includes every write, and begins a layer change at
// that size. No client gets a lease until the layer change is done.
func (l *leaderCore) limitLayout(ino ashlar.Inode) error {
	var need *meta.NeedLayerChange
	// The store may not have the commit yet that has queued the file.
	err := l.Change(l.ctx, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
		need, err = namespace.NeedLayoutLimit(tx, ino)
		return "", err
	})
	if err != nil || need == nil || !l.canChangeLayer(need) {
		return err
	}
	inos := []ashlar.Inode{ino}
	end, err := l.awaitLeases(l.ctx, 0, &leasing.Recall{Inodes: inos, Keep: wire.LeaseNone})
	if err != nil {
		return err
	}
	defer end()
	err = l.Change(l.ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		need, err := namespace.NeedLayoutLimit(tx, ino)
		if err != nil || need == nil || l.leases.Blocked(0, inos, wire.LeaseNone) || leasing.CheckChange(tx, nil, ino) != nil {
			return "", err
		}
		return fmt.Sprintf("cut of layer %d begins, to limit its layout", need.Layer), namespace.BeginLayerChange(tx, need)
	})
	if err == nil {
		l.wakeups.LayerChanges.Notify()
	}
	return err
}

// canChangeLayer reports whether all groups of a layer change have a primary. Otherwise the layer change would block the whole
// file until they have.
func (l *leaderCore) canChangeLayer(need *meta.NeedLayerChange) bool {
	return !slices.ContainsFunc(need.Cuts, func(c wire.Cut) bool {
		_, addr, gone := leader.Primary(l, c.Group)
		return addr == "" && !gone
	})
}
