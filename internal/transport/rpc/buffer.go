package rpc

import (
	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// payloads holds the buffers for the payloads of messages.
var payloads = bufpool.New(wire.PayloadMax, 0)

// GetBuffer returns a buffer of n bytes with arbitrary content, or nil if n is 0.
func GetBuffer(n int) []byte {
	if n == 0 {
		return nil
	}
	return payloads.Get(n)
}

// PutBuffer releases a buffer from GetBuffer. The caller must not use it afterwards.
func PutBuffer(b []byte) { payloads.Put(b) }

// presetPayload gives a request's payload a pooled buffer to be received
// into. It returns false for kinds that it does not know, whose handlers may
// keep the payload: those get memory of their own.
func presetPayload(m wire.Message, b []byte) bool {
	switch m := m.(type) {
	case *wire.Write:
		m.Data = b
	case *wire.Replicate:
		m.Write.Data = b
	case *wire.Copy:
		m.Data = b
	case *wire.WriteShard:
		m.Data = b
	case *wire.SnapshotData:
		m.Data = b
	default:
		return false
	}
	return true
}
