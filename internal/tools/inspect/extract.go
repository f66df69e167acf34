package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Result is how extracting a file ended.
type Result struct {
	// Lost has the ranges that are intact in no replica. They read as zeros.
	Lost []Range `json:"lost,omitempty"`
	// Stale counts the bytes that may be outdated. They come from an out-of-sync disk or from a stale record, because
	// no current replica was intact.
	Stale uint64 `json:"stale_bytes"`
	// Repaired counts the bytes that were damaged in the best replica and intact in another.
	Repaired uint64 `json:"mended_bytes"`
	Error    string `json:"error,omitempty"`
	// There says that an earlier extraction finished it: this one wrote nothing.
	There bool `json:"there,omitempty"`
	// Owner says why owner or mode could not be set.
	Owner string `json:"owner_error,omitempty"`
}

// Range is a run of bytes of a file.
type Range struct {
	Off uint64 `json:"off"`
	Len uint64 `json:"len"`
}

// rangesMax is how many lost ranges of a file are told one by one.
const rangesMax = 1000

// Current reports whether the scanned disks are known to have the newest version of the file's chunks.
func (f *File) Current() bool {
	return f.OnlyStale == 0 && f.OnlyStripes == 0 && len(f.MissingDisks) == 0
}

// Complete reports whether a file is current, and was extracted with all of its data.
func (f *File) Complete() bool {
	r := f.Result
	return r != nil && r.Error == "" && len(r.Lost) == 0 && r.Stale == 0 && f.Current()
}

// Extract writes a file to a target. For each block it takes the replica with a correct checksum whose region changed
// last, and prefers current replicas. It sets the owner, the mode and the modification time as far as this process may.
// progress gets the bytes of the file that were processed. Different files may be extracted concurrently.
func (s *Scan) Extract(ctx context.Context, to Target, f *File, progress func(bytes uint64)) {
	f.Result = &Result{}
	done := uint64(0)
	err := s.extract(ctx, to, f, func(n uint64) {
		n = min(n, f.Size-done) // the last chunk is seldom full
		done += n
		progress(n)
	})
	if err != nil {
		if f.Result.There = errors.Is(err, ErrThere); !f.Result.There {
			f.Result.Error = err.Error()
		}
	}
	progress(f.Size - done)
}

func (s *Scan) extract(ctx context.Context, to Target, f *File, progress func(bytes uint64)) error {
	w, err := to.Create(f)
	if err != nil {
		return err
	}
	out := &runs{w: w}
	for _, p := range f.Parts {
		if err = ctx.Err(); err == nil {
			err = s.extractPart(out, f, p)
		}
		if err != nil {
			w.Abort()
			return err
		}
		progress(uint64(f.chunkSize))
	}
	if err := out.flush(); err != nil {
		w.Abort()
		return err
	}
	return w.Finish(f)
}

// source is an open replica.
type source struct {
	blocks
	replica *chunkReplica
}

// blocks is the part of chunkstore.ChunkFile that an extraction needs.
type blocks interface {
	Regions() int
	Region(i int) (epoch ashlar.Epoch, end uint32, ok bool)
	LastChange(region int) ashlar.Epoch
	State(block int) chunkstore.State
	ReadBlock(block int, p []byte) bool
}

// currentUntil returns the last epoch in which a region of the replica is known to have been current.
func (s source) currentUntil(region int) ashlar.Epoch {
	if _, _, ok := s.Region(region); !ok {
		return min(s.replica.synced, s.LastChange(region))
	}
	return s.replica.synced
}

// openReplicas opens the readable replicas of a chunk. The caller closes them.
func (s *Scan) openReplicas(f *File, replicas []*chunkReplica, files *[]vfs.File) (open []source) {
	for _, c := range replicas {
		stripes := &stripeBuffer{from: &s.stripes}
		if !c.orphan.IsZero() {
			if info, err := s.stripes.Describe(c.orphan); err == nil && c.size == f.chunkSize {
				open = append(open, source{orphanChunk{wire.StripeRef{ID: c.orphan, Layout: info.Layout}, c.size, stripes}, c})
			}
			continue
		}
		r, err := s.fs.Open(c.name)
		if err != nil {
			continue // another replica may do
		}
		*files = append(*files, r)
		if x, err := chunkstore.OpenChunkFile(r, c.name); err == nil && x.Info.ChunkSize == f.chunkSize {
			if c.lostRecords {
				c.findLostRecords(x)
			}
			x.Stripes = stripes
			open = append(open, source{x, c})
		}
	}
	return open
}

