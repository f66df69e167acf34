package config

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

var nameRE = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ValidName tells whether s can name a node, pool or volume.
func ValidName(s string) bool { return nameRE.MatchString(s) }

// NameRule says in words what ValidName wants.
const NameRule = "a name must have 1 to 63 letters, digits, dots, dashes or underscores, and begin with a letter or digit"

// CompareNames orders names for display. Names that differ only in a trailing number are ordered by
// that number, so n2 comes before n10.
func CompareNames(a, b string) int {
	const digits = "0123456789"
	if len(a) != len(b) && strings.TrimRight(a, digits) == strings.TrimRight(b, digits) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}
