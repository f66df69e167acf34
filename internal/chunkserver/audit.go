package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A deleted chunk file is ordinary damage. Its replica stays in sync, and repairs it in place (I-17).

const (
	// auditDefault is how often each disk continues its search for deleted chunk files.
	auditDefault = time.Second
	// auditRest is how many times as long as its last step the search pauses, at least.
	auditRest = 9
)

// errCatalogDropped ends an incarnation.
var errCatalogDropped = errors.New("the chunkserver is registering again to compare a rebuilt chunk catalog with the other replicas")

// catalogDropped reports whether an error has started a rebuild of the catalog since the registration.
// A missing file would now look like a hole, so the disk answers no client in this incarnation.
func (d *disk) catalogDropped() bool { return d.store.CatalogDrops() != d.catalogDrops.Load() }

// audit does one step of the search, and returns the number of missing files that it has found.
func (d *disk) audit(store *chunkstore.Disk) (int, error) {
	n, err := store.Audit()
	if n > 0 {
		d.s.log.Error("chunk files are missing from a disk and will be restored from other replicas", "disk", d.path, "files", n)
	}
	return n, err
}

// auditLoop searches a disk for deleted chunk files, and has them restored.
func (l *incarnation) auditLoop(d *disk) {
	warned := false
	for pause := l.s.cfg.audit; clock.Sleep(l.ctx, l.s.clk, pause); {
		began := l.s.clk.Now()
		missing, err := d.audit(d.store)
		pause = max(l.s.cfg.audit, auditRest*l.s.clk.Now().Sub(began))
		if err != nil { // the disk has failed
			return
		}
		if missing > 0 {
			eachRepairQueue(l, d, func(q *repairQueue) { // copying the open files can take a while
				q.noteMissing()
				q.t.peerSync.request(q.t)
			})
			l.logEvent(wire.Event{
				Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d.number())),
				What: fmt.Sprintf("is missing %d chunk files, which are restored from other replicas", missing),
			})
		}
		restored, err := chunkstore.RestoreUnlinked(l.ctx, d.store)
		if err != nil && !warned && l.ctx.Err() == nil {
			l.s.log.Warn("cannot restore deleted chunk files that are still open; retrying", "disk", d.path, "err", err)
		}
		if warned = err != nil; chunkstore.TakeRewritten(d.store) || missing+restored > 0 {
			eachRepairQueue(l, d, (*repairQueue).addIncomplete)
		}
	}
}

func eachRepairQueue(l *incarnation, d *disk, f func(*repairQueue)) {
	for _, t := range l.all() {
		if t.d == d {
			f(&t.repairs)
		}
	}
}

// reportMissingFiles names the disks that have files to restore. It repeats the report while there are any,
// so that a new leader learns them too.
func reportMissingFiles(ctx context.Context, l *incarnation) {
	m := &wire.ReportMissingFiles{Session: l.session}
	for _, t := range l.all() {
		if t.repairs.restoring.Load() && !slices.Contains(m.Disks, t.d.store.UUID()) {
			m.Disks = append(m.Disks, t.d.store.UUID())
		}
	}
	if len(m.Disks) > 0 || l.missingReported {
		err := l.s.cfg.Leader.Call(ctx, m, nil)
		l.missingReported = len(m.Disks) > 0 || err != nil && !errors.Is(err, ashlar.Unsupported)
	}
}
