package key

import (
	"unsafe"

	"github.com/tidwall/btree"
)

// Buffer is a Tx that holds its writes back until Flush. It makes an operation of many steps
// atomic: if a step fails, the caller drops the Buffer.
type Buffer struct {
	tx     Tx
	writes btree.Map[string, []byte] // a nil value is a deletion
}

// NewBuffer returns an empty Buffer over tx.
func NewBuffer(tx Tx) *Buffer { return &Buffer{tx: tx} }

func (b *Buffer) Get(k []byte) ([]byte, bool) {
	if v, ok := b.writes.Get(unsafe.String(unsafe.SliceData(k), len(k))); ok { // only compared during the call
		return v, v != nil
	}
	return b.tx.Get(k)
}

func (b *Buffer) Set(k, v []byte) {
	if v == nil {
		v = []byte{}
	}
	b.writes.Set(string(k), v)
}

func (b *Buffer) Delete(k []byte) { b.writes.Set(string(k), nil) }

func (b *Buffer) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	own := b.writes.Iter()
	pending, more := own.Seek(string(lo)), true
	emitOwn := func() {
		more = own.Value() == nil || fn([]byte(own.Key()), own.Value())
		pending = own.Next()
	}
	b.tx.Scan(lo, hi, func(k, v []byte) bool {
		for more && pending && own.Key() < string(k) {
			emitOwn()
		}
		switch {
		case !more:
		case pending && own.Key() == string(k):
			emitOwn()
		default:
			more = fn(k, v)
		}
		return more
	})
	for more && pending && own.Key() < string(hi) {
		emitOwn()
	}
}

// Flush passes the writes on, in key order.
func (b *Buffer) Flush() {
	b.writes.Scan(func(k string, v []byte) bool {
		if v == nil {
			b.tx.Delete([]byte(k))
		} else {
			b.tx.Set([]byte(k), v)
		}
		return true
	})
	b.writes.Clear()
}
