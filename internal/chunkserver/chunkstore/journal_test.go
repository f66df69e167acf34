package chunkstore

import "testing"

func TestTheAllocationOfALargeJournalStaysReadable(t *testing.T) {
	content := make([]byte, 15_000_000*markSpace) // it is never touched, so it needs no memory
	if size := journalSize(content); size > journalMax || size <= int64(len(content)) {
		t.Errorf("%d bytes are allocated for %d, and the limit is %d", size, len(content), journalMax)
	}
}
