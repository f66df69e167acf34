package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar/test/released"
)

// tier stores erasure-coded files, if the release has cold tiers.
func (c *making) tier(ctx context.Context) error {
	if !c.has("tier set") {
		return nil
	}
	const pool = released.TierPool
	local := filepath.Join(c.dir, pool)
	if err := os.WriteFile(local, text(pool, 600_001), 0o644); err != nil {
		return err
	}
	return c.commands(ctx,
		"pool create "+pool+" --replicas 2",
		"volume create "+pool+" --pool "+pool,
		"fs cp "+local+" "+released.TierFiles[0],
		"tier set "+pool+" --code 2+1",
		"tier flush "+pool+" --wait",
		"fs cp "+local+" "+released.TierFiles[1],
		"tier set "+pool+" --compress",
		"tier flush "+pool+" --wait")
}
