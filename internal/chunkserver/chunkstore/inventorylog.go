package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"path"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The file "inventory", version 1 (docs/internals/format/disk.md). Integers are little-endian.
//
//	 0  file header  64 bytes, vfs/header, magic "ASHLINVT"
//	64  nonce        u32, random
//	68  crc          u32, CRC-32C of the nonce
//	72  frames       as in a journal
//
// Unlike a journal's, its frames are not synced one by one, and a reader skips bad ones. Frame
// numbers continue when the file is rewritten. A body is a kind u8 and, in the encoding of
// package wire:
//
//	1 opening  memory text, as in the boot record of the dirty marks
//	2 chunk    group u32, layer u64, index u32, epoch u64, durable bool, partial bool,
//	           list of bounds: written u32, versions u32
//	3 removal  group u32, layer u64, index u32
//
// Later bodies replace earlier ones.
const (
	inventoryOpening = 1
	inventoryChunk   = 2
	inventoryRemoval = 3

	inventoryName    = "inventory"
	inventoryVersion = 1
	inventoryStart   = 72
	// inventoryLogMax is the size at which the log is rewritten, if it is also twice as large
	// as its entries need.
	inventoryLogMax = 4 << 20
	// pagesMost is how many pages of records the largest chunk has.
	pagesMost = 1 + (regionsMost-firstPage+perPage-1)/perPage
)

var inventoryMagic = header.Magic([]byte("ASHLINVT"))

// inventoryRecord is one body of the log.
type inventoryRecord struct {
	kind byte

	memory string
	key    Key
	entry  entry
}

func (r *inventoryRecord) fields(c *wire.Codec) {
	wire.U8(c, &r.kind)
	switch r.kind {
	case inventoryOpening:
		wire.Text(c, &r.memory, bootIDMax)
	case inventoryChunk, inventoryRemoval:
		wire.U32(c, &r.key.Group)
		wire.U64(c, &r.key.Layer)
		wire.U32(c, &r.key.Index)
		if r.kind == inventoryRemoval {
			return
		}
		wire.U64(c, &r.entry.epoch)
		wire.Bool(c, &r.entry.durable)
		wire.Bool(c, &r.entry.partial)
		wire.List(c, &r.entry.synced, pagesMost, func(c *wire.Codec, t *tally) {
			wire.U32(c, &t.written)
			wire.U32(c, &t.versions)
		})
	default:
		c.Fail("the disk's chunk inventory has a record of the unknown kind %d", r.kind)
	}
}

func (r *inventoryRecord) encode() []byte {
	c := wire.Encoder(make([]byte, 0, 64))
	r.fields(c)
	return c.Bytes()
}

// openingRecord encodes the record of this opening. v.mu must be held.
func (v *inventory) openingRecord() []byte {
	r := inventoryRecord{kind: inventoryOpening, memory: v.memory}
	return r.encode()
}

// entryRecord encodes an entry. v.mu must be held.
func entryRecord(k Key, e *entry) []byte {
	r := inventoryRecord{kind: inventoryChunk, key: k, entry: *e}
	if e.removed {
		r.kind = inventoryRemoval
	}
	return r.encode()
}

// replayed describes a log that was read.
type replayed struct {
	nonce   uint32
	last    uint32 // number of the last good frame
	records int
	damaged bool // frames were skipped or are missing
	// removed are the chunks that have a record of their removal, and perhaps a later one.
	removed map[Key]bool
}

