package key

import "github.com/ashlarfs/ashlar/internal/wire"

// The kinds of upgrades in partition 0, since 0.12.0.
const (
	KindCapability Kind = 0xa0 // the active capability
	KindNodeBuild  Kind = 0xa1 // name of a node -> its last known release
	KindMigrations Kind = 0xa2 // the number of migrations that have run, since 0.16.0
)

// Migrations is the number of migrations that have run.
func Migrations() []byte { return make0(KindMigrations, 0) }

// Capability is the highest capability that is in use.
func Capability() []byte { return make0(KindCapability, 0) }

// NodeBuild is the last known release of a node.
func NodeBuild(name string) []byte { return append(make0(KindNodeBuild, len(name)), name...) }

// ActiveCapability returns the highest capability that is in use, or 0.
func ActiveCapability(tx Tx) (wire.Capability, error) {
	n, _, err := LoadNumber(tx, Capability())
	return wire.Capability(n), err
}
