package repository

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// A restore should download at most 1.5 times its data. It fetches whole blocks, so it also downloads
// the replaced data in them. A writer cannot read the indexes, and therefore estimates that amount.

// ErrFragmented means that an increment was abandoned, because its restore could download too much.
var ErrFragmented = errors.New("too much data of the chain is replaced; make a full backup")

// downloadEstimate has the totals of a chain, in bytes before compression.
type downloadEstimate struct {
	stored, cloned, replaced uint64
	// wasted is the part of replaced that may share a block with current data.
	wasted uint64

	// A run of adjacent replaced bytes wastes only its first and last block in each backup.
	runMax, runWasted uint64
	runInode          ashlar.Inode
	runEnd            uint64
}

func estimateDownload(chain []*manifest) *downloadEstimate {
	e := &downloadEstimate{runMax: 2 * blockTarget * uint64(len(chain))}
	for _, m := range chain {
		e.stored += m.Backup.Bytes
		for _, s := range m.Segments {
			e.addSegment(s)
		}
	}
	return e
}

// addSegment adds all totals of a stored segment except its data.
func (e *downloadEstimate) addSegment(s segment) {
	e.cloned, e.replaced, e.wasted = e.cloned+s.Cloned, e.replaced+s.Replaced, e.wasted+s.Replaced
}

// addRecord adds the next record of an increment.
func (e *downloadEstimate) addRecord(r *stream.Record) {
	if r.Kind == stream.Clone {
		e.cloned += r.Size
	}
	if isRange := r.Kind == stream.Data || r.Kind == stream.Zero; !isRange || r.Inode != e.runInode || r.Offset != e.runEnd {
		e.runWasted = 0
	}
	wasted := min(r.Replaced, e.runMax-e.runWasted)
	e.runInode, e.runEnd, e.runWasted = r.Inode, r.Offset+r.Size, e.runWasted+wasted
	e.stored, e.replaced, e.wasted = e.stored+uint64(len(r.Data)), e.replaced+r.Replaced, e.wasted+wasted
}

// isExcessive reports whether a restore could download more than 1.5 times its data.
func (e *downloadEstimate) isExcessive() bool {
	data := e.stored + e.cloned - min(e.replaced, e.stored+e.cloned)
	return e.wasted >= blockTarget && min(e.stored, data+e.wasted) > data+data/2
}

// isFragmented reports whether another increment like the last one would probably end with [ErrFragmented].
func isFragmented(chain []*manifest) bool {
	last := estimateDownload(chain[len(chain)-1:])
	overwritten := min(last.replaced, last.stored)
	e := estimateDownload(chain)
	e.stored, e.replaced, e.wasted = e.stored+overwritten, e.replaced+overwritten, e.wasted+overwritten
	return len(chain) > 1 && e.isExcessive()
}
