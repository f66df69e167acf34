package sim

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// Clients raise counters while snapshots are taken. For each snapshot there must be an instant during
// its call at which all counters had the values that it shows.

const (
	countersDir  = "counters"
	counterPause = 150 * time.Millisecond
	// counterSteps is the most steps between two syncs of the mount.
	counterSteps = 12
)

// The ways in which a counter is stored. Each is also the name of its file, or the start of that name.
const (
	overwritten = "overwritten" // the only record of a file
	appended    = "appended"    // the last record of a file
	replaced    = "replaced"    // the only record of a file, over which a new file is renamed
	renamed     = "renamed"     // the name of a directory
)

// counter is a number that one worker raises by one in each step.
type counter struct {
	dir, kind string
	parent    ashlar.Inode // the inode of dir
	file      *file.Handle // nil while it is closed
	steps     []*counterStep
}

type counterStep struct {
	call int64
	// done is when the step had certainly taken effect. It is 0 as long as a fault may have lost the step.
	done int64
}

func (c *counter) name() string { return path.Join(c.dir, c.kind) }

// raiseCounters raises new counters until the run ends or a fault may have lost a step.
func (w *worker) raiseCounters() {
	ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	began, session, name := w.now(), v.conn.Session(), fmt.Sprint(w.value())
	intact := func() bool {
		return !exExpiredOrder.applies(session == 0 || v.conn.Session() != session) && !exSyncAcrossOutage.applies(w.c.outageSince(began))
	}
	dir, err := v.fs.Make(ctx, ashlar.Cred{Checked: true}, &wire.Make{Parent: w.c.snapshots.countersDir, Name: name, Type: ashlar.TypeDir, Mode: 0o777, Exclusive: true})
	var counters []*counter
	for _, kind := range []string{overwritten, appended, replaced, renamed} {
		counters = append(counters, &counter{dir: path.Join(countersDir, name), kind: kind, parent: dir.Inode})
	}
	w.c.snapshots.counters = append(w.c.snapshots.counters, counters...)
	for err == nil && intact() && w.think() {
		err = w.raiseAndSync(ctx, v.fs, counters, intact)
	}
	for _, c := range counters {
		err = errors.Join(err, c.close(ctx))
	}
	tolerate(err)
	w.c.trace.add("client %d leaves the counters in %s: %v", w.id, name, err)
}

// raiseAndSync makes some steps. If nothing is lost until the mount has synced them, each counts from
// the time at which it returned, although it was only buffered then.
func (w *worker) raiseAndSync(ctx context.Context, fs *file.FS, counters []*counter, intact func() bool) error {
	returned := map[*counterStep]int64{}
	for range 1 + w.rng.IntN(counterSteps) {
		w.linger(counterPause >> w.rng.IntN(6))
		c, step := counters[w.rng.IntN(len(counters))], &counterStep{call: w.now()}
		c.steps = append(c.steps, step)
		err := c.store(ctx, fs, len(c.steps))
		returned[step] = w.now()
		w.c.trace.add("client %d raises %s to %d: %v", w.id, c.name(), len(c.steps), err)
		switch n := w.rng.IntN(6); {
		case err != nil || c.file == nil:
		case n == 0:
			err = c.close(ctx)
		case n == 1:
			if err = c.file.Sync(ctx, false); err == nil && intact() {
				step.done = returned[step]
			}
		}
		if err != nil {
			return err
		}
	}
	err := fs.Sync(ctx)
	if err == nil && intact() {
		for step, at := range returned {
			step.done = at
		}
	}
	return err
}

// store gives the counter its next value.
func (c *counter) store(ctx context.Context, fs *file.FS, value int) (err error) {
	cred, record, off := ashlar.Cred{Checked: true}, make([]byte, recordSize), 0
	history.Fill(record, uint64(value))
	switch {
	case c.kind == renamed && value == 1:
		_, err = fs.Make(ctx, cred, &wire.Make{Parent: c.parent, Name: fmt.Sprint(renamed, value), Type: ashlar.TypeDir, Mode: 0o777, Exclusive: true})
		return err
	case c.kind == renamed:
		_, _, err = fs.Rename(ctx, cred, &wire.Rename{OldParent: c.parent, OldName: fmt.Sprint(renamed, value-1), NewParent: c.parent, NewName: fmt.Sprint(renamed, value)})
		return err
	case c.kind == replaced:
		return replaceFile(ctx, fs, c.parent, c.kind, record)
	case c.kind == appended:
		off = (value - 1) * recordSize
	}
	if c.file == nil {
		if c.file, _, err = fs.Create(ctx, cred, &wire.Make{Parent: c.parent, Name: c.kind, Mode: 0o666}, file.Write); err != nil {
			return err
		}
	}
	return c.file.WriteAt(ctx, record, uint64(off))
}

// replaceFile writes a new file without fsync, and renames it over another.
func replaceFile(ctx context.Context, fs *file.FS, dir ashlar.Inode, name string, data []byte) error {
	cred := ashlar.Cred{Checked: true}
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: dir, Name: "new", Mode: 0o666, Exclusive: true}, file.Write)
	if err != nil {
		return err
	}
	if err = errors.Join(h.WriteAt(ctx, data, 0), h.Close(ctx)); err == nil {
		_, _, err = fs.Rename(ctx, cred, &wire.Rename{OldParent: dir, OldName: "new", NewParent: dir, NewName: name})
	}
	return err
}

func (c *counter) close(ctx context.Context) error {
	h := c.file
	if c.file = nil; h == nil {
		return nil
	}
	return h.Close(ctx)
}

// valueIn returns the counter's value in a tree.
func (c *counter) valueIn(files fileStates) (highest int) {
	if c.kind == renamed {
		for _, name := range files[c.dir].entries {
			if value, err := strconv.Atoi(strings.TrimPrefix(name, renamed)); err == nil {
				return value
			}
		}
	}
	for record := range slices.Chunk(files[c.name()].data, recordSize) {
		if value, err := history.Value(record); !exTornWrite.applies(err != nil) { // only a power loss tears a record, and it may lose the step
			highest = max(highest, int(value))
		}
	}
	return highest
}

// readCounters reads all counters of a snapshot.
func (w *worker) readCounters(v *sdk.Volume, s *volumeSnapshot) error {
	files, err := readTree(countersDir, func(name string) (fileState, error) { return w.readInSnapshot(v, s, name) })
	if err != nil {
		return err
	}
	s.counted = map[*counter]int{}
	for _, c := range w.c.snapshots.counters {
		s.counted[c] = c.valueIn(files)
	}
	return nil
}

// checkInstant returns an error unless the counters had the values of a snapshot at one instant of its call.
func (s *volumeSnapshot) checkInstant(counters []*counter) error {
	earliest, latest := s.call, s.taken
	after, before := "was requested", "was acknowledged"
	for _, c := range counters {
		value := s.counted[c]
		if value > len(c.steps) {
			return fmt.Errorf("%s has the value %d, which nobody wrote", c.name(), value)
		}
		if value > 0 && c.steps[value-1].call > earliest {
			earliest, after = c.steps[value-1].call, fmt.Sprintf("has step %d of %s, which began", value, c.name())
		}
		for n, step := range c.steps[value:] {
			if step.done != 0 && step.done < latest {
				latest, before = step.done, fmt.Sprintf("lacks step %d of %s, which was complete", value+n+1, c.name())
			}
		}
	}
	if earliest > latest {
		return fmt.Errorf("volume snapshot %d is no state that existed: it %s at %v, but it %s at %v", s.ID, after, time.Duration(earliest), before, time.Duration(latest))
	}
	return nil
}
