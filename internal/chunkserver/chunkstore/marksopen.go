package chunkstore

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// loadMarks reads the log.
func (d *Disk) loadMarks() (*loadedMarks, error) {
	m := &marks{d: d, chunks: map[Key]chunkMark{}, grains: map[ashlar.LayerID]uint64{}, tokens: growthBurst, suspects: map[ashlar.PGID]map[Key]suspicion{}}
	d.marks, m.synced, m.uncompared = m, map[ashlar.PGID]mark{}, uncomparedDisks{}
	m.j = d.mirroredJournal(marksName, header.Header{Magic: marksMagic, Version: journalVersion, Cluster: d.id.cluster}, mirrorUnsynced)
	m.j.compact = m.rewrite
	var loaded *loadedMarks
	bodies, damaged, err := m.j.read()
	switch {
	case errors.Is(err, fs.ErrNotExist) && d.id.owner == 1:
		loaded = &loadedMarks{}
	case damaged, errors.Is(err, fs.ErrNotExist), ashlar.KindOf(err) == ashlar.Corrupt:
		damaged = true
		d.log.Warn("the journal of unsynced chunks is missing or damaged; every chunk on the disk is treated as unsynced", slog.Any("err", err))
		fallthrough
	case err == nil:
		if loaded, err = readMarks(bodies, damaged); err != nil {
			d.log.Warn("the journal of unsynced chunks has a malformed record; every chunk on the disk is treated as unsynced", slog.Any("err", err))
			loaded, _ = readMarks(nil, true)
		}
	default:
		return nil, err
	}
	return loaded, nil
}

// memory returns the page cache identity, or "" if it is unknown. It changes
// when the machine reboots, the disk is unmounted, or the table of writes in
// flight is lost.
func (d *Disk) memory(boot, table string) (string, error) {
	life, err := d.fs.Life(d.dir)
	if err != nil || life == "" || boot == "" || table == "" {
		return "", err
	}
	return boot + " " + life + " " + table, nil
}

// allowForRemount handles a disk that has lost its page cache while the machine kept the table of writes in
// flight, for example after a power loss of its enclosure. The catalog's log may then lack its unsynced
// frames. That is no damage, and a rebuild would discard the bounds and digests that recovery needs (I-16).
func (d *Disk) allowForRemount(boot string, l *loadedMarks) error {
	mount, err := d.memory(boot, d.table.found)
	mount = strings.TrimSuffix(mount, d.table.found)
	if mount != "" && l.memory != "" && !strings.HasPrefix(l.memory, mount) && !d.table.saved {
		d.table.forgetUnsyncedFrames()
	}
	return err
}

// cacheSurvived reports whether all writes since the disk was last opened still exist. It syncs them.
//
// A page that could not be written back counts as clean, and no later fsync fails for it. If no living
// process had the file open, only a sync of the whole file system reports the failure.
func (d *Disk) cacheSurvived(boot string, l *loadedMarks) (bool, error) {
	if len(l.chunks)+len(l.ranges) > 0 {
		if err := d.fs.SyncAll(d.dir); err != nil {
			d.log.Warn("a write to the disk failed since it was last opened; unsynced writes on this disk are treated as lost", "err", err)
			return false, nil
		}
	}
	// This follows the sync, because another disk of the file system may have got the error instead.
	memory, err := d.memory(boot, d.table.found)
	return memory != "" && memory == cmp.Or(l.memory, d.catalog.memory), err
}

// startMarks begins a new log. The marked chunks become unsynced if the disk has lost nothing, and
// suspects otherwise. The unlisted chunks always become suspects.
func (d *Disk) startMarks(boot string, loaded *loadedMarks, found *catalogOpening) error {
	m := d.marks
	survived, err := d.cacheSurvived(boot, loaded)
	if err != nil {
		return err
	}
	trusted := survived && !loaded.damaged && d.table.name() != "" // lost marks may have named suspects
	d.bootChanged = !trusted && d.id.owner > 1
	d.rebooted = boot != "" && loaded.memory != "" && !strings.HasPrefix(loaded.memory, boot+" ")
	if m.upToDate = loaded.upToDate; m.upToDate == nil || loaded.damaged {
		m.upToDate = map[Key]ashlar.Epoch{}
	}
	maps.Copy(m.uncompared, loaded.uncompared)
	for _, r := range loaded.synced {
		m.synced[r.key.Group] = r
	}
	for k, s := range loaded.suspects {
		m.addSuspect(k, s)
	}
	for _, k := range found.unlisted {
		m.addSuspect(k, suspicion{data: allExtents})
	}
	if d.bootChanged && (!d.table.saved || len(loaded.ranges) > 0) {
		d.markUnverified()
	}
	for _, k := range found.missing {
		if found.dirty[k] != 0 && !d.table.cleanStop { // its unsynced writes are lost, as in a power loss
			m.addSuspect(unverifiedKey(k.Group), suspicion{})
		}
	}
	interrupted := d.table.interrupted()
	for k, x := range found.dirty {
		switch {
		case trusted:
			d.unsynced.add(k, x)
			m.chunks[k] = chunkMark{marked: x, written: x}
		case survived || d.table.cleanStop:
			m.addSuspect(k, suspicion{data: x, torn: x & interrupted[k]})
		case loaded.damaged || d.IsSuspect(k): // an earlier loss may precede a freeze
			m.addSuspect(k, suspicion{data: x, torn: x})
		default:
			m.addSuspect(k, suspicionAfterPowerLoss(d, k, x))
		}
	}
	// The table gets its new name last. A crash before that leaves the disk untrusted.
	name := bytes.Clone(d.table.b[tableNameOff:tableNameEnd])
	if !trusted {
		_, _ = rand.Read(name)
	}
	if m.memory, err = d.memory(boot, hex.EncodeToString(name)); err != nil {
		return err
	}
	if err = m.rewrite(); err != nil && !loaded.damaged {
		err = m.j.resume(err, m.records())
	}
	if err != nil {
		return err
	}
	return d.openInflight(name, !survived && !d.table.cleanStop)
}
