package file

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// comparer is the part of object.Store that compares objects.
type comparer interface {
	Changed(ctx context.Context, ref, than *Ref, off, n uint64) ([][2]uint64, error)
	Data(ctx context.Context, ref *Ref, off, n uint64) ([][2]uint64, error)
}

// Differences returns the ranges within [off, end) in which two files may differ, as sorted pairs of
// start and end. Both files must be in snapshots, and at least end bytes long.
func (fs *FS) Differences(ctx context.Context, a, b ashlar.Inode, off, end uint64) ([][2]uint64, error) {
	store, ok := fs.o.Data.(comparer)
	if !ok {
		return [][2]uint64{{off, end}}, nil
	}
	locate := func() (refs [2]Ref, err error) {
		for i, ino := range []ashlar.Inode{a, b} {
			var e wire.Entry
			expires := fs.o.Clock.Now().Add(fs.o.ObjectLifetime)
			if err := fs.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetAttr{Inode: ino}, &e); err != nil {
				return refs, err
			}
			refs[i] = Ref{Object: e.Object, Owner: ino, Expires: expires}
		}
		return refs, nil
	}
	refs, err := locate()
	for pause := background.NewBackoff(); err == nil; err = fs.work.Pause(ctx, &pause) {
		runs, err := compareObjects(ctx, store, &refs[0], &refs[1], off, end)
		stale := errors.Is(err, ashlar.WrongGeneration)
		if err != nil && !stale {
			return nil, err
		}
		// Deleting another snapshot merges layers. The answer holds only if neither file has moved.
		before := refs
		if refs, err = locate(); err != nil {
			return nil, err
		}
		if !stale && refs[0].Layer == before[0].Layer && refs[1].Layer == before[1].Layer {
			return runs, nil
		}
	}
	return nil, err
}

// compareObjects asks the chunkservers to compare the part that both layouts place in the same groups.
// Beyond that part, the files may differ wherever either has data.
func compareObjects(ctx context.Context, store comparer, a, b *Ref, off, end uint64) (runs [][2]uint64, err error) {
	limit := func(r *Ref) uint64 {
		if r.Layer == 0 || len(r.Layout.Segments) == 0 {
			return 0
		}
		if r.Layout.Limit == 0 {
			return end
		}
		return min(end, uint64(r.Layout.Limit)*uint64(r.Layout.ChunkSize))
	}
	common := max(off, min(object.CommonBytes(&a.Layout, &b.Layout), limit(a), limit(b)))
	if common > off && a.Layer != b.Layer {
		if runs, err = store.Changed(ctx, a, b, off, common-off); err != nil {
			return nil, err
		}
	}
	for _, r := range []*Ref{a, b} {
		if limit(r) > common {
			data, err := store.Data(ctx, r, common, limit(r)-common)
			if err != nil {
				return nil, err
			}
			runs = append(runs, data...)
		}
	}
	slices.SortFunc(runs, func(x, y [2]uint64) int { return cmp.Compare(x[0], y[0]) })
	var merged [][2]uint64
	for _, r := range runs {
		if last := len(merged) - 1; last >= 0 && r[0] <= merged[last][1] {
			merged[last][1] = max(merged[last][1], r[1])
		} else {
			merged = append(merged, r)
		}
	}
	return merged, nil
}
