package chunkserver

import (
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A chunkserver that finds deleted chunk files registers again. Its replicas then leave the in-sync
// sets, and the missing chunks are restored as they are after a restart.

const (
	// auditDefault is how often each disk continues its search for deleted chunk files.
	auditDefault = time.Second
	// auditPause is the number of these periods between two registrations for one disk. Deleting a
	// large directory takes a while.
	auditPause = 10
	// auditRest is how many times as long as its last step the search pauses, at least.
	auditRest = 9
)

// These errors end an incarnation.
var (
	errFilesMissing   = errors.New("the chunkserver is registering again to restore deleted chunk files")
	errCatalogDropped = errors.New("the chunkserver is registering again to compare a rebuilt chunk catalog with the other replicas")
)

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

// auditLoop searches a disk for deleted chunk files, and ends the incarnation when it finds any.
func (l *incarnation) auditLoop(d *disk) {
	pause := l.s.cfg.audit
	if n := d.vanished.Swap(0); n > 0 {
		l.logEvent(wire.Event{
			Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d.number())),
			What: fmt.Sprintf("is missing %d chunk files, which are restored from other replicas", n),
		})
		pause *= auditPause
	}
	for clock.Sleep(l.ctx, l.s.clk, pause) {
		began := l.s.clk.Now()
		n, err := d.audit(d.store)
		pause = max(l.s.cfg.audit, auditRest*l.s.clk.Now().Sub(began))
		if err != nil { // the disk has failed
			return
		}
		if n > 0 {
			d.vanished.Add(int64(n))
			l.cancel(errFilesMissing)
			return
		}
	}
}
