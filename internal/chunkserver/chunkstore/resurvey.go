package chunkstore

import (
	"errors"
	"io/fs"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// After a crash, older releases could store a row as exact although it lacked written records. A lost file
// would then be recreated with holes (I-15). The resurvey therefore compares each row with its file once,
// in the background. A row stays in force until then, except for the repair of damage. A complete row is not changed.
//
// The disk's identity records the progress. Older releases reset it, so a downgrade repeats the resurvey.
const (
	// allSurveyed is the progress of a finished resurvey.
	allSurveyed ashlar.PGID = math.MaxUint32
	// The resurvey rests resurveyRest times as long as it has worked, so it takes 4 % of the disk's time.
	resurveyRest = 24
	// resurveySpace is the free space that the resurvey waits for. A log that cannot grow would be removed.
	resurveySpace = 1 << 20
)

// resurvey is the state of a running resurvey.
type resurvey struct {
	d      *Disk
	worked time.Duration // since the last rest

	// catalog.mu guards these fields. A merge may rename a chunk to a name that the scan misses.
	group   ashlar.PGID
	renamed []wire.ChunkKey
}

// awaitsResurvey reports whether the exact rows of a group may still lack written records.
func awaitsResurvey(d *Disk, g ashlar.PGID) bool {
	d.idMu.Lock()
	defer d.idMu.Unlock()
	return g >= d.id.surveyedBelow
}

// DistrustOlderRow makes the row of a chunk partial if it awaits the resurvey. RestoreHeader then treats the
// unlisted records as lost too, so the chunk's holes need a source (I-17).
func DistrustOlderRow(d *Disk, k Key) {
	if !awaitsResurvey(d, k.Group) {
		return
	}
	e, _ := d.catalog.lock(k) // the caller's next step reports a failed disk
	defer d.catalog.unlock(e)
	if e.isLive() {
		e.partial = true
		d.catalog.enqueue(e)
	}
}

// run surveys the remaining groups. The next opening continues at the first group that was not read completely.
// That second pass is the last one: the row of a file that is unreadable again becomes partial.
func (r *resurvey) run() {
	d, complete := r.d, true
	d.idMu.Lock()
	next, retry := d.id.surveyedBelow, d.id.surveyRetry
	d.idMu.Unlock()
	if next == allSurveyed {
		return
	}
	for _, g := range d.catalog.groupIDs() {
		if g < next {
			continue
		}
		if complete = (r.surveyGroup(g, retry) || retry) && complete; complete {
			next = g + 1
			r.saveProgress(next, retry)
		}
	}
	if !complete {
		r.saveProgress(next, true)
	} else if r.saveProgress(allSurveyed, false) {
		d.log.Info("finished comparing the chunk catalog of an older release with the chunk files")
	}
}

// surveyGroup reports whether it has read all chunk files of a group.
func (r *resurvey) surveyGroup(g ashlar.PGID, lastPass bool) (complete bool) {
	v := r.d.catalog
	v.mu.Lock()
	r.group, r.renamed, v.resurvey = g, nil, r
	last := v.group(g).top // later layers need no survey, and writers may add them faster than the scan advances
	v.recent.Descend(keyed{key: Key{g, math.MaxUint64, math.MaxUint32}}, func(e keyed) bool {
		if e.key.Group == g {
			last = max(last, e.key.Layer)
		}
		return false
	})
	v.mu.Unlock()
	defer func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.resurvey = nil
	}()
	complete = true
	for from := (wire.ChunkKey{}); !r.d.closed(); {
		names, err := v.names(g, from, last, rebuildPage)
		if err != nil { // the disk has failed
			return false
		}
		if len(names) > 0 {
			from = after(names[len(names)-1])
		}
		v.mu.Lock()
		names, r.renamed = append(names, r.renamed...), nil
		v.mu.Unlock()
		if len(names) == 0 {
			return complete
		}
		for _, name := range names {
			if !r.throttle() {
				return false
			}
			began := r.d.clk.Now()
			k := Key{g, name.Layer, name.Index}
			err := r.surveyChunk(k)
			if err != nil && lastPass {
				DistrustOlderRow(r.d, k)
			}
			if err != nil && complete { // one warning per group
				r.d.log.Warn("cannot compare a chunk file with the catalog of an older release; the file is skipped", "chunk", k, "err", err)
				complete = false
			}
			r.worked += r.d.clk.Now().Sub(began)
		}
	}
	return false
}

