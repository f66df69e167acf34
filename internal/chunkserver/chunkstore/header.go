package chunkstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RestoreHeader rewrites a damaged header, or recreates a missing file. Records and data stay. The blocks of
// a damaged record are Lost afterwards, and so are those of a blank or missing one that may have been written.
// The chunk counts as changed in epoch. The caller need not keep writes out, because they fail until then.
func (d *Disk) RestoreHeader(k Key, size uint32, origin wire.Origin, epoch ashlar.Epoch) error {
	if !validChunkSize(size) {
		return ashlar.E("restore header of", ashlar.Invalid, k.String(), errors.New("invalid chunk size"))
	}
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	err := d.open(c)
	if !HeaderDamaged(err) {
		return err
	}
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() != unopened {
		return nil // somebody else did it
	}
	if h := origin.Hint; len(h) > HintMax {
		origin.Hint = h[len(h)-HintMax:]
	}
	var pages []byte
	f, err := d.fs.Open(d.chunkPath(k))
	if err == nil {
		defer f.Close()
		if pages, err = readRecordPages(f, size); err != nil { // the error may pass, so the catalog keeps its proofs
			return headerError(k, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return d.ioErr("open", k, err)
	}
	// The new header hides the loss from the audit, so a restart needs a record of it (I-11).
	if err := d.unresolved.addPending(k); err != nil {
		return err
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := cmp.Or(d.catalog.clearSuperseded(k), d.catalog.changing(k, epoch, true)); err != nil {
		return err
	}
	h := newHeader(d, k, size, epoch)
	h.origin = origin
	if pages == nil {
		return d.remake(c, &h)
	}
	if err := d.loseZeros(c, f, pages, size, epoch); err != nil {
		return err
	}
	b := make([]byte, recordsOff)
	h.encode(b)
	if _, err := f.WriteAt(b, 0); err != nil {
		return d.ioErr("write header of", k, err)
	}
	if err := f.Flush(); err != nil { // as before every closing: handles.leave
		return d.lose(err)
	}
	return nil
}

// lostWithHeader returns the record of a region that is lost together with the header of its chunk.
// A chunk that changed in the epoch of a power loss may have no digest. Its blocks count as torn, so
// that the other replicas of that epoch stay current for them after a restart (I-16).
func (d *Disk) lostWithHeader(k Key, epoch ashlar.Epoch) region {
	lost := lostRegion(1, noData)
	lost.epoch, lost.since = epoch, d.ContentEpoch(k)
	if rec, _ := d.Group(k.Group); d.Unverified(k.Group) && lost.since != 0 && lost.since == rec.LastInSync {
		lost.torn = 1<<perRegion - 1
	}
	// A recovery could not repair the header. The content epoch is 0 only if repairs alone have written the chunk.
	for _, u := range d.marks.undecided(k) {
		if lost.since <= u.since {
			lost.torn, lost.since = 1<<perRegion-1, u.since
		}
	}
	return lost
}

// badPage stands for a page with a bad sector. It fails all checksums.
var badPage = bytes.Repeat([]byte{0xff}, pageSize)

// readRecordPages reads the pages with the header and the records. A bad sector becomes a page of damaged records.
func readRecordPages(f vfs.File, size uint32) ([]byte, error) {
	end := recordOff(int(size / ashlar.RegionSize))
	pages := make([]byte, (end+pageSize-1)/pageSize*pageSize)
	for page := range len(pages) / pageSize {
		p := pages[page*pageSize:][:pageSize]
		if err := readPage(f, page, p); errors.Is(err, errBadSector) {
			copy(p, badPage)
		} else if err != nil {
			return nil, err
		} else {
			confirmPage(f, page, p, func() bool { return false }) // the page is written back
		}
	}
	return pages, nil
}

// loseZeros makes the blocks Lost whose records may have been zeroed, durably: the
// header must not be there before. c.wmu must be held.
// It writes whole pages, because writing a part of a bad sector's page would have to read it.
func (d *Disk) loseZeros(c *chunk, f vfs.File, pages []byte, size uint32, epoch ashlar.Epoch) error {
	b := pages[recordsOff:recordOff(int(size/ashlar.RegionSize))]
	if _, stacked := d.Stacked(c.key.Group, c.key.Layer); stacked {
		c.adoptRenamedRecords(f, b, size)
	}
	lost, known := d.lostWithHeader(c.key, epoch), d.catalog.about(c.key)
	// A power loss can tear the first page of a new file. Its records then count as torn records (I-8).
	if !d.WasWritten(c.key) && isZero(pages[:fixedEnd]) {
		// Each further power loss raises the content epoch of such a file to the last known epoch.
		if rec, _ := d.Group(c.key.Group); d.Unverified(c.key.Group) && lost.since > rec.LastInSync && len(d.MayBeTorn(c.key)) > 0 {
			lost.torn, lost.since = 1<<perRegion-1, cmp.Or(rec.LastInSync, lost.since)
		}
		if lost.torn != 0 {
			lost.sums = lostRegion(1, badRecord).sums
		}
	}
	// A bad sector, or a valid record beside the header, shows that the page was not zeroed. Blank records are
	// then no more doubtful than under an intact header, unless they have data.
	var first metaPage
	first.decode(pages, 0, int(size/ashlar.RegionSize), c.salt)
	pageKept := bytes.HasPrefix(pages, badPage) ||
		slices.ContainsFunc(first.regions.stored, func(r region) bool { return r.version != 0 && r.epoch != unknownEpoch })
	ref, _ := loadReference(d, c.key, f, size) // an unreadable reference is no evidence
	for i := range len(b) / recordSize {
		record := b[i*recordSize:][:recordSize]
		if isZero(record) && known.mayHave(i) && (!pageKept || known.lists(i) || ref.wasReleased(i) || hasDataAt(f, dataOff(size)+int64(i)*ashlar.RegionSize)) {
			lost.encode(record, c.salt, i)
		}
	}
	// Blank pages are unchanged. They may be holes, for which a full disk has no space.
	for _, r := range blocksWhere(0, len(pages)/pageSize, func(i int) bool { return !isZero(pages[i*pageSize:][:pageSize]) }) {
		if _, err := f.WriteAt(pages[r.Off:][:r.Len], int64(r.Off)); err != nil {
			return d.ioErr("write records of", c.key, err)
		}
	}
	if err := f.Sync(); err != nil {
		return d.lose(err)
	}
	return nil
}

// adoptRenamedRecords corrects the checksums of the records b, if a merge has renamed their file.
// These checksums depend on the original name, which only the damaged header had. A CRC is linear, so
// they all differ from the expected ones by one value. A record that matches its data reveals the value.
func (c *chunk) adoptRenamedRecords(f vfs.File, b []byte, size uint32) {
	le, p := binary.LittleEndian, make([]byte, block)
	n, _ := f.ReadAt(p, 0)
	if _, err := decodeChunkHeader(p[:n], ashlar.ClusterID{}, ""); err == nil { // the file of another chunk
		return
	}
	record := func(i int) []byte { return b[i*recordSize:][:recordSize] }
	difference := func(i int) uint32 { return le.Uint32(record(i)[124:]) ^ recordSum(c.salt, i, record(i)) }
	ref, _ := readReference(f, size) // an unreadable reference is no evidence
	matchesData := func(i int) bool {
		if ref != noReference && le.Uint32(record(i)[124:]) == recordSum(ref.salt, i, record(i)) { // its data may be released
			return true
		}
		r := region{states: le.Uint32(record(i)[64:])}
		for j := range perRegion {
			var sum uint32
			if r.state(j) == Data {
				n, _ := f.ReadAt(p, dataOff(size)+int64(i*perRegion+j)*block)
				sum = checksum.Padded(p[:n])
			}
			if sum != le.Uint32(record(i)[4*j:]) {
				return false
			}
		}
		return r.states&dataBits != 0 && !r.hasLost()
	}
	var common uint32
	for i := range len(b) / recordSize {
		if difference(i) == 0 { // the file was not renamed
			return
		}
		if common == 0 && matchesData(i) {
			common = difference(i)
		}
	}
	for i := range len(b) / recordSize {
		if difference(i) == common {
			le.PutUint32(record(i)[124:], recordSum(c.salt, i, record(i)))
		}
	}
}

// vanished is what is said of a chunk whose file is gone, which nobody removed through
// this disk: not that it was never written. If the disk's identity is gone as well it
// was unmounted, or emptied, and is lost.
func (d *Disk) vanished(c *chunk, err error) error {
	if _, serr := d.fs.Stat(path.Join(d.dir, identityName)); errors.Is(serr, fs.ErrNotExist) {
		return d.lose(fmt.Errorf("the files of the disk have disappeared; check that it is still mounted: %w", err))
	}
	return d.headerDamage(c, err)
}

// ForgetMissing takes a chunk whose file is gone out of the catalog, so that it is absent. It
// does nothing if the chunk has a file.
func (d *Disk) ForgetMissing(k Key) error {
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if _, err := d.fs.Stat(d.chunkPath(k)); !errors.Is(err, fs.ErrNotExist) || c.state.Load() != unopened {
		return nil
	}
	if err := d.removeFile(k); err != nil {
		return d.ioErr("remove", k, err)
	}
	d.healed.Add(d.rot.gone(k))
	return nil
}

// remadeSuffix is of the name of a chunk's file that is being made anew.
const remadeSuffix = ".new"

// remake makes the file of a chunk anew that is gone. It has its name only when it is
// whole: one without a header would count as never written after a crash. c.wmu must be
// held.
func (d *Disk) remake(c *chunk, h *chunkHeader) error {
	regions := int(h.size / ashlar.RegionSize)
	b := make([]byte, recordOff(regions))
	h.encode(b)
	lost, known, end := d.lostWithHeader(c.key, h.changed), d.catalog.about(c.key), 0
	for i := range regions {
		if known.mayHave(i) {
			page, _ := metaPageOf(i)
			if first, _, _ := pageRegions(page); end <= first { // the page must meet its bound
				lost.version = boundOf(known.bounds, page).versions
			}
			lost.encode(b[recordOff(i):], c.salt, i)
			end, lost.version = i+1, 1
		}
	}
	err := d.place(c.key, b[:recordOff(end)])
	if err == nil {
		d.rot.emptied(c.key)
	}
	return err
}

// MarkUnreadable makes all reads of a chunk fail, because the primary cannot read its header. A chunk
// that exists keeps its bytes. Any other gets a header that counts as damaged, until RestoreHeader.
// content is the chunk's content epoch on the primary, or 0. It decides which replicas can repair the chunk (I-15, I-16).
func (d *Disk) MarkUnreadable(k Key, epoch, content ashlar.Epoch) error {
	if err := d.unresolved.Add(k, nil); err != nil {
		return err
	}
	c, err := d.lockForWrite(k)
	if HeaderDamaged(err) {
		return d.catalog.raiseEpoch(k, content)
	}
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if c.state.Load() == opened {
		all := &wire.Blocks{ChunkSize: c.hdr.size, List: slices.Repeat([]wire.Block{{State: Lost}}, int(c.hdr.size/block))}
		_, err := (&importer{d: d, key: k, in: all, epoch: epoch}).store(c)
		return err
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	b := make([]byte, recordsOff)
	(&chunkHeader{cluster: d.id.cluster, key: k, changed: epoch}).encode(b)
	if err := d.place(k, b); err != nil {
		return err
	}
	d.handles.forget(c) // the next user reads the file
	return cmp.Or(d.catalog.changing(k, epoch, false), d.catalog.raiseEpoch(k, content))
}

// place makes the file of a chunk, which has its name once it is whole.
func (d *Disk) place(k Key, b []byte) error {
	f, err := placeFile(d, k, func(f vfs.File) error {
		_, err := f.WriteAt(b, 0)
		return err
	})
	if err == nil {
		_ = f.Close() // it is synced
	}
	return err
}

// placeAttempts is how often a file is written if it disappears before it has its name. A recursive
// deletion that is still running can remove the file, and then each of its three directories.
const placeAttempts = 5

// placeFile is place for a file that fill writes. It returns the open file. NotReady from fill does not
// fail the disk. The chunk's wmu must be held.
func placeFile(d *Disk, k Key, fill func(vfs.File) error) (vfs.File, error) {
	f, err := tryPlace(d, k, fill)
	for i := 1; i < placeAttempts && errors.Is(err, fs.ErrNotExist) && d.checkPresent() == nil; i++ {
		f, err = tryPlace(d, k, fill)
	}
	if err != nil && !errors.Is(err, ashlar.NotReady) {
		return nil, d.ioErr("recreate file of", k, err)
	}
	return f, err
}

func tryPlace(d *Disk, k Key, fill func(vfs.File) error) (_ vfs.File, err error) {
	nd, name := d.nameDir(k.Group, slotOf(k.Layer)), d.chunkPath(k)
	if err := nd.create(d.fs); err != nil {
		return nil, err
	}
	f, err := d.fs.Create(name + remadeSuffix)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_, _ = f.Close(), d.fs.Remove(name+remadeSuffix) // the next attempt overwrites a leftover
		}
	}()
	if err := fill(f); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		return nil, err
	}
	nd.mu.Lock()
	defer nd.mu.Unlock()
	if err := d.fs.Rename(name+remadeSuffix, name); err != nil {
		return nil, err
	}
	nd.changes++
	d.unborn.Delete(k)
	e, err := d.catalog.present(k, false)
	if err != nil {
		return nil, err
	}
	d.catalog.unpin(e)
	return f, nil
}

// writeFile makes a file durable, but for its name.
func (d *Disk) writeFile(name string, b []byte) error {
	f, err := d.fs.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// HeaderDamaged tells whether an error says that the header of a chunk is
// damaged, so that nothing of the chunk can be used before RestoreHeader.
func HeaderDamaged(err error) bool {
	damage, ok := errors.AsType[*Damage](err)
	return ok && damage.Header
}

// FileGone tells whether an error says that of a chunk, which should be there, not even
// the file is.
func FileGone(err error) bool {
	var damage *Damage
	return errors.As(err, &damage) && damage.Header && errors.Is(damage.Err, fs.ErrNotExist)
}

// HeaderUnreadable reports whether an error says that the disk could not read the header of a chunk.
// The header may be intact.
func HeaderUnreadable(err error) bool {
	var damage *Damage
	return errors.As(err, &damage) && damage.Header && errors.Is(damage.Err, syscall.EIO)
}
