package nfs

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheMachineWithTheMostExpiredStateLosesItFirst(t *testing.T) {
	nfsClient := func(since int64, machine string, size int) expiredClient {
		return expiredClient{wire.NFSExpiry{Since: since}, machine, size}
	}
	all := []expiredClient{nfsClient(4, "many", 3), nfsClient(1, "few", 2), nfsClient(3, "many", 3), nfsClient(2, "many", 3)}
	if got := surplus(all, 11); len(got) > 0 {
		t.Errorf("within the limit, %v must go", got)
	}
	if got := surplus(all, 5); !slices.Equal(got, []expiredClient{all[3], all[2]}) {
		t.Errorf("%v must go", got)
	}
}
