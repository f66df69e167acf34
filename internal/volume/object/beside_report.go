package object

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unreported is what was read beside a primary, which knows nothing of it until it is told.
type unreported struct {
	addr string

	mu    sync.Mutex // a leaf
	reads wire.ReportReads
}

func (u *unreported) add(bytes int, began meter.Instant) {
	took := meter.Since(began)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reads.Reads++
	u.reads.Bytes += uint64(bytes)
	u.reads.Took += int64(took)
}

func (u *unreported) take() (m wire.ReportReads) {
	u.mu.Lock()
	defer u.mu.Unlock()
	m, u.reads = u.reads, m
	return m
}

// reportBesides tells primaries, in the background, what was read beside them.
func (s *Store) reportBesides() {
	reports := map[string]wire.ReportReads{}
	s.besides.mu.RLock()
	for _, p := range s.besides.pages {
		if m := p.unreported.take(); m.Reads > 0 {
			reports[p.unreported.addr] = m
		}
	}
	s.besides.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	for addr, m := range reports {
		s.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(s.ctx, fetchTimeout)
			defer cancel()
			_ = s.rpc.Send(ctx, addr, &m) // only figures are lost
		})
	}
}