// replay adds the records of a log to an inventory that is not shared yet.
func (v *inventory) replay(b []byte, cluster ashlar.ClusterID, name string) (out replayed, err error) {
	if _, err := header.Decode(b, header.Header{Magic: inventoryMagic, Version: inventoryVersion, Cluster: cluster}, name); err != nil {
		return out, err
	}
	if len(b) < inventoryStart || checksum.Of(b[64:68]) != binary.LittleEndian.Uint32(b[68:]) {
		return out, ashlar.E("read", ashlar.Corrupt, name, errors.New("the disk's chunk inventory file has a truncated or damaged header"))
	}
	out.nonce, out.removed = binary.LittleEndian.Uint32(b[64:]), map[Key]bool{}
	frames := 0
	for at := inventoryStart; at < len(b); {
		records, number, n := decodeFrame(b[at:], out.nonce)
		if n == 0 || frames > 0 && int32(number-out.last) <= 0 {
			out.damaged, at = true, at+8
			continue
		}
		bodies, err := splitRecords(nil, records)
		out.damaged = out.damaged || err != nil || frames > 0 && number != out.last+1
		for _, body := range bodies {
			out.damaged = !v.apply(body, out.removed) || out.damaged
		}
		out.last, out.records, at, frames = number, out.records+len(bodies), at+n, frames+1
	}
	out.damaged = out.damaged || frames == 0
	return out, nil
}

// apply takes one record in, and reports whether it was well formed.
func (v *inventory) apply(body []byte, removed map[Key]bool) bool {
	var r inventoryRecord
	c := wire.Decoder(body)
	if r.fields(c); c.Finish() != nil {
		return false
	}
	switch r.kind {
	case inventoryOpening:
		v.memory = r.memory
	case inventoryChunk:
		e := r.entry
		v.put(r.key, &e)
	case inventoryRemoval:
		v.unlist(r.key)
		removed[r.key] = true
	}
	return true
}

// inventoryLog is the file that an inventory is appended to.
type inventoryLog struct {
	d *Disk

	syncMu sync.Mutex // one fdatasync at a time; taken before mu
	synced uint32     // number of the last durable frame; syncMu

	mu      sync.Mutex // one write at a time
	file    inventoryFile
	records int
	// absent says that the disk has no inventory file, because there was no space for it.
	absent bool
	// recent collects the bodies that are logged during a rewrite. It is nil at other times.
	recent [][]byte
}

// inventoryFile is an open log and the position at which it continues.
type inventoryFile struct {
	f      vfs.File
	off    int64
	nonce  uint32
	number uint32 // of the last frame
}

func (w *inventoryFile) append(bodies [][]byte) error {
	var b []byte
	for len(bodies) > 0 {
		w.number++
		b, bodies = appendFrame(b, bodies, w.nonce, w.number, frameTarget)
	}
	_, err := w.f.WriteAt(b, w.off)
	w.off += int64(len(b))
	return err
}

func (l *inventoryLog) path() string { return path.Join(l.d.dir, inventoryName) }

// takeQueue encodes the changes that are not logged yet.
func (v *inventory) takeQueue() (bodies [][]byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, e := range v.queue {
		e.queued = false
		bodies = append(bodies, entryRecord(e.key, e.entry))
	}
	if v.memoryQueued {
		bodies = append(bodies, v.openingRecord())
	}
	v.queue, v.memoryQueued = nil, false
	return bodies
}

// flush appends all changes to the log. They survive the process then, but not a power loss.
func (v *inventory) flush() error {
	l := &v.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.d.Failed(); err != nil {
		return err
	}
	bodies := v.takeQueue()
	if l.recent != nil {
		l.recent = append(l.recent, bodies...)
	}
	if len(bodies) == 0 || l.absent {
		return nil
	}
	l.records += len(bodies)
	switch err := l.file.append(bodies); {
	case isNoSpace(err): // deleting must work on a full disk
		return l.remove()
	case err != nil:
		return l.d.lose(err)
	}
	l.d.table.setInventoryFrame(l.file.number)
	return nil
}

// remove durably removes the file, which can no longer follow the inventory. l.mu must be held.
func (l *inventoryLog) remove() error {
	l.absent = true
	err := l.d.fs.Remove(l.path())
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = l.d.fs.SyncDir(l.d.dir)
	}
	if err != nil {
		return l.d.lose(err)
	}
	return nil
}

