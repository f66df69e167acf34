package chunkserver

import (
	"regexp"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// resyncStall stops the resyncs of a sector scenario after some messages, so that events happen in their middle.
type resyncStall struct {
	active atomic.Bool
	left   atomic.Int32
}

// fitsStall matches the events that do not need all running replicas to be in sync. Any other ends the stall.
var fitsStall = regexp.MustCompile(`^(write|patch|zero|interrupt|truncate|regrow|empty|snapshot|wait|records|data|read|restart|kill|power)(:[^@]*)?$`)

func (s *resyncStall) begin(messages int) {
	s.left.Store(int32(messages))
	s.active.Store(true)
}

// end reports whether the stall was active.
func (s *resyncStall) end() bool { return s.active.Swap(false) }

func (s *resyncStall) admit(m wire.Message) error {
	ofResync := false
	switch m := m.(type) {
	case *wire.Copy:
		ofResync = m.Pass != 0
	case *wire.StoreBlocks:
		ofResync = m.Pass != 0
	case *wire.Catchup:
		ofResync = m.Pass != 0
	case *wire.CatchupEnd:
		if s.active.Load() {
			return ashlar.NotReady
		}
	case *wire.CopyBatch, *wire.RemoveChunks, *wire.SyncCopies:
		ofResync = true
	}
	if ofResync && s.active.Load() && s.left.Add(-1) < 0 {
		return ashlar.NotReady
	}
	return nil
}
