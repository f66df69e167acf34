package oldstore

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"math"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The layout of the table of writes in flight.
const (
	tableName     = "inflight"
	slotsStart    = 4096
	slotSize      = 128
	horizonsStart = slotsStart + 8192*slotSize
	horizonSize   = 32
	tableSize     = horizonsStart + 4096*horizonSize
)

// The states of a slot.
const (
	slotStarted = 1 + iota
	slotApplied
	slotDone
)

// notInFile is the firstSum of a write that has not reached its chunk file.
const notInFile = math.MaxUint32

// table is the table of writes in flight. The zero value is a table that was lost.
type table struct {
	// name is "" unless the table is from the disk's last opening, and the disk has not failed.
	name string
	// saved says that a clean stop has saved the table. proven says that its checksum shows that.
	saved, proven bool
	// writtenFrame and syncedFrame are the last ones of the catalog's log, or 0.
	writtenFrame, syncedFrame uint32
	writes                    []write
	horizons                  []wire.Horizon
	cells                     map[Key][]cell
}

type write struct {
	wire.Inflight
	group ashlar.PGID
	// firstSum is the CRC-32C of the write's part of its first block, or 0 if that is unknown.
	firstSum uint32
}

func (w *write) overlaps(offset, n int) bool {
	return int(w.Off) < offset+n && offset < int(w.Off)+int(w.Len)
}

// cell is the bound of a page that includes unsynced writes.
type cell struct {
	bound
	page int
	// intent names the records that were being written. From the lowest bit on it has the first one (5 bits),
	// their number (6 bits), and the sum of the other records' versions.
	intent uint32
}

// readTable reads the table from its file or from shared memory.
func (d *Disk) readTable() (table, error) {
	b, err := d.config.read(tableName)
	if err != nil { // an unreadable table is as good as none, and Open notices a failure of the whole disk
		b = nil
	}
	// Releases before 0.6.0 save no checksum.
	unchecked := len(b) == tableSize && isZero(b[128:140])
	saved := unchecked || len(b) == tableSize && le.Uint64(b[128:]) == d.Opened && le.Uint32(b[136:]) == checksum.Update(checksum.Of(b[:136]), b[140:])
	current := saved
	if !saved && d.config.BootID != "" {
		shared, err := d.readSharedTable()
		if err != nil {
			return table{}, err
		}
		if current = !isZero(shared[64:80]); current || len(b) == 0 {
			b = shared
		}
	}
	if _, err := header.Decode(b, expected("ASHLFLIG", 1, d.Cluster), tableName); foreign(err) {
		return table{}, err
	} else if err != nil {
		return table{}, nil
	}
	t := decodeTable(append(b, make([]byte, max(0, tableSize-len(b)))...))
	if !current {
		t.name = ""
	}
	t.saved = saved && t.name != ""
	t.proven = t.saved && !unchecked
	return t, nil
}

// readSharedTable returns a copy of the table in shared memory.
func (d *Disk) readSharedTable() ([]byte, error) {
	r, err := d.config.FS.Region(path.Join(d.config.Dir, tableName+"-"+d.name()), tableSize)
	if err != nil {
		return nil, err
	}
	b := bytes.Clone(r.Bytes())
	if isZero(b) { // there was none
		return b, r.Free()
	}
	return b, r.Close()
}

func decodeTable(b []byte) table {
	t := table{writtenFrame: le.Uint32(b[80:]), syncedFrame: le.Uint32(b[108:]), cells: map[Key][]cell{}}
	if !isZero(b[64:80]) {
		t.name = hex.EncodeToString(b[64:80])
	}
	// A release without cells changes the frame or the name, but not their XOR.
	hasCells := le.Uint32(b[104:]) == t.writtenFrame^le.Uint32(b[64:])
	slots := slices.Collect(slices.Chunk(b[slotsStart:horizonsStart], slotSize))
	slices.SortStableFunc(slots, func(a, b []byte) int { return cmp.Compare(le.Uint64(a[72:]), le.Uint64(b[72:])) })
	for _, s := range slots {
		if w, ok := decodeSlot(s); ok {
			t.writes = append(t.writes, w)
		}
		c := cell{bound{le.Uint32(s[112:]), le.Uint32(s[116:])}, int(le.Uint32(s[104:])), le.Uint32(s[108:])}
		if k := (Key{ashlar.PGID(le.Uint32(s[88:])), ashlar.LayerID(le.Uint64(s[92:])), le.Uint32(s[100:])}); hasCells && c.written != 0 {
			t.cells[k] = append(t.cells[k], c)
		}
	}
	for h := range slices.Chunk(b[horizonsStart:tableSize], horizonSize) {
		if le.Uint32(h[16:]) == checksum.Of(h[:16])+1 {
			t.horizons = append(t.horizons, wire.Horizon{Session: ashlar.SessionID(le.Uint64(h)), Seq: le.Uint64(h[8:])})
		}
	}
	return t
}

func decodeSlot(s []byte) (w write, ok bool) {
	state := le.Uint32(s)
	if state < slotStarted || state > slotDone || checksum.Of(s[8:80]) != le.Uint32(s[4:]) {
		return w, false
	}
	w.group, w.Inflight = ashlar.PGID(le.Uint32(s[8:])), wire.Inflight{
		Chunk: le.Uint32(s[12:]), Session: ashlar.SessionID(le.Uint64(s[32:])), Seq: le.Uint64(s[40:]), Layer: ashlar.LayerID(le.Uint64(s[48:])),
		Gen: ashlar.Generation(le.Uint64(s[56:])), Off: le.Uint32(s[64:]), Len: le.Uint32(s[68:]), Applied: state >= slotApplied, Done: state == slotDone,
	}
	if le.Uint32(s[84:]) == le.Uint32(s[72:]) { // otherwise the sum is from an earlier use of the slot
		w.firstSum = le.Uint32(s[80:])
	}
	return w, true
}

// expected returns the bound that the cell's page must meet, given its records. If they include the interrupted
// write, the bound rises too, because that write could otherwise hide the loss of an earlier one (I-15).
func (c cell) expected(records []record) bound {
	const sumMask = 1<<21 - 1
	first, count, sum := int(c.intent&31), int(c.intent>>5&63), c.intent>>11
	for i := first; i < min(first+count, len(records)); i++ {
		sum += records[i].version
	}
	if ahead := (sum - c.versions) & sumMask; ahead <= uint32(count) {
		c.versions += ahead
	}
	return c.bound
}
