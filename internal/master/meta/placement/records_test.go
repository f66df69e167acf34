package placement

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestADiskWithoutALifeIsDatedByItsOpens(t *testing.T) {
	d := &Disk{Owner: 7}
	if again := (&wire.DiskInfo{Owner: 8, Life: wire.Life{N: 1, Nonce: 1}}); d.older(again) {
		t.Error("a disk that was opened again counts as older")
	}
	if image := (&wire.DiskInfo{Owner: 6, Life: wire.Life{N: 1, Nonce: 1}}); !d.older(image) {
		t.Error("a disk that was opened less often does not count as older")
	}
}
