package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of the leader's requests to chunkservers.
const (
	CallTimeout = 5 * time.Second
	RetryPause  = 200 * time.Millisecond
	CallsMax    = 8 // concurrent requests of one task
)

const (
	// ProbeEvery is how often a feature should call [ProbeMasters].
	ProbeEvery   = 5 * time.Second
	probeTimeout = time.Second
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

// ProbeMasters reports whether another master is too old to know a request, and whether one has not
// responded. It serves the features from before 0.12.0. Newer ones use [Operation.Needs].
func ProbeMasters(ctx context.Context, l Leader, request, reply wire.Message) (old, unknown bool) {
	if active, err := Query(l, key.ActiveCapability); err == nil && active > 0 {
		return false, false // no master before 0.12.0 can lead
	}
	group, err := l.Masters(ctx)
	if err != nil {
		return false, true
	}
	for _, m := range group.Members {
		if m.ID == group.ID {
			continue
		}
		// A follower that knows the request responds with NotLeader.
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		err := l.Call(ctx, m.Addr, request, reply)
		cancel()
		old = old || errors.Is(err, ashlar.Unsupported)
		unknown = unknown || err != nil && !errors.Is(err, ashlar.NotLeader)
	}
	return old, unknown
}
