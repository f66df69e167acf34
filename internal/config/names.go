package config

import "strings"

// CompareNames orders names for display. Names that differ only in a trailing number are ordered by
// that number, so n2 comes before n10.
func CompareNames(a, b string) int {
	const digits = "0123456789"
	if len(a) != len(b) && strings.TrimRight(a, digits) == strings.TrimRight(b, digits) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}
