package metacache

import (
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestForgettingReturnedLeasesSparesRecentOperations(t *testing.T) {
	var v outdatedGrants
	const unrelated = ashlar.Inode(1 << 40)
	// Operation n begins just before the lease on inode n is returned.
	for n := uint64(1); n < 4*outdatedGrantsMax; n++ {
		v.add(ashlar.Inode(n), n)
		for _, earlier := range []uint64{1, (n + 1) / 2, n} {
			if !v.outdated(ashlar.Inode(earlier), earlier) {
				t.Fatalf("after %d returns, the grant of operation %d is accepted", n, earlier)
			}
		}
		if recent := n - min(n-1, outdatedGrantsMax-1); v.outdated(unrelated, recent) {
			t.Fatalf("after %d returns, operation %d gets no lease on another inode", n, recent)
		}
	}
	if kept := len(v.current) + len(v.older); kept > 2*outdatedGrantsMax {
		t.Errorf("%d returns are remembered", kept)
	}
}
