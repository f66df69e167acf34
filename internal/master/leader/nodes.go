package leader

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of the leader's requests to chunkservers.
const (
	CallTimeout = 5 * time.Second
	RetryPause  = 200 * time.Millisecond
	CallsMax    = 8 // concurrent requests of one task
)

// CallNode is [Leader.Call] with [CallTimeout].
func CallNode(ctx context.Context, l Leader, addr string, request, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return l.Call(ctx, addr, request, reply)
}

// GroupFailure returns the error that a task reports for the result of a request to a group. It is nil
// if the group is busy or unavailable, because status reports unavailable groups.
func GroupFailure(id ashlar.PGID, err error) error {
	if kind := ashlar.KindOf(err); err == nil || kind.Retryable() || kind == ashlar.Busy {
		return nil
	}
	return fmt.Errorf("placement group %d: %w", id, err)
}

// Primary returns a group and the address of its primary. The address is empty while the group is
// unavailable. gone reports that the group was deleted.
func Primary(l Leader, id ashlar.PGID) (g *placement.Group, addr string, gone bool) {
	v, err := l.Placement()
	if err != nil {
		return nil, "", false
	}
	if g = v.Group(id); g == nil {
		return nil, "", true
	}
	if n, ok := v.Primary(g); ok {
		addr = n.Addr
	}
	return g, addr, false
}
