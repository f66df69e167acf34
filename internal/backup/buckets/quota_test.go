package buckets_test

import (
	"bytes"
	"errors"
	"io/fs"
	"time"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

func (w *world) overQuota() {
	w.must(errors.Join(w.Files.MkdirAll("dir/a", 0o755), w.Files.WriteFile("dir/a/small", []byte("data"), 0o644), w.Files.WriteFile("dir/big", bytes.Repeat([]byte{1}, 1<<20), 0o644)))
	b := w.backUp()
	w.must(errors.Join(w.Files.Mkdir("limited", 0o755), w.Files.SetQuota("limited", client.Limits{Bytes: new(uint64(1 << 19))})))
	for _, c := range []struct {
		target     string
		checkpoint time.Duration
		foreign    bool
		stays      bool
	}{{"limited/undone", time.Hour, false, false}, {"limited/resumable", 1, false, true}, {"limited/shared", time.Hour, true, true}} {
		r, err := w.repo.Read(w.ctx, b.ID, repository.ReadOptions{Identities: []age.Identity{w.key}, Path: "/dir"})
		w.must(err)
		src := stream.Observe(r, func(rec *stream.Record) {
			if c.foreign && rec.Kind == stream.Create && rec.Name == "big" {
				w.must(errors.Join(w.Files.WriteFile(c.target+"/foreign", nil, 0o644), w.Files.Sync()))
			}
		})
		_, err = stream.RestoreVolume(w.ctx, w.c, src, w.name, c.target, stream.RestoreOptions{CheckpointEvery: c.checkpoint})
		w.must(r.Close())
		if _, gone := w.Files.Stat(c.target); !errors.Is(err, ashlar.Quota) || errors.Is(gone, fs.ErrNotExist) == c.stays {
			w.t.Errorf("the restore to %s returns %v, and its target %v", c.target, err, gone)
		}
	}
	_, err := w.Files.Stat("limited/shared/foreign")
	w.must(err)
}
