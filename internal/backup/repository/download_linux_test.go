package repository

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func TestAnIncrementIsAbandonedOnlyIfItsRestoreWouldDownloadTooMuch(t *testing.T) {
	const size, piece = 8 << 20, 64 << 10
	for _, c := range []struct {
		name      string
		stride    int
		discards  bool
		abandoned bool
	}{
		{"all data is overwritten", 4, false, false},
		{"most of each block is overwritten", 5, false, true},
		{"a quarter of each block is overwritten", 16, false, false},
		{"half of each block is discarded", 8, true, true},
	} {
		f, v := newFixture(t), newVolume(1)
		v.fill("a/disk", size)
		f.writeWith(v.change(0), 0)
		data := int64(size)
		for offset := 0; offset+4*piece <= size; offset += c.stride * piece {
			v.overwrite(v.last, offset, 4*piece)
			r := &v.changes[len(v.changes)-1]
			if r.Replaced = r.Size; c.discards {
				r.Kind, r.Data, data = stream.Zero, nil, data-4*piece
			}
		}
		increment, o := v.change(0), WriteOptions{Recipients: f.options().Recipients, LimitDownload: true}
		_, err := f.repo.Write(t.Context(), increment, o)
		if errors.Is(err, ErrFragmented) != c.abandoned {
			t.Errorf("%s: %v", c.name, err)
		}
		f.writeWith(increment, 0)
		f.store.read.Store(0)
		check(t, f.open("").Send(t.Context(), stream.Position{}, func(*stream.Record) error { return nil }))
		if read := f.store.read.Load(); read > data*3/2 != c.abandoned {
			t.Errorf("%s: a restore of %d bytes downloads %d", c.name, data, read)
		}
	}
}
