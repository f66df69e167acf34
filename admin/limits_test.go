package admin

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The constants are literals so that the documentation shows their values.
func TestLimitsMatchTheProtocol(t *testing.T) {
	for name, pair := range map[string][2]uint64{
		"CommandMax":             {CommandMax, wire.EventTextMax},
		"DefaultRepairBandwidth": {DefaultRepairBandwidth, wire.RepairDefault},
		"ExplainLostMax":         {ExplainLostMax, wire.ExplainLostMax},
		"KeyRangesMax":           {KeyRangesMax, wire.KeyRangesMax},
		"KeyVolumesMax":          {KeyVolumesMax, wire.KeyVolumesMax},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s is %d, but the protocol has %d", name, pair[0], pair[1])
		}
	}
}
