package chunkserver

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
)

// check reads all blocks, and reports whether those with an intact replica are readable.
func (r *sectorRun) check(mayFail bool) (readable bool) {
	readable = true
	for _, b := range modelBlocks {
		switch got, err := r.read(1, r.top, 0, b*4096, 4096); {
		case err == nil:
			r.checkData(b, got)
		case ashlar.KindOf(err) != ashlar.Corrupt || !mayFail && r.proven(b) != 0:
			r.t.Fatalf("unreadable block %d on %s, with the intact replicas %b: %v", b, r.primaryNode().name, r.intact[b], err)
		case r.proven(b) != 0:
			readable = false
		}
	}
	return readable
}

// proven returns the intact replicas of a block, without those that no record proves.
func (r *sectorRun) proven(b uint32) int {
	if r.unproven[b] {
		return r.intact[b] &^ r.outdated
	}
	return r.intact[b]
}

// isAmbiguous reports whether a block without an intact replica may have been reported as torn or rotted.
func (r *sectorRun) isAmbiguous(b uint32) bool {
	return r.proven(b) == 0 && len(r.health().ambiguous) > 0
}

func (r *sectorRun) checkData(b uint32, got []byte) {
	undecidable := r.forgotten[b] && (r.anyAbsent() || r.intact[b] == 0 || r.overtaken[b]) || r.uncovered[b] && r.anyAbsent()
	if !bytes.Equal(got, r.want[b*4096:][:4096]) && !undecidable && !r.isAmbiguous(b) {
		r.t.Fatalf("wrong data in block %d from %s", b, r.primaryNode().name)
	}
}

// intactOnPrimary reports whether the primary needs no other disk for a block.
func (r *sectorRun) intactOnPrimary(b uint32) bool {
	i := slices.Index(r.nodes, r.primaryNode())
	return r.proven(b)>>i&1 != 0 && r.replaced>>i&1 == 0 && !r.torn[b]
}

// checkPrimary reads all blocks. Those that are intact on the primary must need neither another replica nor space (I-17).
func (r *sectorRun) checkPrimary() {
	readAll := func() (failure error) {
		for _, b := range modelBlocks {
			if got, err := r.read(1, r.top, 0, b*4096, 4096); err == nil {
				r.checkData(b, got)
			} else if r.intactOnPrimary(b) {
				failure = fmt.Errorf("unreadable block %d, which is intact on the primary %s: %w", b, r.primaryNode().name, err)
			}
		}
		return failure
	}
	err := readAll()
	for i := 0; err != nil && i <= len(r.lower); i++ { // the header of each layer gets time to become readable
		<-time.After(chunkstore.ReadErrorPatience + 3*unresolvedRetryMin)
		err = readAll()
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// checkSalvage accepts the loss of the unreadable blocks. All replicas must then return the same bytes, and no
// block that was readable may change.
func (r *sectorRun) checkSalvage() {
	seen := map[uint32][]byte{}
	// A salvaged hole can reveal damage in the next lower layer, which a read then records.
	for _, l := range slices.Backward(append(slices.Clip(r.lower), r.top)) {
		for _, b := range modelBlocks {
			if got, err := r.read(1, r.top, 0, b*4096, 4096); err == nil && seen[b] == nil {
				seen[b] = got
			}
		}
		if l == r.top && len(seen) == len(modelBlocks) {
			return
		}
		r.salvage(l)
	}
	for n := range r.nodes {
		r.lead(n)
		for _, b := range modelBlocks {
			got, err := r.read(1, r.top, 0, b*4096, 4096)
			if err != nil {
				r.t.Fatalf("unreadable block %d on %s after a salvage: %v", b, r.nodes[n].name, err)
			} else if seen[b] != nil && !bytes.Equal(got, seen[b]) {
				r.t.Fatalf("wrong data in block %d from %s after a salvage", b, r.nodes[n].name)
			}
			seen[b] = got
		}
	}
}
