package rpc

import (
	"net"
	"sync"
)

// output is frames as they are written: bytes of its own, with payloads in between that are
// sent from where they are.
type output struct {
	bytes []byte
	bufs  net.Buffers
	done  int    // of bytes are in bufs
	heads []byte // gathered to be encoded together
}

var outputPool = sync.Pool{New: func() any { return new(output) }}

// fill encodes frames, and returns what is to be written.
func (o *output) fill(s frameEncoder, frames []*frame) (net.Buffers, error) {
	for i, f := range frames {
		heads := f.head
		last := len(f.payload) > 0 || i == len(frames)-1
		if !last || len(o.heads) > 0 {
			o.heads = append(o.heads, heads...)
			heads = o.heads
		}
		if !last {
			continue
		}
		o.heads = o.heads[:0]
		if err := s.encode(o, heads, f.payload); err != nil {
			return nil, err
		}
	}
	o.cut()
	return o.bufs, nil
}

// borrow adds a payload without copying it.
func (o *output) borrow(payload []byte) {
	if len(payload) > 0 {
		o.cut()
		o.bufs = append(o.bufs, payload)
	}
}

func (o *output) cut() {
	if o.done < len(o.bytes) {
		o.bufs = append(o.bufs, o.bytes[o.done:])
		o.done = len(o.bytes)
	}
}

// recycle gives back an output of outputPool.
func (o *output) recycle() {
	if cap(o.bytes) > 2*batchMax {
		return
	}
	clear(o.bufs)
	o.bytes, o.bufs, o.done = o.bytes[:0], o.bufs[:0], 0
	outputPool.Put(o)
}
