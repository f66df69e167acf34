package chunkstore

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"path"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// table is the memory that the table of writes in flight is in. While a disk is open it is
// in no file of the disk, whose file system may wait or fail: then so would every store,
// and with it the process (vfs.Region).
//
// The file "inflight" is there between two openings, if the first ended in order; then the
// memory is given back. Releases that mapped that file left it, too.
//
// The memory has a name, 16 random bytes, which the log of dirty marks has as well
// (Disk.memory): marks whose table is gone, or another, are as after a loss of power. mu
// guards b, for whoever comes after the end.
type table struct {
	region vfs.Region
	b      []byte // all of it
	saved  bool   // it was read from the file that a clean stop leaves
	// cleanStop says that the last opening provably synced all its writes. found is the name that the
	// table had then. Damage to other files changes neither.
	cleanStop bool
	found     string

	mu sync.Mutex
}

// Where the name is, the number of the last frame that was written to the catalog's log, and the
// value of digestOpening.
const (
	tableNameOff      = header.Size
	tableNameEnd      = tableNameOff + 16
	tableFrameOff     = tableNameEnd
	tableOldDigestOff = tableFrameOff + 4 // used by releases without the ring of cleared digests
	tableDigestOff    = tableOldDigestOff + 8
	tableRingFrameOff = tableDigestOff + 8 // repeats the frame, unless an older release has written the log
	tableCellStampOff = tableRingFrameOff + 4
	tableSyncedOff    = tableCellStampOff + 4 // the last frame that was synced, or 0
)

// The file also has the number of the opening that saved it (u64), and a CRC-32C of all other
// bytes. In memory these are zeros.
const (
	tableOpeningOff = 128
	tableSumOff     = tableOpeningOff + 8
	tableSumEnd     = tableSumOff + 4
)

// openTable finds the table that the disk had, or makes an empty one.
func (d *Disk) openTable() error {
	r, err := d.fs.Region(path.Join(d.dir, inflightName+"-"+FormatUUID(d.id.uuid)), inflightSize)
	if err != nil {
		return err
	}
	if err := r.Mortal(); err != nil {
		d.log.Warn("cannot keep the table of in-flight writes in shared memory: if this process is killed, the disk must be compared with other replicas before it serves again; mount a tmpfs at /dev/shm", "err", err)
	}
	d.table = &table{region: r, b: r.Bytes()}
	left, err := readWhole(d.fs, path.Join(d.dir, inflightName), inflightSize)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil && ashlar.KindOf(err) != ashlar.Corrupt:
		return err
	case savedBy(left, d.id.owner-1): // it is newer than what is in memory
		d.table.restore(left)
		d.table.saved = d.table.name() != ""
		d.table.cleanStop = d.table.saved && !isZero(left[tableOpeningOff:tableSumEnd])
	case d.table.name() == "":
		d.log.Warn("the table of in-flight writes is damaged or outdated; recovering the disk as after a power loss", "file", inflightName)
		d.table.restore(left)
		d.table.forget()
	}
	want := header.Header{Magic: inflightMagic, Version: inflightVersion, Cluster: d.id.cluster}
	_, err = header.Decode(d.table.b, want, inflightName)
	if ashlar.KindOf(err) == ashlar.Version || ashlar.KindOf(err) == ashlar.WrongCluster {
		return err
	}
	if err != nil { // power was lost, or it was never begun
		clear(d.table.b)
		copy(d.table.b, want.Encode())
	}
	d.table.found = d.table.name()
	return nil
}

// interrupted returns the extents of the writes that the last process began and did not finish.
func (t *table) interrupted() map[Key]extents {
	out := map[Key]extents{}
	for i := range slotCount {
		if e, _, _, ok := decodeSlot(t.b[slotsOff+i*slotSize:]); ok && !e.Applied {
			out[Key{e.Group, e.Layer, e.Chunk}] |= extentsOf(e.Off, e.Len)
		}
	}
	return out
}

