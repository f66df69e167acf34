//go:build integration

package released

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

func mustRun(t *testing.T, c *Cluster, command string) string {
	t.Helper()
	out, err := c.Run(t.Context(), strings.Fields(command)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// flushTier encodes a pool's data, and fails unless at least some bytes are encoded afterwards.
func flushTier(t *testing.T, c *Cluster, pool string, atLeast uint64) {
	t.Helper()
	mustRun(t, c, "tier flush "+pool+" --wait --timeout "+harness.HangTimeout.String())
	var tier report.TierStatus
	if err := json.Unmarshal([]byte(mustRun(t, c, "tier status -json "+pool)), &tier); err != nil || tier.ColdBytes < atLeast {
		t.Fatalf("the tier has the status %+v: %v", tier, err)
	}
}

// tierStillWorks returns the stored tier's data to the replicas. list is the cluster's description before that.
func tierStillWorks(t *testing.T, c *Cluster, list string) {
	t.Helper()
	flushTier(t, c, TierPool, 1<<20)
	mustRun(t, c, "tier off "+TierPool+" --wait --timeout "+harness.HangTimeout.String())
	lines, err := c.contents(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines {
		if strings.HasPrefix(line, "file "+TierPool) && !strings.Contains(list, line) {
			t.Errorf("wrong data after the tier's removal: %s", line)
		}
	}
}
