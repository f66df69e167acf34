package survival

import (
	"bytes"
	"crypto/sha256"
	"io"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"
)

// A content digest replaces lost records, even if no other replica has them. This file reads the digests
// as docs/internals/format/catalog.md specifies them.

const (
	recordPageSize = 4096
	kindExists     = 5  // the kind of a catalog record that has a row
	rowFixedSize   = 36 // the fields of a row before its lists
	boundSize      = 10
	digestSize     = 8
)

// loseRecords judges a fault that has changed records which no other replica has.
func (t *Tracker) loseRecords(old replica, remaining []replica) {
	sameName := slices.DeleteFunc(slices.Clone(remaining), func(r replica) bool { return r.name != old.name })
	switch {
	case slices.ContainsFunc(sameName, func(r replica) bool { return t.supersedes(r, old) }):
	case hasSource(old, sameName) && !slices.Contains(t.digestsInDoubt, old.disk) && t.hasDigests(old):
		t.needDigest = append(t.needDigest, old)
	default:
		t.destroyChunk(old, remaining)
	}
}

// supersedes reports whether old is outside the in-sync set, and r is inside with the same or newer records.
func (t *Tracker) supersedes(r, old replica) bool {
	for region, want := range old.records {
		if got := r.records[region]; got.epoch <= want.epoch && !got.sameContent(want) {
			return false
		}
	}
	damaged := func(lost replica) bool { return lost.disk == r.disk && lost.place == r.place }
	inSync := t.inSync[old.group]
	return !slices.Contains(inSync, old.disk) && slices.Contains(inSync, r.disk) && r.intact() && !slices.ContainsFunc(t.lostRecords, damaged)
}

// hasSource reports whether another replica, or the bytes under the lost records, would match a file's digests.
func hasSource(old replica, files []replica) bool {
	hasHeader := slices.ContainsFunc(files, func(r replica) bool { return r.chunkSize != 0 })
	return old.intact() && hasHeader && slices.ContainsFunc(files, func(r replica) bool {
		if r.disk == old.disk {
			return maps.Equal(r.blocks, old.blocks) && old.bytesImplyStates()
		}
		return r.hasContentOf(old.chunkFile)
	})
}

// destroyChunk destroys a chunk whose records are lost.
func (t *Tracker) destroyChunk(old replica, remaining []replica) {
	whole, bytesRemain := Block{old.place, wholeChunk}, true
	for off := range old.blocks {
		bytesRemain = bytesRemain && slices.ContainsFunc(remaining, func(r replica) bool { return r.preserves(old, Block{old.place, off}) })
	}
	if bytesRemain && !t.Destroyed(whole) && t.OnUnknownDigest != nil {
		t.OnUnknownDigest()
	}
	t.destroy(whole)
}

// doubtDigests runs before a fault that may take the digests of a disk.
func (t *Tracker) doubtDigests(d Disk) error {
	t.digestsInDoubt = append(t.digestsInDoubt, d)
	return t.endDigestRepairs(func(r replica) bool { return r.disk == d })
}

// endDigestRepairs runs before a further fault. It destroys the affected chunks that still need their digest.
func (t *Tracker) endDigestRepairs(affected func(replica) bool) error {
	for _, old := range t.needDigest {
		if !affected(old) {
			continue
		}
		now, err := t.read(t.disks(), []place{old.place})
		if err != nil {
			return err
		}
		repaired := func(r replica) bool { return r.disk == old.disk && r.name == old.name && r.hasContentOf(old.chunkFile) }
		if !slices.ContainsFunc(now, repaired) {
			t.destroyChunk(old, now)
		}
	}
	t.needDigest = slices.DeleteFunc(t.needDigest, affected)
	return nil
}

// hasDigests reports whether the catalog's log has a current digest for each written page of a file.
func (t *Tracker) hasDigests(r replica) bool {
	stored, inputs := t.loggedDigests(r), r.digestInputs()
	for page, input := range inputs {
		if len(stored) < (page+1)*digestSize {
			return false
		}
		got, slow := le.Uint64(stored[page*digestSize:]), sha256.Sum256(input)
		if got != xxhash.Sum64(input)&^1 && got != le.Uint64(slow[:])&^1 {
			return false
		}
	}
	return len(inputs) > 0
}

// digestInputs returns the bytes that the digests hash, by page.
func (c *chunkFile) digestInputs() map[int][]byte {
	inputs := map[int][]byte{}
	for _, region := range slices.Sorted(maps.Keys(c.records)) {
		r, at := c.records[region], recordsStart+int(region)*recordSize
		if r.states == 0 {
			continue
		}
		page := at / recordPageSize
		position := (at - max(recordsStart, page*recordPageSize)) / recordSize
		b := le.AppendUint32(append(inputs[page], byte(position)), r.states)
		for i, sum := range r.sums {
			if r.state(i) == stateData {
				b = le.AppendUint16(le.AppendUint32(b, sum), r.hashes[i])
			}
		}
		inputs[page] = b
	}
	return inputs
}

// loggedDigests returns the digests in the log's last record of a file, or nil. A row without digests
// can yield other bytes, which match no content.
func (t *Tracker) loggedDigests(r replica) []byte {
	fsys, dir := r.disk.Chunks()
	f, err := fsys.Open(path.Join(path.Dir(dir), "catalog.log"))
	if err != nil {
		return nil // a fault has removed it
	}
	defer f.Close()
	t.catalogLog.Reset()
	if _, err := t.catalogLog.ReadFrom(io.NewSectionReader(f, 0, math.MaxInt32)); err != nil {
		return nil
	}
	base, log := path.Base(r.name), t.catalogLog.Bytes()
	layer, err := strconv.ParseUint(base[:len(base)-len(path.Ext(base))], 16, 64)
	name := le.AppendUint32(le.AppendUint64(le.AppendUint32(nil, uint32(r.group)), layer), r.index)
	at := bytes.LastIndex(log, name)
	if err != nil || at < 1 || log[at-1] != kindExists {
		return nil
	}
	_, rest := cutList(log[min(len(log), at+len(name)+rowFixedSize):], boundSize)
	digests, _ := cutList(rest, digestSize)
	return digests
}

// cutList splits an encoded list from the bytes that follow it.
func cutList(b []byte, elementSize int) (list, rest []byte) {
	const countSize = 4
	if len(b) < countSize || int64(le.Uint32(b)) > int64((len(b)-countSize)/elementSize) {
		return nil, nil
	}
	end := countSize + int(le.Uint32(b))*elementSize
	return b[countSize:end], b[end:]
}
