package blockdev

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// changed returns where in [off, end) an object may differ from another of thanSize bytes. Chunkservers
// can compare only the chunks that both layouts place in the same group.
func (d *Device) changed(ctx context.Context, ref, than *object.Ref, thanSize, off, end uint64) (runs [][2]uint64, err error) {
	common := min(max(object.CommonBytes(&ref.Layout, &than.Layout), off), end)
	if runs, err = d.o.Data.Changed(ctx, ref, than, off, common-off); err != nil || common == end {
		return runs, err
	}
	unknown := min(max(thanSize, common), end)
	added, err := d.o.Data.Data(ctx, ref, unknown, end-unknown)
	if err != nil {
		return nil, err
	}
	for _, r := range slices.Concat([][2]uint64{{common, unknown}}, added) {
		if last := len(runs) - 1; last >= 0 && runs[last][1] == r[0] {
			runs[last][1] = r[1]
		} else if r[0] < r[1] {
			runs = append(runs, r)
		}
	}
	return runs, nil
}
