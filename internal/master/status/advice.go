package status

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A disk leaves the cluster in two steps: it is drained, and then it is removed. The advice
// names only the step that can succeed now.

// lostDiskAdvice says how to give up a disk that is out of service.
func (r *report) lostDiskAdvice(id ashlar.DiskID) string {
	if slices.ContainsFunc(r.v.Groups, func(g *placement.Group) bool { return g.Index(id) >= 0 }) {
		return fmt.Sprintf("to replace the disk, first move its data to other disks: ashlar disk drain %d --wait", id)
	}
	return fmt.Sprintf("to replace the disk, remove it from the cluster: ashlar disk remove %d", id)
}

// drainedAdvice says how to remove an empty disk, and how to return it to service.
func (r *report) drainedAdvice(d *placement.Disk, st *wire.DiskStatus) string {
	undrain := fmt.Sprintf("ashlar disk undrain %d", d.ID)
	if !d.Drain {
		undrain = "ashlar node undrain " + st.Node
	}
	return fmt.Sprintf("to remove the disk: ashlar disk remove %d, then delete it from the node's ashlar.toml; to keep using it: %s", d.ID, undrain)
}
