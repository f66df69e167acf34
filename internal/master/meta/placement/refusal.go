package placement

import (
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DiskOf returns the disk with a UUID, or nil.
func (v *View) DiskOf(uuid wire.UUID) *Disk { return v.diskByUUID(uuid) }

// OutdatedRefusal returns why Register refuses a known disk of a node as outdated, and what to do. The
// cause is empty if it does not.
func (v *View) OutdatedRefusal(node string, in *wire.DiskInfo) (cause, next string) {
	var host *Node
	for _, n := range v.Nodes {
		if n.Name == node {
			host = n
		}
	}
	_, err := v.claimDisks(&wire.Register{Name: node, Disks: []wire.DiskInfo{*in}}, host)
	if e := new(ashlar.Error); errors.As(err, &e) && e.Kind == ashlar.Fenced {
		cause, next, _ = strings.Cut(e.Err.Error(), "; ")
	}
	return cause, next
}
