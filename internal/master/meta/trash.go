package meta

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// DeletePool deletes a pool together with its volumes in the trash. It writes nothing if it fails.
func DeletePool(tx Tx, now int64, name string) error {
	buffer := key.NewBuffer(tx)
	if err := namespace.EraseDeletedVolumes(buffer, now, name); err != nil {
		return err
	}
	if err := placement.DeletePool(buffer, name); err != nil {
		return err
	}
	buffer.Flush()
	return nil
}
