package chunkstore

import "testing"

// I-15
func TestAChunkCountsAsFrozenOnlyIfAllItsSuspectExtentsDo(t *testing.T) {
	t.Parallel()
	k, frozen := Key{Group: 1, Layer: 5}, suspicion{data: 3, torn: 1, frozen: true}
	for name, c := range map[string]struct {
		other []byte
		want  bool
	}{
		"suspect records":      {encodeChunkMark(markSuspect, 0, k, 0), true},
		"another power loss":   {encodeChunkMark(markSuspect, 0, k, 1), false},
		"record without flags": {(&mark{kind: markSuspect, key: k}).encode(), false},
	} {
		for _, bodies := range [][][]byte{frozen.appendRecords([][]byte{c.other}, k), append(frozen.appendRecords(nil, k), c.other)} {
			loaded, err := readMarks(bodies, false)
			if must(t, err); loaded.suspects[k].frozen != c.want {
				t.Errorf("%s: frozen is %v, want %v", name, !c.want, c.want)
			}
		}
	}
}
