// Package release has the number of the release that this source tree belongs to.
package release

import "fmt"

// The parts of the number. scripts/version.sh reads these lines. CONTRIBUTING.md says when to raise it.
const (
	Major = 0
	Minor = 16
	Patch = 0
)

// Number returns the release number as text.
func Number() string { return fmt.Sprintf("%d.%d.%d", Major, Minor, Patch) }