// savedBy reports whether b is the undamaged table that an opening of the disk saved. Older
// releases saved no checksum, so only the size of their table can be checked.
func savedBy(b []byte, opening uint64) bool {
	if len(b) != inflightSize {
		return false
	}
	return isZero(b[tableOpeningOff:tableSumEnd]) ||
		binary.LittleEndian.Uint64(b[tableOpeningOff:]) == opening && binary.LittleEndian.Uint32(b[tableSumOff:]) == tableSum(b)
}

// tableSum is the checksum of a table, without the field that holds it.
func tableSum(b []byte) uint32 {
	return checksum.Update(checksum.Of(b[:tableSumOff]), b[tableSumEnd:])
}

// restore replaces the table by the content of its file.
func (t *table) restore(saved []byte) {
	clear(t.b[copy(t.b, saved):])
	clear(t.b[tableOpeningOff:tableSumEnd])
}

// name returns the name of the table, "" if it has none.
func (t *table) name() string {
	b := t.b[tableNameOff:tableNameEnd]
	if isZero(b) {
		return ""
	}
	return hex.EncodeToString(b)
}

// forget has the next process take the disk as after a loss of power. It writes to no disk.
func (t *table) forget() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		clear(t.b[tableNameOff:tableNameEnd])
	}
}

// setCatalogFrame notes the number of the last frame that was written to the catalog's log.
func (t *table) setCatalogFrame(number uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		binary.LittleEndian.PutUint32(t.b[tableFrameOff:], number)
		binary.LittleEndian.PutUint32(t.b[tableRingFrameOff:], number)
		binary.LittleEndian.PutUint32(t.b[tableCellStampOff:], t.cellStamp())
	}
}

// setSyncedFrame notes the number of the last durable frame of that log.
func (t *table) setSyncedFrame(number uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		binary.LittleEndian.PutUint32(t.b[tableSyncedOff:], number)
	}
}

// forgetUnsyncedFrames makes the last synced frame the last written one. An older release does not
// update the synced frame, so it can be ahead.
func (t *table) forgetUnsyncedFrames() {
	written, synced := t.b[tableFrameOff:], binary.LittleEndian.Uint32(t.b[tableSyncedOff:])
	if synced == 0 || precedes(synced, binary.LittleEndian.Uint32(written)) {
		binary.LittleEndian.PutUint32(written, synced)
	}
}

// catalogFrame returns the last written frame, or 0 if the table is from before a failure of the disk. A log that
// ends earlier has lost writes, or was restored from a copy.
func (t *table) catalogFrame() uint32 {
	if t.name() == "" {
		return 0
	}
	return binary.LittleEndian.Uint32(t.b[tableFrameOff:])
}

// setDigestOpening notes the opening whose ring of cleared digests names all outdated ones in the log, or 0 for none.
func (t *table) setDigestOpening(opening uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		binary.LittleEndian.PutUint64(t.b[tableDigestOff:], opening)
	}
}

// digestOpening returns that opening.
func (t *table) digestOpening() uint64 {
	return max(binary.LittleEndian.Uint64(t.b[tableDigestOff:]), binary.LittleEndian.Uint64(t.b[tableOldDigestOff:]))
}

// save leaves the table in the disk's file.
func (t *table) save(fsys vfs.FS, dir string, opening uint64) error {
	t.mu.Lock()
	b := bytes.Clone(t.b)
	t.mu.Unlock()
	binary.LittleEndian.PutUint64(b[tableOpeningOff:], opening)
	binary.LittleEndian.PutUint32(b[tableSumOff:], tableSum(b))
	return vfs.ReplaceFile(fsys, path.Join(dir, inflightName), b)
}

// close lets go of the memory, and gives it back if nobody needs it: the table was saved, or
// has no name.
func (t *table) close(saved bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	needless := saved || t.name() == ""
	t.b = nil
	if needless {
		return t.region.Free()
	}
	return t.region.Close()
}
