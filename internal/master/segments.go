package master

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// outgrownMax is how many files can wait for a limit. A further file asks again when it next grows.
const outgrownMax = 64

// SegmentEnd implements namespace.Spreader.
func (p placer) SegmentEnd(pool uint32, l *ashlar.Layout, size uint64) uint32 {
	t := p.l.table.Load()
	if t == nil {
		return 0
	}
	return t.SegmentEnd(pool, l, size)
}

// Extend implements namespace.Spreader.
func (p placer) Extend(pool uint32, l *ashlar.Layout, policy ashlar.Policy, size, seed uint64) error {
	t := p.l.table.Load()
	if t == nil {
		return ashlar.E("choose placement groups", ashlar.NotReady, "", nil)
	}
	return t.Extend(pool, l, policy, size, seed)
}

// noteOutgrown queues a file whose layout needs a limit.
func (l *lead) noteOutgrown(ino ashlar.Inode) {
	select {
	case l.outgrown <- ino:
	default:
	}
}

// driveLimits is the goroutine that gives the layouts of outgrown files a limit, so that their
// further data goes to other placement groups.
func (l *lead) driveLimits() {
	for {
		select {
		case ino := <-l.outgrown:
			l.logged("cannot assign more placement groups to a growing file", l.limitLayout(ino))
		case <-l.ctx.Done():
			return
		}
	}
}

// limitLayout recalls all leases on a file, so that its size includes every write, and begins a cut at
// that size. No client gets a lease until the cut is done.
func (l *lead) limitLayout(ino ashlar.Inode) error {
	var need *meta.NeedCut
	// The store may not have the commit yet that has queued the file.
	err := l.change(l.ctx, func(tx meta.Tx, _ int64) (_ string, err error) {
		need, err = namespace.LimitCut(tx, ino)
		return "", err
	})
	if err != nil || need == nil || !l.canCut(need) {
		return err
	}
	inos := []ashlar.Inode{ino}
	end, err := l.awaitLeases(l.ctx, 0, &leasing.Recall{Inodes: inos, Keep: ashlar.LeaseNone})
	if err != nil {
		return err
	}
	defer end()
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		need, err := namespace.LimitCut(tx, ino)
		if err != nil || need == nil || l.leases.Blocked(0, inos, ashlar.LeaseNone) || leasing.CheckChange(tx, nil, ino) != nil {
			return "", err
		}
		return fmt.Sprintf("cut of layer %d begins, to limit its layout", need.Layer), namespace.BeginCut(tx, need)
	})
	if err == nil {
		l.driveCuts()
	}
	return err
}

// canCut reports whether all groups of a cut have a primary. Otherwise the cut would block the whole
// file until they have.
func (l *lead) canCut(need *meta.NeedCut) bool {
	return !slices.ContainsFunc(need.Cuts, func(c wire.Cut) bool {
		_, addr, gone := l.primaryOf(c.Group)
		return addr == "" && !gone
	})
}
