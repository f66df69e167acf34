package object

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// inProcessRead is a read that a primary in this process answers at once.
type inProcessRead struct {
	req   wire.Read
	reply wire.ReadReply
}

var inProcessReads = sync.Pool{New: func() any { return new(inProcessRead) }}

// readInProcess is ReadAt of whole blocks whose primary is in this process and has
// them in memory. It puts them into p and compares them with their checksums
// there, so that this need not be done again. If it returns false p may have been
// written to, and is to be read in the usual way.
func (s *Store) readInProcess(ref *Ref, p []byte, off uint64) bool {
	if !s.rpc.HasLocal() || len(p) == 0 || len(p) > ashlar.IOMax || len(p)%ashlar.BlockSize != 0 || off%ashlar.BlockSize != 0 {
		return false
	}
	e, err := ref.Layout.Locate(off, uint64(len(p)))
	if err != nil || int(e.Len) != len(p) || e.Off%ashlar.BlockSize != 0 {
		return false
	}
	k := s.place(e.Group).known()
	if k == nil || k.addr == "" {
		return false
	}
	session, _, err := s.masters.WaitSession(over)
	if err != nil {
		return false
	}
	d := inProcessReads.Get().(*inProcessRead)
	d.req = wire.Read{Address: address(ref, k, session, e.Chunk), Off: e.Off, Len: e.Len}
	d.reply = wire.ReadReply{Sums: d.reply.Sums[:0], Data: p[:0:len(p)]}
	ok := s.rpc.Direct(k.addr, &d.req, &d.reply)
	switch {
	case !ok:
	case d.reply.Zero:
		clear(p)
	default:
		ok = len(d.reply.Data) == len(p) && &d.reply.Data[0] == &p[0]
	}
	d.reply.Data = nil
	inProcessReads.Put(d)
	return ok
}
