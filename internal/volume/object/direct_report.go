package object

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// unreported is what was read directly from the files of a primary, and not reported to it yet.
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

// reportDirectReads reports the direct reads to their primaries in the background.
func (s *Store) reportDirectReads() {
	reports := map[string]wire.ReportReads{}
	s.directFiles.mu.RLock()
	for _, p := range s.directFiles.pages {
		if m := p.unreported.take(); m.Reads > 0 {
			reports[p.unreported.addr] = m
		}
	}
	s.directFiles.mu.RUnlock()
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
