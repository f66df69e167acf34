package stream

import (
	"bytes"
	"context"
	"slices"
	"testing"
)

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

func TestABackupCountsDiscardedDataButNotFilledHolesAsReplaced(t *testing.T) {
	const size = len(zeroBlock)
	data, hole := bytes.Repeat([]byte{1}, size), zeroBlock[:]
	reader := func(blocks ...[]byte) func([]byte, uint64) error {
		return func(b []byte, offset uint64) error {
			copy(b, slices.Concat(blocks...)[offset:])
			return nil
		}
	}
	var replaced []int
	err := runPipeline(t.Context(), Position{}, func(r *Record) error {
		replaced = append(replaced, int(r.Replaced))
		return nil
	}, func(ctx context.Context, p *pipeline) error {
		p.salvages = true
		return p.addChanges(ctx, Record{}, 0, uint64(4*size), reader(hole, data, hole, data), reader(data, hole, hole, data))
	})
	if want := []int{size, 0, 0, size}; err != nil || !slices.Equal(replaced, want) {
		t.Errorf("got %v, %v; want %v", replaced, err, want)
	}
}
