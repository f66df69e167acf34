package wire

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The messages for the redundancy of pools, since 0.16.0.

// ChangePool is SetPool with a check for reduced redundancy. Answer: Empty.
//
//wire:message 1740 change
type ChangePool struct {
	SetPool
	// Force allows a change that reduces the redundancy of a pool in use.
	Force bool
	// Provisional says that Replicas and WriteMin are not an administrator's decision. They may then exceed the failure domains.
	Provisional bool
}

// GetInitialReplicas asks a master for the setting pool.replicas of its configuration. Answer: InitialReplicas.
//
//wire:message 1741
type GetInitialReplicas struct{}

// InitialReplicas answers GetInitialReplicas.
//
//wire:message 1742
type InitialReplicas struct {
	Replicas uint8 // 0 if the setting is absent
}

// With these settings, an acknowledged write is in two failure domains, even while a third is down.
const (
	SafeReplicas = 3
	SafeWriteMin = 2
)

// Redundancy is the settings of a pool that protect its data.
type Redundancy struct {
	Replicas, WriteMin uint8
	Domain             ashlar.Domain
}

// DefaultReplicas returns the number of replicas of a new pool whose disks span a number of failure domains.
func DefaultReplicas(domains int) uint8 {
	if domains == 0 { // the disks are yet to come
		return 2
	}
	return uint8(min(domains, SafeReplicas))
}

// Shortage returns why a pool whose disks span some failure domains cannot get the settings r, or "" if it can.
// lacking is the number of failure domains that the pool lacks already, so a pool can always be improved.
// A pool without any disk passes, because it may be created before its nodes join.
func (r Redundancy) Shortage(domains, lacking int) string {
	if domains == 0 || int(r.Replicas)-domains <= max(lacking, 0) {
		return ""
	}
	unit := r.Domain.String()
	if r.Domain == ashlar.DomainDisk {
		unit = "drive"
	}
	return fmt.Sprintf("%d replicas need %[1]d %[2]ss, but the pool's disks span only %[3]d; first add a disk of another %[2]s, or choose fewer replicas or another failure domain",
		r.Replicas, unit, domains)
}

// WithReplicas returns the settings with another number of replicas, and the write-min that follows from it.
// After a reduction, writes still continue when one replica fails.
func (r Redundancy) WithReplicas(n uint8) Redundancy {
	if n < r.Replicas {
		r.WriteMin = min(r.WriteMin, n-1)
	}
	r.Replicas, r.WriteMin = n, max(r.WriteMin, 1)
	if n >= SafeReplicas {
		r.WriteMin = max(r.WriteMin, SafeWriteMin)
	}
	return r
}

// Reduction describes the protection that a change to next removes. It returns "" if there is none.
func (r Redundancy) Reduction(next Redundancy) string {
	var effects []string
	if next.Replicas < r.Replicas {
		effects = append(effects, fmt.Sprintf("lowering replicas from %d to %d deletes replicas of the pool's data", r.Replicas, next.Replicas))
	}
	if next.WriteMin < r.WriteMin {
		effects = append(effects, fmt.Sprintf("lowering write-min from %d to %d lets the pool acknowledge writes that are on fewer disks", r.WriteMin, next.WriteMin))
	}
	if next.Domain < r.Domain && r.Replicas > 1 && next.Replicas > 1 {
		effects = append(effects, fmt.Sprintf("lowering the failure domain from %v to %v lets all replicas share one %[1]v", r.Domain, next.Domain))
	}
	return strings.Join(effects, ", and ")
}

// NeedsForce ends the text of a refusal that the request's Force would override. Only the text and the kind of
// an error cross the network.
const NeedsForce = "; to allow that, add --force"
