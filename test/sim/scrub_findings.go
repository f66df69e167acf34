package sim

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/ashlarfs/ashlar"
)

// scrubFinding is a chunk in which a scrub has found damage. A scrub's reply has only the total, so the
// findings come from the chunkservers' logs.
type scrubFinding struct {
	group, layer, index, blocks uint64
	shard                       bool // only its group is known
}

// scrubFindings collects the findings while it is active.
type scrubFindings struct {
	active bool
	list   []scrubFinding
}

// check fails unless all damaged blocks that a scrub has reported are in destroyed chunks.
func (s *scrubFindings) check(reported uint64, inChunk func(ashlar.PGID, uint32) bool, inGroup func(ashlar.PGID) bool) error {
	var excused uint64
	for _, f := range s.list {
		if g := ashlar.PGID(f.group); !exLastCopyDestroyed.applies(inChunk(g, uint32(f.index)) || f.shard && inGroup(g)) {
			return fmt.Errorf("a scrub finds %d damaged blocks in pg %d layer %x chunk %d (shard: %v), where no fault has destroyed a block", f.blocks, f.group, f.layer, f.index, f.shard)
		}
		excused += f.blocks
	}
	if reported > excused {
		return fmt.Errorf("a scrub finds %d damaged blocks, but has logged only %d", reported, excused)
	}
	return nil
}

// scrubLog is a log handler that also collects findings.
type scrubLog struct {
	slog.Handler
	findings *scrubFindings
}

func (h scrubLog) Enabled(ctx context.Context, level slog.Level) bool {
	return h.findings.active || h.Handler.Enabled(ctx, level)
}

func (h scrubLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return scrubLog{h.Handler.WithAttrs(attrs), h.findings}
}

func (h scrubLog) Handle(ctx context.Context, r slog.Record) error {
	if shard := r.Message == "a scrub has found a damaged shard"; h.findings.active && (shard || r.Message == "a scrub has found damaged blocks") {
		f := scrubFinding{shard: shard}
		for a := range r.Attrs {
			switch a.Key {
			case "chunk":
				if _, err := fmt.Sscanf(a.Value.String(), "pg %d layer %x chunk %d", &f.group, &f.layer, &f.index); err != nil {
					return err // the check misses these blocks, and fails
				}
			case "group":
				f.group = uint64(a.Value.Any().(ashlar.PGID))
			case "blocks":
				f.blocks = a.Value.Uint64()
			}
		}
		h.findings.list = append(h.findings.list, f)
	}
	return h.Handler.Handle(ctx, r)
}
