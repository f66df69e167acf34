package chunkstore

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"path"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/vfs"
	"github.com/ashlarfs/ashlar/internal/vfs/header"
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

	mu sync.Mutex
}

// Where the name is, and the number of the last frame that was written to the inventory.
const (
	tableNameOff  = header.Size
	tableNameEnd  = tableNameOff + 16
	tableFrameOff = tableNameEnd
)

// openTable finds the table that the disk had, or makes an empty one.
func (d *Disk) openTable() error {
	r, err := d.fs.Region(path.Join(d.dir, inflightName+"-"+FormatUUID(d.id.uuid)), inflightSize)
	if err != nil {
		return err
	}
	if err := r.Mortal(); err != nil {
		d.log.Warn("no memory outlives this process: if it is killed, the disk is compared with others before it serves. Give the node a tmpfs at /dev/shm", "err", err)
	}
	d.table = &table{region: r, b: r.Bytes()}
	left, err := readInflight(d.fs, d.dir)
	if err != nil {
		return err
	}
	if left != nil { // it is newer than what is in memory
		copy(d.table.b, left)
		d.table.saved = d.table.name() != ""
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
	return nil
}

// readInflight returns what is in the file "inflight", nil if there is none.
func readInflight(fsys vfs.FS, dir string) ([]byte, error) {
	f, err := fsys.Open(path.Join(dir, inflightName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	b := make([]byte, inflightSize)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(err, f.Close())
	}
	return b, f.Close()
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

// setInventoryFrame notes the number of the last frame that was written to the inventory.
func (t *table) setInventoryFrame(number uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		binary.LittleEndian.PutUint32(t.b[tableFrameOff:], number)
	}
}

// isAheadOf reports whether the table has seen a later frame of the inventory than this one. Then
// the disk has lost writes, or was restored from a copy.
func (t *table) isAheadOf(frame uint32) bool {
	seen := binary.LittleEndian.Uint32(t.b[tableFrameOff:])
	return seen != 0 && int32(seen-frame) > 0
}

// save leaves the table in the disk's file.
func (t *table) save(fsys vfs.FS, dir string) error {
	t.mu.Lock()
	b := bytes.Clone(t.b)
	t.mu.Unlock()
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
