package wire

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// DiskCatalog is the work that is left of the rebuild of a disk's catalog.
type DiskCatalog struct {
	UUID UUID
	report.CatalogRebuild
}

// ReportCatalogs tells the leader which disks of a chunkserver are rebuilding their catalogs, whenever
// that or their progress changes (since 0.9.0). Answer: Empty.
//
//wire:message 499
type ReportCatalogs struct {
	Session ashlar.SessionID
	Disks   []DiskCatalog
}

func (m *ReportCatalogs) Fields(c *Codec) {
	U64(c, &m.Session)
	List(c, &m.Disks, DisksMax, func(c *Codec, d *DiskCatalog) {
		Fixed(c, d.UUID[:])
		U64(c, &d.Directories)
		U64(c, &d.Chunks)
	})
}
