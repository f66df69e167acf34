package store

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
)

// The first field of a journal record is its kind.
const (
	recordTxn = iota
	recordSynced
	recordCheckpoint
	recordStart
)

// record is a decoded record of the journal: a *Txn, or one of the following types.
type record interface{ append(b []byte) []byte }

// synced says that a segment has durably stored the frames of all records before an offset.
type synced struct{ segment, before uint64 }

func (s synced) append(b []byte) []byte {
	return coding.AppendUints(b, recordSynced, s.segment, s.before)
}

// checkpointed is the first record that a checkpoint does not include. It names the last commit of the index,
// so that an older index is noticed after the blocks that it references were freed.
type checkpointed struct{ commit uint64 }

func (c checkpointed) append(b []byte) []byte {
	return coding.AppendUints(b, recordCheckpoint, c.commit)
}

// started is the first record after a start. It cancels the transactions of some groups, from an offset up to itself.
type started struct {
	nonce   uint64
	dropped []drop
}

type drop struct {
	group ashlar.PGID
	from  uint64
}

func (s started) append(b []byte) []byte {
	b = coding.AppendFixed(coding.AppendUints(b, recordStart), s.nonce)
	for _, d := range s.dropped {
		b = coding.AppendUints(b, uint64(d.group), d.from)
	}
	return b
}

func decodeRecord(payload []byte) (rec record, err error) {
	r := coding.NewReader(payload)
	switch r.UintUpTo(recordStart) {
	case recordTxn:
		rec = readTxn(r, len(payload))
	case recordSynced:
		rec = synced{r.Uint(), r.Uint()}
	case recordCheckpoint:
		rec = checkpointed{r.Uint()}
	case recordStart:
		s := started{nonce: r.Fixed()}
		for r.Len() > 0 {
			s.dropped = append(s.dropped, drop{ashlar.PGID(r.UintUpTo(math.MaxUint32)), r.Uint()})
		}
		rec = s
	}
	return rec, r.Finish()
}
