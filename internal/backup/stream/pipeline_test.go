package stream

import "testing"

func TestOnlyDataInPlaceOfOlderDataCountsAsReplaced(t *testing.T) {
	data := make([]byte, 3*len(zeroBlock))
	data[0], data[len(zeroBlock)] = 1, 1
	for overwrites, want := range map[bool]int{false: 0, true: 2 * len(zeroBlock)} {
		replaced := 0
		for _, r := range split(Record{}, data, 0, overwrites) {
			replaced += int(r.Replaced)
		}
		if replaced != want {
			t.Errorf("%d bytes are replaced, not %d", replaced, want)
		}
	}
}
