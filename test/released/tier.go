package released

import "context"

// TierPool is the name of the pool with a cold tier, and of its volume.
const TierPool = "encoded"

// TierFiles are erasure-coded. Only the second is compressed.
var TierFiles = []string{TierPool + ":/plain", TierPool + ":/compressed"}

// HasTier reports whether the cluster was stored with a cold tier.
func (c *Cluster) HasTier(ctx context.Context) bool {
	_, err := c.Run(ctx, "fs", "stat", TierPool+":/")
	return err == nil
}
