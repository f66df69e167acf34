package chunkstore

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// The table has a ring of the digests that were cleared since the last append to the catalog's log. The
// ring survives a kill as the log does, and saves each durable write an append. Earlier builds also added first
// writes (catalogpending.go). Their values exceed every page number, so older releases ignore them.
//
//	256  the numbers of the first and of the next element, u32 each
//	264  128 elements: group u32, layer u64, chunk u32, value u32
const (
	clearedFirstOff = 256
	clearedNextOff  = clearedFirstOff + 4
	clearedRingOff  = clearedNextOff + 4
	clearedSize     = 20
	clearedMax      = 128
)

// clearedElement returns the bytes of the element with a number.
func (t *table) clearedElement(number uint32) []byte {
	return t.b[clearedRingOff+number%clearedMax*clearedSize:][:clearedSize]
}

// addCleared adds a page to the ring, and reports whether there was space. Its entry must be queued for the log.
func (t *table) addCleared(k Key, page int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b == nil {
		return false
	}
	le := binary.LittleEndian
	next := le.Uint32(t.b[clearedNextOff:])
	if next-le.Uint32(t.b[clearedFirstOff:]) >= clearedMax {
		return false
	}
	b := t.clearedElement(next)
	le.PutUint32(b, uint32(k.Group))
	le.PutUint64(b[4:], uint64(k.Layer))
	le.PutUint32(b[12:], k.Index)
	le.PutUint32(b[16:], uint32(page))
	le.PutUint32(t.b[clearedNextOff:], next+1)
	return true
}

// nextCleared returns the number of the next element.
func (t *table) nextCleared() uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b == nil {
		return 0
	}
	return binary.LittleEndian.Uint32(t.b[clearedNextOff:])
}

// dropCleared removes the elements before next, which the log has.
func (t *table) dropCleared(next uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.b != nil {
		binary.LittleEndian.PutUint32(t.b[clearedFirstOff:], next)
	}
}

// ring yields the chunk of each element, and the bytes of its value. The disk is not shared yet.
func (t *table) ring(yield func(Key, []byte) bool) {
	le := binary.LittleEndian
	first := le.Uint32(t.b[clearedFirstOff:])
	for i := range min(t.nextCleared()-first, clearedMax) {
		b := t.clearedElement(first + i)
		if !yield(Key{ashlar.PGID(le.Uint32(b)), ashlar.LayerID(le.Uint64(b[4:])), le.Uint32(b[12:])}, b[16:]) {
			return
		}
	}
}

// replayCleared clears the digests that the last process has left in the ring. The disk is not shared yet.
func (v *catalog) replayCleared() error {
	for k, value := range v.d.table.ring {
		e, err := v.lock(k)
		if page := binary.LittleEndian.Uint32(value); e.isLive() && page < pagesMost {
			v.setDigest(e, int(page), 0)
		}
		if v.unlock(e); err != nil {
			return err
		}
	}
	return nil
}
