package backupfile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// listTimeout is how long a chunkserver may take to list its archives.
const listTimeout = 10 * time.Second

// LogReader reads the archives of several disks as one. It needs no leader.
type LogReader struct {
	call  Caller
	disks []logSource
}

type logSource struct {
	wire.DiskLog
	addr string
}

// FindLogs lists the archives of the chunkservers that respond at some addresses.
func FindLogs(ctx context.Context, call Caller, addrs []string) *LogReader {
	r := &LogReader{call: call}
	for i, disks := range parallel.Map(ctx, listTimeout, addrs, func(ctx context.Context, addr string) []wire.DiskLog {
		if reply := new(wire.LogList); call(ctx, addr, &wire.ListLogs{}, reply) == nil {
			return reply.Disks
		}
		return nil
	}) {
		for _, d := range disks {
			r.disks = append(r.disks, logSource{d, addrs[i]})
		}
	}
	return r
}

// Required returns the position that metadata needs to describe the layers of a disk. ok is false if the
// disk has not reported one.
func (r *LogReader) Required(disk wire.UUID) (at wire.Position, ok bool) {
	if i := slices.IndexFunc(r.disks, func(d logSource) bool { return d.UUID == disk }); i >= 0 {
		return r.disks[i].Required, true
	}
	return at, false
}

// Extent returns the last entry that follows index without a gap, or index if there is none. It also
// returns the newest archived entry of the history, or 0.
func (r *LogReader) Extent(h ashlar.History, index uint64) (reached, newest uint64) {
	var all []wire.LogRange
	for _, d := range r.disks {
		all = append(all, d.Ranges...)
	}
	slices.SortFunc(all, func(a, b wire.LogRange) int { return cmp.Compare(a.First, b.First) })
	for _, x := range all {
		if x.Contains(h, index+1) {
			index = x.Last
		}
		if x.History == h {
			newest = max(newest, x.Last)
		}
	}
	return index, newest
}

// Read returns a batch that begins with an entry, from any disk that has the entry intact. The batch is nil
// if no disk has. It fails if a disk that may have the entry has stopped responding.
func (r *LogReader) Read(ctx context.Context, h ashlar.History, from uint64) (_ *wire.LogBatch, failure error) {
	for _, d := range r.disks {
		if !slices.ContainsFunc(d.Ranges, func(x wire.LogRange) bool { return x.Contains(h, from) }) {
			continue
		}
		b := new(wire.LogBatch)
		callCtx, cancel := context.WithTimeout(ctx, PieceTimeout)
		err := r.call(callCtx, d.addr, &wire.ReadLog{Disk: d.UUID, History: h, From: from}, b)
		if cancel(); err == nil && b.First == from && len(b.Entries) > 0 {
			return b, nil
		}
		if err != nil && ashlar.KindOf(err).Retryable() {
			failure = fmt.Errorf("cannot read the log archive of the node at %s: %w", d.addr, err)
		}
	}
	return nil, cmp.Or(failure, ctx.Err())
}
