package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// ExportDirectory identifies the directory of an export, so that an export inside another can follow its
// directory through renames. The zero value means that the directory has not been found yet.
type ExportDirectory struct {
	Volume ashlar.VolumeID `json:"volume_id"` // volume that contains the directory
	Inode  ashlar.Inode    `json:"inode"`     // inode number, which a restore from the trash keeps
	// MovedFrom is the path that the export had before its directory was renamed. A new directory at that
	// path gets an export with the same rules.
	MovedFrom string `json:"moved_from,omitempty"`
}

// RelocateExports replaces all exports by the result of relocate, including their paths and their
// [Export.Directory]. It uses compare-and-swap, so it may call relocate more than once. The gateways call it
// when a directory has moved.
func RelocateExports(ctx context.Context, docs ashlar.DocumentStore, relocate func([]Export) []Export) error {
	return changeExports(ctx, docs, func(all map[string]*Export) error {
		var list []Export
		for _, source := range slices.Sorted(maps.Keys(all)) {
			list = append(list, *all[source])
		}
		clear(all)
		for _, e := range relocate(list) {
			if all[e.Source()] != nil {
				return ashlar.E("export", ashlar.Exist, e.Source(), nil)
			}
			all[e.Source()] = &e
		}
		return nil
	})
}
