package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// isRefused reports whether a disk's node is running and the masters refuse the disk.
func (r *builder) isRefused(id ashlar.DiskID) bool {
	d := r.v.Disks[id]
	n := r.v.Nodes[d.Node]
	return n != nil && slices.ContainsFunc(r.Refused[n.Name], func(o RefusedDisk) bool { return o.UUID == d.UUID })
}

// refusals adds a problem for each refused disk.
func (r *builder) refusals() {
	for _, node := range slices.Sorted(maps.Keys(r.Refused)) {
		for _, d := range r.Refused[node] {
			t, name := topic{wire.ProblemDiskRefused, node + ":" + d.Path, node}, fmt.Sprintf("the disk %s on %s", d.Path, node)
			if known := r.v.DiskOf(d.UUID); known != nil {
				st := &wire.DiskStatus{ID: uint32(known.ID), Path: d.Path, Node: node}
				t, name = ofDisk(wire.ProblemDiskRefused, st), diskName(st)
			}
			r.problem(t, warning, fmt.Sprintf("the masters refuse %s: %s", name, d.Cause), d.Next)
		}
	}
}
