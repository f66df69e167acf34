package randomtree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// CheckClones checks that a full and an incremental stream for a backup give the same tree as a plain
// stream of the newer snapshot. It returns the number of their Clone records.
func CheckClones(ctx context.Context, c *client.Client, volume, from, to string) (clones int, err error) {
	send := func(from, to string, t replica, forBackup bool) error {
		src, err := stream.OpenVolume(ctx, c, volume, from, to)
		if err != nil {
			return err
		}
		if forBackup {
			src.ForBackup(nil)
		}
		t.addRoot(src.Header().Root)
		older := replica{}
		for ino, n := range t {
			older[ino] = &replicaInode{data: bytes.Clone(n.data)}
		}
		return errors.Join(src.Send(ctx, stream.Position{}, func(r *stream.Record) error {
			switch r.Kind {
			case stream.Unreadable:
				return ashlar.IO
			case stream.Clone:
				clones++
				return t.clone(r, older)
			default:
				return t.apply(r)
			}
		}), src.Close(ctx))
	}
	got, want := replica{}, replica{}
	if err := send("", from, got, true); err != nil {
		return clones, err
	}
	if err := errors.Join(send(from, to, got, true), send("", to, want, false)); err != nil {
		return clones, err
	}
	if !maps.Equal(got.describe(), want.describe()) {
		return clones, fmt.Errorf("%w: %s@%s is %v, and the streams with clones gave %v", ErrWrongStream, volume, to, want.describe(), got.describe())
	}
	return clones, nil
}

// clone applies a Clone record. older has the files as they were before the stream.
func (t replica) clone(r *stream.Record, older replica) error {
	original := t[r.Source]
	if r.Older {
		original = older[r.Source]
	}
	if t[r.Inode] == nil || original == nil || uint64(len(original.data)) != r.Size {
		return fmt.Errorf("%w: cannot make inode %d a clone of inode %d", ErrWrongStream, r.Inode, r.Source)
	}
	t[r.Inode].data = bytes.Clone(original.data)
	return nil
}
