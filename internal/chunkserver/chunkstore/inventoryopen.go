package chunkstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// inventoryReading is what readInventory found, for startInventory.
type inventoryReading struct {
	replayed
	size int64
	// lost says that the log should exist, and is missing, damaged or older than it was.
	lost bool
	// unproven says that the log lacks more chunks than a power loss explains.
	unproven bool
	// markers are the files by which older releases remembered a missing chunk.
	markers []string
	// unlisted are the files that a complete log does not list. An operation on them was
	// interrupted, or they were restored from a backup after their removal.
	unlisted []Key
}

// readInventory reads the inventory and compares it with the directories. It runs before the dirty
// marks are read, which need the names of the chunks.
func (d *Disk) readInventory() (*inventoryReading, error) {
	v := newInventory()
	d.inventory, v.log.d, v.log.absent = v, d, true
	r := &inventoryReading{}
	if d.id.inventory {
		err := d.replayInventory(r)
		switch {
		case ashlar.KindOf(err) == ashlar.Version:
			return nil, err
		case errors.Is(err, fs.ErrNotExist) && d.id.owner == 1:
		case err != nil:
			r.lost = true
			d.log.Warn("cannot read the chunk inventory; rebuilding it from the chunk files", "err", err)
		case r.damaged || d.table.isAheadOf(r.last):
			r.lost = true
			d.log.Warn("the chunk inventory is incomplete; adding the missing records from the chunk files")
		}
	} else if err := d.enableInventory(); err != nil {
		return nil, err
	}
	r.unproven = r.records == 0 || r.lost && d.table.saved
	if r.lost {
		// The disk may have lost more. It is treated as after a power loss, and so it is
		// compared with other replicas.
		d.table.forget()
		d.table.saved = false
	}
	return r, d.compareDirectories(r)
}

func (d *Disk) replayInventory(r *inventoryReading) error {
	l := &d.inventory.log
	f, err := d.fs.Open(l.path())
	if err != nil {
		return err
	}
	l.file.f = f
	if r.size, err = f.Size(); err != nil {
		return err
	}
	b := make([]byte, r.size)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	r.replayed, err = d.inventory.replay(b, d.id.cluster, l.path())
	return err
}

// enableInventory prepares a disk that an older release opened last. That release did not
// maintain an inventory, so one that exists is out of date.
func (d *Disk) enableInventory() error {
	if err := d.inventory.log.remove(); err != nil {
		return err
	}
	d.id.inventory = true
	return d.id.write(d.fs, d.dir)
}

// goneSuffix ends the name of the empty file by which older releases remembered a missing chunk.
const goneSuffix = ".gone"

// compareDirectories adds the files that the inventory lacks, and notes the files that are missing.
func (d *Disk) compareDirectories(r *inventoryReading) error {
	v := d.inventory
	for _, dir := range v.dirs {
		for _, e := range dir {
			e.missing = true
		}
	}
	dirs, err := d.listDirectories()
	if err != nil {
		return fmt.Errorf("cannot list the chunk files: %w", err)
	}
	for _, dir := range dirs {
		names, err := d.fs.List(d.slotDir(dir.group, dir.slot))
		if err != nil {
			return fmt.Errorf("cannot list the chunk files: %w", err)
		}
		for _, name := range names {
			base, marker := strings.CutSuffix(name, goneSuffix)
			k, ok := parseChunkName(dir.group, base)
			switch {
			case !ok || k.dir() != dir:
			case !marker:
				if err := d.foundFile(k, r); err != nil {
					return err
				}
			default:
				r.markers = append(r.markers, d.chunkPath(k)+goneSuffix)
				if v.lookup(k) == nil {
					v.put(k, &entry{durable: true, partial: true, missing: true})
				}
			}
		}
	}
	return nil
}

// foundFile takes a chunk file into the inventory, unless it is proven to be obsolete. That
// takes a record of its removal and a clean stop, which leaves no operation half done.
func (d *Disk) foundFile(k Key, r *inventoryReading) error {
	if !d.Has(k) && !r.lost && r.records > 0 {
		if d.table.saved && r.removed[k] {
			d.log.Warn("removing a chunk file that reappeared after its deletion", "chunk", k.String())
			return d.removeFile(k)
		}
		r.unlisted = append(r.unlisted, k)
	}
	d.inventory.present(k, false)
	return nil
}

// startInventory adjusts the inventory to the dirty marks, and continues or replaces its log.
func (d *Disk) startInventory(r *inventoryReading) error {
	v := d.inventory
	survived := v.memory != "" && v.memory == d.marks.memory // the page cache
	missing := 0
	for dir, entries := range v.dirs {
		for ck, e := range entries {
			k := Key{dir.group, ck.Layer, ck.Index}
			was := e.durable
			d.adjustEntry(k, e, survived, r.lost)
			if e.durable && !was { // a merge renames files without marking them
				if err := d.syncDir(dir.group, dir.slot); err != nil {
					return err
				}
			}
			if e.missing && !e.removed {
				missing++
			}
		}
	}
	if missing > 0 {
		d.log.Error("chunk files are missing from a disk and will be restored from other replicas", "files", missing)
	}
	v.memory, v.memoryQueued = d.marks.memory, true

	l := &v.log
	l.file.nonce, l.file.number, l.file.off, l.records = r.nonce, r.last, r.size, r.records
	l.absent = r.lost || r.records == 0
	for _, g := range d.Groups() {
		v.rebuilt[g.Config.ID] = r.unproven
		v.horizon[g.Config.ID] = g.Config.Epoch + 1
	}
	if err := v.maintain(); err != nil {
		return err
	}
	if l.absent { // there is no space for a new log, and the old one is not continued
		return l.remove()
	}
	for _, name := range r.markers {
		if err := d.fs.Remove(name); err != nil {
			return err
		}
	}
	return nil
}

// adjustEntry makes an entry safe to use after the disk was opened. survived says that the page
// cache outlived the last opening, and lost that the log cannot be relied on.
func (d *Disk) adjustEntry(k Key, e *entry, survived, lost bool) {
	v := d.inventory
	before := *e
	dirty := d.unsynced.has(k) || d.IsSuspect(k)
	switch {
	case e.missing && !e.durable && !survived: // it was never synced
		v.unlist(k)
	case !e.durable && !survived:
		e.synced, e.epoch = nil, 0
		fallthrough
	default:
		e.partial = e.partial || dirty || lost || !e.durable
		e.durable = e.durable || !dirty
	}
	// The log may lack the last change. That was not after the last epoch that this disk knows.
	if lost || e.epoch == 0 || dirty && !survived {
		g, _ := d.Group(k.Group)
		e.epoch = g.Config.Epoch
	}
	if e.removed || e.durable != before.durable || e.epoch != before.epoch || len(e.synced) != len(before.synced) {
		v.enqueue(k, e)
	}
}
