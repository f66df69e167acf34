package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// promiseTime is how long the data that a disk has agreed to take usually needs to arrive.
const promiseTime = 2 * time.Second

// sparePromises counts the bytes that a disk has recently agreed to take, so that concurrent requests do not
// all rely on the same free space. The zero value is ready to use.
type sparePromises struct {
	mu    sync.Mutex // a leaf
	bytes uint64
	until clock.Time
}

// add returns the bytes that were promised before.
func (p *sparePromises) add(now clock.Time, bytes uint64) (before uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !now.Before(p.until) {
		p.bytes, p.until = 0, now.Add(promiseTime)
	}
	before, p.bytes = p.bytes, p.bytes+bytes
	return before
}

func (p *sparePromises) withdraw(bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes -= min(p.bytes, bytes)
}

// handleCheckSpare serves wire.CheckSpare.
func (s *Server) handleCheckSpare(_ context.Context, r *rpc.Request) (wire.Message, error) {
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	m := r.Msg.(*wire.CheckSpare)
	l.mu.RLock()
	d := l.disks[m.Disk]
	l.mu.RUnlock()
	if d == nil || d.failed() != nil {
		return nil, ashlar.E("check free space", ashlar.NotReady, fmt.Sprintf("disk %d", m.Disk), errors.New("the disk is not in service"))
	}
	u := d.size.Load()
	spare := (u.Total - min(u.Total, u.Reserve)) / 100 * wire.SparePercent
	if d.store.Fits(d.promises.add(s.clk.Now(), m.Bytes)+max(spare, m.Bytes)) || m.Frees && !servesOnlyOtherPools(l, d, m.Pool) {
		return nil, nil
	}
	d.promises.withdraw(m.Bytes)
	return nil, ashlar.E("move data to", ashlar.NoSpace, d.path, fmt.Errorf("%d %% of the disk must stay free for clients", wire.SparePercent))
}

// servesOnlyOtherPools reports whether a disk has replicas, but none of a pool.
func servesOnlyOtherPools(l *incarnation, d *disk, pool uint32) (others bool) {
	for _, t := range l.all() {
		if t.d != d {
			continue
		}
		if t.pool() == pool {
			return false
		}
		others = true
	}
	return others
}
