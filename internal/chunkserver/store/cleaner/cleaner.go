// Package cleaner does the background work of a chunk store, in steps of bounded size. It removes deleted
// rows, folds the parts of merged layers, gives dead blocks back to the file system, and rewrites scattered data.
//
// No step changes what a layer reads. The steps work on the index alone, and need no journal record,
// because every change in the journal takes precedence over the index. They must not run concurrently
// with each other or with a checkpoint.
package cleaner

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/batch"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// stepTime is the time after which a step starts no further work.
const stepTime = 200 * time.Millisecond

// Config describes the work of a cleaner.
type Config struct {
	// StepRows is the number of rows that one step reads or changes.
	StepRows int
	// PiecesMax is the number of pieces above which a MiB of a layer is rewritten, or 0 for no limit.
	PiecesMax int
	Clock     clock.Clock
}

// Cleaner cleans one disk.
type Cleaner struct {
	Config
	disk *batch.Disk

	nextDead uint64 // the segment at which Free continues
	sweep    *sweep // nil if none runs
}

// New returns a cleaner.
func New(disk *batch.Disk, c Config) *Cleaner { return &Cleaner{Config: c, disk: disk} }

// timer returns a function that reports whether a step has time left.
func (c *Cleaner) timer() func() bool {
	start := c.Clock.Now()
	return func() bool { return c.Clock.Now().Sub(start) < stepTime }
}

// Tidy makes one step of removing deleted rows and folding layers. It returns false if there was nothing to do.
func (c *Cleaner) Tidy() (bool, error) {
	inTime, b := c.timer(), c.disk.Begin()
	worked := b.CollectGarbage(c.StepRows)
	layers, err := c.disk.Index.Folds(c.StepRows)
	b.Check(err)
	for i, rows := 0, c.StepRows; i < len(layers) && rows > 0 && (i == 0 || inTime()); i++ {
		rows -= c.fold(b, layers[i], rows) + 1
	}
	if !worked && len(layers) == 0 {
		return false, b.Err()
	}
	return true, b.Commit()
}

// Free gives dead blocks back to the file system, and records that in an edit. Unless all is set, it stops
// after the time of a step, and continues there at the next call.
func (c *Cleaner) Free(edit *index.Edit, all bool) error {
	if all {
		c.nextDead = 0
	}
	for inTime, first := c.timer(), true; first || all || inTime(); first = false {
		dead, err := c.disk.Index.NextDead(c.nextDead)
		if dead == nil && err == nil && first {
			dead, err = c.disk.Index.NextDead(0)
		}
		if c.nextDead = 0; dead == nil || err != nil {
			return err
		}
		if dead.Whole {
			err = c.disk.Segments.Remove(dead.Segment)
		} else {
			err = c.disk.Segments.Punch(dead.Segment, dead.Ranges)
		}
		switch c.nextDead = dead.Segment + 1; {
		case err == nil:
			edit.Freed(dead)
		case vfs.Judge(err) != vfs.Full: // a punch can need a block for the file's extent tree, and is repeated later
			return err
		}
	}
	return nil
}
