package chunkstore

import (
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// replayed is the content of a catalog's log, or of the inventory of an older release.
type replayed struct {
	state     *catalogState // nil if the part that the file was created with is incomplete
	entries   map[Key]*entry
	deletions []groupChange
	groups    map[ashlar.PGID]groupState
	records   int
	nonce     uint32
	size      int64
	last      uint32 // number of the last frame that counts
	// torn says that something follows that frame. It was partly written at a power loss, or is damaged.
	torn bool
	// later has the content epochs in the intact frames after that gap.
	later map[Key]ashlar.Epoch
	// tail has the durable chunks that exist according to the frames after the last gap. end is the last of these frames.
	tail map[Key]bool
	end  uint32
	// pendingBounds has the record of that kind which precedes a chunk's last row.
	pendingBounds map[Key][]tally
	// exact has the chunks whose last row is partial only because they were new.
	exact map[Key]bool
	// previous is the record that was applied last.
	previous catalogRecord
}

// replayLog reads a log up to its first bad frame.
func replayLog(b []byte, want header.Header, name string) (*replayed, error) {
	if _, err := header.Decode(b, want, name); err != nil {
		return nil, err
	}
	if len(b) < catalogStart || checksum.Of(b[64:68]) != binary.LittleEndian.Uint32(b[68:]) {
		return nil, ashlar.E("read", ashlar.Corrupt, name, errors.New("the file has a truncated or damaged header"))
	}
	r := &replayed{entries: map[Key]*entry{}, groups: map[ashlar.PGID]groupState{}, later: map[Key]ashlar.Epoch{}, pendingBounds: map[Key][]tally{}, exact: map[Key]bool{}}
	r.nonce, r.size = binary.LittleEndian.Uint32(b[64:]), int64(len(b)+7)&^7
	for at := catalogStart; at < len(b); {
		records, number, n := decodeFrame(b[at:], r.nonce)
		if n == 0 {
			r.torn, at = true, at+8
			continue
		}
		bodies, err := splitRecords(nil, records)
		r.torn = r.torn || at > catalogStart && number != r.last+1
		if r.torn && (r.tail == nil || number != r.end+1) {
			r.tail = map[Key]bool{}
		}
		r.end = number
		for i := 0; i < len(bodies) && err == nil; i++ {
			err = r.apply(bodies[i])
		}
		if err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, name, err)
		}
		if at += n; !r.torn {
			r.last, r.records = number, r.records+len(bodies)
		}
	}
	return r, nil
}

// apply takes one record in. After a gap in the log, it only takes the hints that a file was touched or changed.
func (r *replayed) apply(body []byte) error {
	var rec catalogRecord
	if err := decodeFields(body, rec.fields); err != nil {
		return err
	}
	r.notePendingBounds(&rec)
	switch k := rec.key; {
	case rec.kind == recordInDoubt, r.torn && rec.kind == recordRemoved:
		r.entries[k] = &entry{key: k, state: vacant}
		delete(r.tail, k)
	case rec.kind == inventoryRemoval:
		delete(r.entries, k)
	case r.torn && rec.kind == recordChunk:
		r.later[k] = max(r.later[k], rec.row.epoch)
		if rec.row.durable {
			r.tail[k] = true
		}
	case r.torn:
	case rec.kind == recordState, rec.kind == inventoryOpening:
		r.state = new(rec.state)
	case rec.kind == recordChunk, rec.kind == inventoryChunk:
		r.entries[k] = &entry{key: k, row: rec.row}
	case rec.kind == recordRemoved:
		r.entries[k] = &entry{key: k, state: removed}
	case rec.kind == recordDeletion:
		r.deletions = append(r.deletions, groupChange{k.Group, Change{rec.epoch, k.inGroup(), true}})
	case rec.kind == recordGroup:
		r.groups[k.Group] = rec.group
	}
	return nil
}

// notePendingBounds keeps the pending bounds that belong to the latest state of each chunk.
func (r *replayed) notePendingBounds(rec *catalogRecord) {
	switch p := &r.previous; {
	case rec.kind == recordChunk && !r.torn && p.kind == recordPendingBounds && p.key == rec.key:
		r.pendingBounds[rec.key], r.exact[rec.key] = p.row.synced, p.row.durable
	case rec.kind == recordChunk, rec.kind == recordInDoubt, rec.kind == recordRemoved:
		delete(r.pendingBounds, rec.key)
		delete(r.exact, rec.key)
	}
	r.previous = *rec
}

// precedes compares the numbers of two frames, which wrap around.
func precedes(a, b uint32) bool { return int32(b-a) > 0 }