// sync makes all changes durable. Concurrent callers share an fdatasync.
func (v *inventory) sync() error {
	if err := v.flush(); err != nil {
		return err
	}
	l := &v.log
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	file, absent := l.file, l.absent
	l.mu.Unlock()
	if err := l.d.Failed(); err != nil || absent || file.number == l.synced {
		return err
	}
	if err := file.f.Sync(); err != nil {
		return l.d.lose(err)
	}
	l.synced = file.number
	return nil
}

// needsRewrite reports whether the log is absent or mostly obsolete.
func (v *inventory) needsRewrite() bool {
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.log.absent || v.log.file.off > inventoryLogMax && v.log.records > 2*v.count
}

// rewrite replaces the log by one that has each entry once. Other callers continue to use the old
// log until the last step. Without free space the log stays as it is. Only one rewrite may run.
func (v *inventory) rewrite() error {
	l := &v.log
	l.mu.Lock()
	l.recent = [][]byte{}
	next := inventoryFile{number: l.file.number}
	l.mu.Unlock()
	tmp := l.path() + ".tmp"
	records, err := v.writeEntries(&next, tmp)

	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	recent := l.recent
	l.recent = nil
	if err == nil {
		err = next.append(recent)
	}
	if err == nil && len(recent) > 0 {
		err = next.f.Sync()
	}
	if err == nil {
		err = l.d.fs.Rename(tmp, l.path())
	}
	if err != nil {
		if next.f != nil {
			_, _ = next.f.Close(), l.d.fs.Remove(tmp) // a leftover is overwritten next time
		}
		if isNoSpace(err) {
			return nil
		}
		return l.d.lose(err)
	}
	if l.file.f != nil {
		_ = l.file.f.Close() // it was replaced
	}
	l.file, l.synced, l.records, l.absent = next, next.number, records+len(recent), false
	l.d.table.setInventoryFrame(next.number)
	if err := l.d.fs.SyncDir(l.d.dir); err != nil {
		return l.d.lose(err)
	}
	return nil
}

// writeEntries creates a synced log with the current entries, and returns their number.
func (v *inventory) writeEntries(w *inventoryFile, name string) (records int, err error) {
	d := v.log.d
	if w.f, err = d.fs.Create(name); err != nil {
		w.f = nil
		return 0, err
	}
	b := append(header.Header{Magic: inventoryMagic, Version: inventoryVersion, Cluster: d.id.cluster}.Encode(), 0, 0, 0, 0)
	_, _ = rand.Read(b[64:])
	b = binary.LittleEndian.AppendUint32(b, checksum.Of(b[64:]))
	w.nonce, w.off = binary.LittleEndian.Uint32(b[64:]), inventoryStart
	if _, err := w.f.WriteAt(b, 0); err != nil {
		return 0, err
	}
	// One damaged frame costs no more than this many entries.
	const perFrame = 256
	var bodies [][]byte
	for _, dir := range v.directories() {
		v.mu.Lock()
		for k, e := range v.dirs[dir] {
			bodies = append(bodies, entryRecord(Key{dir.group, k.Layer, k.Index}, e))
		}
		v.mu.Unlock()
		for ; len(bodies) >= perFrame; bodies, records = bodies[perFrame:], records+perFrame {
			if err := w.append(bodies[:perFrame]); err != nil {
				return 0, err
			}
		}
	}
	v.mu.Lock()
	bodies = append(bodies, v.openingRecord())
	v.mu.Unlock()
	if err := w.append(bodies); err != nil {
		return 0, err
	}
	return records + len(bodies), w.f.Sync()
}

// maintain syncs the log, and rewrites it if needed.
func (v *inventory) maintain() error {
	if v.needsRewrite() {
		if err := v.rewrite(); err != nil {
			return err
		}
	}
	return v.sync()
}

func (l *inventoryLog) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file.f == nil {
		return nil
	}
	return l.file.f.Close()
}