// extractPart writes what a chunk holds, and what shows of those below it.
func (s *Scan) extractPart(w *runs, f *File, p *Part) error {
	var files []vfs.File
	defer func() {
		for _, r := range files {
			_ = r.Close()
		}
	}()
	levels := [][]source{s.openReplicas(f, p.replicas, &files)}
	for _, u := range p.under {
		levels = append(levels, s.openReplicas(f, u.replicas, &files))
	}
	if len(levels[0]) == 0 {
		f.lost(p, 0, f.chunkSize)
		return nil
	}
	const perRegion = ashlar.RegionSize / ashlar.BlockSize
	buf := make([]byte, ashlar.BlockSize)
	ranked := make([][]source, len(levels))
	for region := range levels[0][0].Regions() {
		for i := range levels {
			ranked[i] = rankRegion(levels[i], region)
		}
		for b := region * perRegion; b < (region+1)*perRegion; b++ {
			if err := f.extractBlock(w, p, ranked, b, buf); err != nil {
				return err
			}
		}
	}
	return nil
}

// rankRegion orders the replicas for one region: current ones first, then those in sync longest, then by the epoch of
// the region's last change. A damaged record comes after a good one of its rank.
func rankRegion(open []source, region int) []source {
	out := slices.Clone(open)
	slices.SortStableFunc(out, func(a, b source) int {
		if order := cmp.Compare(b.currentUntil(region), a.currentUntil(region)); order != 0 {
			return order
		}
		ea, _, oka := a.Region(region)
		eb, _, okb := b.Region(region)
		switch {
		case oka != okb && oka, oka && okb && ea > eb:
			return -1
		case oka != okb, ea < eb:
			return 1
		}
		return 0
	})
	return out
}

// extractBlock writes a block from the first replica that has it intact, in the topmost layer that contains it.
func (f *File) extractBlock(w *runs, p *Part, levels [][]source, b int, buf []byte) error {
	off := uint32(b) * ashlar.BlockSize
	at := offsetOf(&p.replicas[0].origin, f.chunkSize, p.Index, off)
	if at >= f.Size {
		return nil
	}
	for _, from := range levels {
		i := slices.IndexFunc(from, func(c source) bool { return c.ReadBlock(b, buf) })
		if i < 0 {
			f.lost(p, off, ashlar.BlockSize)
			return nil
		}
		c := from[i]
		n := min(uint64(len(buf)), f.Size-at)
		if i > 0 {
			f.Result.Repaired += n
		}
		if _, _, intact := c.Region(int(off / ashlar.RegionSize)); !c.replica.current || !intact {
			f.Result.Stale += n
		}
		switch c.State(b) {
		case chunkstore.Data:
			return w.write(buf[:n], int64(at))
		case chunkstore.Absent:
			continue
		}
		return nil // a hole
	}
	return nil
}

// lost notes that a range of a chunk is nowhere whole.
func (f *File) lost(p *Part, off, n uint32) {
	for end := off + n; off < end; off += ashlar.BlockSize {
		at := offsetOf(&p.replicas[0].origin, f.chunkSize, p.Index, off)
		if at >= f.Size {
			continue
		}
		r := f.Result
		if i := len(r.Lost) - 1; i >= 0 && (r.Lost[i].Off+r.Lost[i].Len == at || i+1 >= rangesMax) {
			r.Lost[i].Len = at + ashlar.BlockSize - r.Lost[i].Off
		} else {
			r.Lost = append(r.Lost, Range{at, ashlar.BlockSize})
		}
	}
}

// Summary says how files were found, or extracted, in one line.
func Summary(files []*File) string {
	named, incomplete, absent, there := 0, 0, 0, 0
	var bytes uint64
	for _, f := range files {
		if f.Why == "" {
			named++
		}
		if f.Result != nil && !f.Complete() {
			incomplete++
		}
		if f.Absent > 0 {
			absent++
		}
		if f.Result != nil && f.Result.There {
			there++
		}
		bytes += f.Size
	}
	out := fmt.Sprintf("%d files, %d bytes: %d under their original names, %d in %s", len(files), bytes, named, len(files)-named, LostFound)
	if absent > 0 {
		out += fmt.Sprintf("; %d have chunks that are on none of these disks (sparse or lost)", absent)
	}
	if there > 0 {
		out += fmt.Sprintf("; %d already existed", there)
	}
	if incomplete > 0 {
		out += fmt.Sprintf("; %d INCOMPLETE", incomplete)
	}
	return out
}