// throttle waits until the next step may run. It returns false if the disk is closed or has failed.
func (r *resurvey) throttle() bool {
	d := r.d
	if r.worked >= rebuildBurst {
		d.rest(resurveyRest * r.worked)
		r.worked = 0
	}
	for !d.closed() && d.Failed() == nil {
		if u, err := d.fs.Usage(d.dir); err == nil && u.Free >= resurveySpace {
			return true
		}
		d.rest(tickEvery)
	}
	return false
}

// surveyChunk completes the row of a chunk if it lacks a valid record, or a damaged or zeroed record over data.
func (r *resurvey) surveyChunk(k Key) error {
	d := r.d
	if gone := d.requireFiles([]Key{k}) != nil; gone { // an attempt to open it would hide the loss from the audit
		if d.catalog.about(k).exact { // its repair must still distrust the row
			return fs.ErrNotExist
		}
		return nil
	}
	f, err := d.fs.Open(d.chunkPath(k)) // in lockForWrite, an error would fail the disk after every start
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	_ = f.Close() // nothing was written
	c, err := d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if !c.dirty { // it must not displace the chunks that are in use
		defer d.handles.evictIfSole(c)
	}
	if c.state.Load() != opened {
		return nil
	}
	regs, err := d.everyRecord(c)
	if err == nil {
		err = c.loseZeroedRecords(d, regs)
	}
	if err != nil {
		return err
	}
	known := d.catalog.about(k)
	for i := range regs {
		if known.mayHave(i) || regs[i].version == 0 || regs[i].epoch == unknownEpoch && c.unallocatedRegion(i) {
			continue
		}
		if err := d.syncDir(k.Group, slotOf(k.Layer)); err != nil { // the survey marks the name as durable
			return err
		}
		return d.survey(c, false, false)
	}
	return nil
}

// loseZeroedRecords makes the blank records over data damaged, in the file and in regs. It skips the data that a
// crash explains. c.wmu must be held.
func (c *chunk) loseZeroedRecords(d *Disk, regs []region) error {
	if _, killed := d.unexplained.Load(c.key); killed || d.IsSuspect(c.key) {
		return nil
	}
	size, err := c.f.Size()
	for i := 0; err == nil && i < len(regs) && c.at(i*perRegion) < size; i++ {
		if regs[i].version != 0 || d.wasInterrupted(c.key, i) {
			continue
		}
		var found bool
		if found, err = findDataAt(c.f, c.at(i*perRegion)); !found {
			continue
		}
		if _, err := d.records(c, i, i, nil); err != nil { // a concurrent reader must not cache the blank record
			return err
		}
		regs[i], c.earlierHoles = lostRegion(1, badRecord), nil
		c.mu.Lock()
		c.cache(i, regs[i:i+1])
		c.mu.Unlock()
		err = c.loseRecord(d, i)
	}
	return err
}

// unallocatedRegion reports whether the file is known to have a hole at every block of a region.
func (c *chunk) unallocatedRegion(i int) bool {
	return Size(blocksWhere(i*perRegion, (i+1)*perRegion, c.unallocated)) == ashlar.RegionSize
}

// saveProgress durably records that all groups below next are finished, and reports whether it succeeded.
func (r *resurvey) saveProgress(next ashlar.PGID, retry bool) bool {
	d := r.d
	if !r.throttle() || d.catalog.syncProofs() != nil {
		return false
	}
	d.idMu.Lock()
	defer d.idMu.Unlock()
	id := d.id
	id.surveyedBelow, id.surveyRetry = next, retry
	return d.identify(&id) == nil
}
