package leasing

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Pause keeps the clients of a volume from getting exclusive leases, while a snapshot or deletion waits for the last ones.
type Pause struct {
	all         *pauses
	volume      ashlar.VolumeID
	ended       chan struct{}
	truncations atomic.Bool
}

// pauses has at most one Pause for each volume.
type pauses struct {
	count    atomic.Int32
	byVolume sync.Map
}

// Pause begins a pause. A volume must not have two at a time.
func (t *Tables) Pause(volume ashlar.VolumeID) *Pause { return t.pauses.begin(volume) }

func (all *pauses) begin(volume ashlar.VolumeID) *Pause {
	p := &Pause{all: all, volume: volume, ended: make(chan struct{})}
	all.byVolume.Store(volume, p)
	all.count.Add(1)
	return p
}

// StopTruncations also makes new truncations wait. A client may need one to return a lease, so this comes last.
func (p *Pause) StopTruncations() { p.truncations.Store(true) }

// End lets the waiting operations continue.
func (p *Pause) End() {
	p.all.byVolume.Delete(p.volume)
	p.all.count.Add(-1)
	close(p.ended)
}

// limits returns what snapshots allow of an exclusive lease on an inode, and the pause of its volume or nil.
func (t *Tables) limits(tx meta.Tx, ino ashlar.Inode) (namespace.LeaseLimits, *Pause) {
	if _, used := tx.Get(key.Snapshotting()); !used && t.pauses.count.Load()+t.deletions.count.Load() == 0 {
		return namespace.LeaseLimits{}, nil
	}
	limits := namespace.LeaseLimitsOf(tx, ino)
	p, ok := t.pauses.byVolume.Load(limits.Volume)
	if !ok {
		p, _ = t.deletions.byVolume.Load(limits.Volume)
	}
	pause, _ := p.(*Pause)
	return limits, pause
}

// mayWrite reports whether snapshots allow an exclusive lease under which a client writes at once.
func (t *Tables) mayWrite(tx meta.Tx, ino ashlar.Inode) bool {
	limits, pause := t.limits(tx, ino)
	return pause == nil && !limits.Never && !limits.SharesData
}

// Raisable returns the inodes on which a lease may become exclusive.
func (t *Tables) Raisable(tx meta.Tx, inos []ashlar.Inode) []ashlar.Inode {
	return slices.DeleteFunc(slices.Clone(inos), func(ino ashlar.Inode) bool {
		limits, pause := t.limits(tx, ino)
		return meta.IsDelegated(tx, ino) || pause != nil || limits.Never
	})
}

// prepareWrite is called before an exclusive lease is granted on request. It returns a *Recall during a pause,
// and a *meta.NeedLayerChange if the data must be frozen first.
func (t *Tables) prepareWrite(tx meta.Tx, ino ashlar.Inode) error {
	switch limits, pause := t.limits(tx, ino); {
	case pause != nil:
		return &Recall{Paused: pause.ended}
	case limits.SharesData:
		return namespace.Unshare(tx, ino)
	}
	return nil
}

// BeforeLayerChange returns a *Recall if a layer change that an operation needs cannot begin yet.
func (t *Tables) BeforeLayerChange(tx meta.Tx, o *wire.Operation, n *meta.NeedLayerChange) error {
	if err := CheckChange(tx, o.Body, n.Inode); err != nil {
		return err
	}
	if _, pause := t.limits(tx, n.Inode); pause != nil && pause.truncations.Load() && !n.Freeze && !n.Pending {
		return &Recall{Paused: pause.ended}
	}
	// The operation's own client learns the new layer of one inode from the reply. What others have
	// buffered comes before the layer change.
	named := n.Inode
	if source := cloneSource(o.Body); wire.InSnapshot(source) && key.Live(source) == namespace.SnapshotFile(tx, n.Inode) {
		named = source
	} else if _, temporary := o.Body.(*wire.CloneTemporary); temporary {
		named = 0 // its client sends it past the cache
	}
	if inos := []ashlar.Inode{named}; t.Leases.Blocked(o.Session, inos, wire.LeaseNone) {
		return &Recall{Inodes: inos, Keep: wire.LeaseNone}
	}
	if !n.Freeze {
		return nil
	}
	// Whoever has cached the layer under another inode number would keep it after it is merged away.
	others := append(t.Leases.InSnapshots(namespace.SnapshotFile(tx, n.Inode)), n.Inode)
	others = slices.DeleteFunc(others, func(ino ashlar.Inode) bool { return ino == named })
	if t.Leases.Blocked(0, others, wire.LeaseNone) {
		return &Recall{Inodes: others, Keep: wire.LeaseNone, Own: true}
	}
	return nil
}

// BeforeFreezes is BeforeLayerChange for the images of a namespace.NeedFreezes. It recalls the leases on all of them
// together, so that no owner gets its lease back while another is waited for.
func (t *Tables) BeforeFreezes(o *wire.Operation, needs []*meta.NeedLayerChange) error {
	var inos []ashlar.Inode
	for _, n := range needs {
		inos = append(inos, n.Inode)
	}
	if t.Leases.Blocked(o.Session, inos, wire.LeaseNone) {
		return &Recall{Inodes: inos, Keep: wire.LeaseNone}
	}
	return nil
}

// BeforeBackgroundChange returns a *Recall if any client has cached an inode that tx has changed.
func (t *Tables) BeforeBackgroundChange(tx Tx) error {
	inos := tx.Touched()
	if err := delegated(tx, inos...); err != nil {
		return err
	}
	if t.Leases.Blocked(0, inos, wire.LeaseNone) {
		return &Recall{Inodes: inos, Keep: wire.LeaseNone, Own: true}
	}
	return nil
}
