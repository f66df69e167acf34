package stream

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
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

func TestASourceReadsLittleAheadOfASlowReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waiting atomic.Int64
		var most int64
		err := runPipeline(t.Context(), Position{}, func(r *Record) error {
			synctest.Wait()
			most = max(most, waiting.Load())
			waiting.Add(-int64(r.Size))
			return nil
		}, func(ctx context.Context, p *pipeline) error {
			return p.addRange(ctx, Record{}, 0, 40<<20, true, func(b []byte, _ uint64) error {
				waiting.Add(int64(len(b)))
				return nil
			})
		})
		if err != nil || most != 8<<20 {
			t.Errorf("%d bytes were read ahead: %v", most, err)
		}
	})
}
