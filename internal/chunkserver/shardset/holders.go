package shardset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// suspectFor is how long reads avoid a disk that has failed or was too slow.
const suspectFor = 2 * time.Second

// suspects remembers the disks whose last read failed.
type suspects struct{ until sync.Map } // clock.Time by disk

func (s *suspects) add(d ashlar.DiskID, now clock.Time) { s.until.Store(d, now.Add(suspectFor)) }

func (s *suspects) has(d ashlar.DiskID, clk clock.Clock) bool {
	until, ok := s.until.Load(d)
	return ok && clk.Now().Before(until.(clock.Time))
}

var errAbsentHolder = errors.New("a disk that may have the shard has not reported it")

// holderSource reads a stripe from the holders of its set.
type holderSource struct {
	client  *Client
	view    *view
	id      wire.StripeID
	holders []wire.ShardHolder // in the order of activeHolders
	absent  uint16             // the positions that may have shards on further disks
	repair  bool               // no client waits
}

func (c *Client) newSource(v *view, set *wire.ShardSet, id wire.StripeID) *holderSource {
	s := &holderSource{client: c, view: v, id: id, holders: activeHolders(set)}
	if set.Unsettled {
		s.absent = ^uint16(0)
	}
	return s
}

func (s *holderSource) fetcher() *fetcher {
	return &fetcher{code: s.id.Code, source: s, clock: s.client.cfg.Clock, hedge: s.hedge()}
}

func (s *holderSource) hedge() time.Duration {
	if s.repair {
		return repairHedge
	}
	return readHedge
}

func (s *holderSource) diskCost(d ashlar.DiskID) cost {
	_, inService := s.view.addrs[d]
	switch {
	case !inService || s.client.suspects.has(d, s.client.cfg.Clock):
		return costLastResort
	case s.client.local[d] != nil:
		return costLocal
	}
	return costRemote
}

func (s *holderSource) cost(position int) cost {
	best := costLastResort
	for _, h := range s.holders {
		if int(h.Position) == position {
			best = min(best, s.diskCost(h.Disk))
		}
	}
	return best
}

// preferred returns the holders of a position, or of all for -1. Those of last resort come last.
func (s *holderSource) preferred(position int) (holders []wire.ShardHolder) {
	var rest []wire.ShardHolder
	for _, h := range s.holders {
		switch {
		case position >= 0 && int(h.Position) != position:
		case s.diskCost(h.Disk) == costLastResort:
			rest = append(rest, h)
		default:
			holders = append(holders, h)
		}
	}
	return append(holders, rest...)
}

func (s *holderSource) read(ctx context.Context, position, off int, buf []byte) (failed pageSet, err error) {
	failed = pageRange(0, len(buf)/pageSize)
	for _, h := range s.preferred(position) {
		for first, n := range failed.runs() {
			request := &wire.ReadShard{ShardAddr: addrOf(h, s.id), Off: uint32(off + first*pageSize), Len: uint32(n * pageSize), Repair: s.repair}
			bad, readErr := s.readHolder(ctx, request, buf[first*pageSize:][:n*pageSize])
			if readErr != nil {
				if !errors.Is(readErr, ashlar.NotExist) {
					err = cmp.Or(err, readErr)
				}
				break
			}
			failed = failed.afterRead(first, n, bad)
		}
		if failed == 0 {
			return 0, nil
		}
	}
	if err == nil && s.absent&(1<<position) != 0 {
		err = errAbsentHolder
	}
	return failed, err
}

// readHolder reads from one disk, and returns the damaged pages.
func (s *holderSource) readHolder(ctx context.Context, request *wire.ReadShard, buf []byte) (bad []uint32, err error) {
	c := s.client
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	began := c.cfg.Clock.Now()
	if d := c.local[request.Disk]; d != nil {
		bad, err = s.readLocal(ctx, d, request, buf)
	} else {
		bad, err = s.readRemote(ctx, request, buf)
	}
	if err != nil && !errors.Is(err, ashlar.NotExist) {
		// A read that was canceled early says nothing about the disk.
		if now := c.cfg.Clock.Now(); ctx.Err() == nil || now.Sub(began) >= s.hedge() {
			c.suspects.add(request.Disk, now)
		}
	}
	return bad, err
}

// readLocal reads in another goroutine and into another buffer, because the disk may hang.
func (s *holderSource) readLocal(ctx context.Context, d *disk, request *wire.ReadShard, buf []byte) ([]uint32, error) {
	var (
		data *wire.ShardData
		err  error
	)
	private, done := buffers.Get(len(buf)), make(chan struct{})
	started := s.client.cfg.Spawn(func() {
		defer close(done)
		data, err = d.read(request, private)
	})
	if !started {
		return nil, errOutOfService(d.ID)
	}
	select {
	case <-done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer buffers.Put(private)
	if err != nil {
		return nil, err
	}
	copy(buf, private)
	return data.Bad, nil
}

func (s *holderSource) readRemote(ctx context.Context, request *wire.ReadShard, buf []byte) ([]uint32, error) {
	addr, ok := s.view.addrs[request.Disk]
	if !ok {
		return nil, errOutOfService(request.Disk)
	}
	reply := wire.ShardData{Data: buf[:len(buf):len(buf)]}
	if err := s.client.cfg.CallNode(ctx, addr, request, &reply); err != nil {
		return nil, err
	}
	pages := len(buf) / pageSize
	ok = len(reply.Data) == len(buf) && len(reply.Sums) == pages && (len(reply.Bad) == 0 || slices.Max(reply.Bad) < uint32(pages))
	salt := shardstore.SaltOf(s.id, request.Position)
	for page := 0; page < pages && ok; page++ {
		ok = salt.Sum(int(request.Off)+page*pageSize, buf[page*pageSize:]) == reply.Sums[page] || slices.Contains(reply.Bad, uint32(page))
	}
	if !ok {
		return nil, ashlar.E("read shard", ashlar.IO, fmt.Sprintf("disk %d", request.Disk), errors.New("the reply was damaged in transit"))
	}
	return reply.Bad, nil
}

// describe returns the stripe's description from any holder. It returns nil if all holders lack an intact one.
func (s *holderSource) describe(ctx context.Context, timeout time.Duration) (*wire.ShardInfo, error) {
	var cause error
	if s.absent != 0 {
		cause = errAbsentHolder
	}
	for _, h := range s.preferred(-1) {
		var info wire.ShardInfo
		call, cancel := context.WithTimeout(ctx, timeout)
		err := s.client.call(call, s.view, h.Disk, &wire.DescribeShard{ShardAddr: addrOf(h, s.id)}, &info)
		cancel()
		switch {
		case err == nil:
			return &info, nil
		case ctx.Err() != nil:
			return nil, err
		case !errors.Is(err, ashlar.NotExist) && !errors.Is(err, ashlar.Corrupt):
			cause = err
			s.client.suspects.add(h.Disk, s.client.cfg.Clock.Now())
		}
	}
	return nil, cause
}
