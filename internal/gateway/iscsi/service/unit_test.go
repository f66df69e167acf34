package service

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
)

// The unit calls Zero if an initiator has enabled the write cache.
func TestAWriteThroughLUNAlwaysSyncsZeros(t *testing.T) {
	m := scsitest.New(1<<20, 512)
	if err := (through{m}).Zero(t.Context(), 0, 4096); err != nil || m.Syncs.Load() != 1 {
		t.Errorf("%d syncs and error %v, want one sync", m.Syncs.Load(), err)
	}
}
