package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// catalogCache is the size of the cache that the catalogs of all disks of a node share, in bytes.
const catalogCache = 64 << 20

// catalogReport is the last wire.ReportCatalogs that a leader answered.
type catalogReport struct {
	term        uint64
	disks       []wire.DiskCatalog
	unsupported bool
}

// reportCatalogs tells the leader the progress of the rebuilds of catalogs, if it does not have it yet.
// A leader of an older release is asked once.
func (l *incarnation) reportCatalogs(ctx context.Context, term uint64) {
	m := &wire.ReportCatalogs{Session: l.session}
	for _, d := range l.present {
		left := d.store.CatalogRebuild()
		rebuilding := left != (report.CatalogRebuild{}) && d.failed() == nil
		if rebuilding {
			m.Disks = append(m.Disks, wire.DiskCatalog{UUID: d.store.UUID(), CatalogRebuild: left})
		}
		if !d.rebuilding.Swap(rebuilding) && rebuilding {
			l.logEvent(wire.Event{Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d.number())), What: "is rebuilding its catalog of chunks in the background"})
		}
	}
	last := &l.catalogsReported
	if last.term != term { // a new leader knows of no rebuild
		*last = catalogReport{term: term}
	}
	if last.unsupported || slices.Equal(last.disks, m.Disks) {
		return
	}
	if err := l.s.cfg.Leader.Call(ctx, m, nil); err == nil || errors.Is(err, ashlar.Unsupported) {
		last.disks, last.unsupported = m.Disks, err != nil
	}
}
