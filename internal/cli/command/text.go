package command

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/report"
)

// CauseForAdmins replaces a message that may name a file.
const CauseForAdmins = "an admin can see the cause"

// Warn prints a warning to standard error.
func (inv *Invocation) Warn(text string) { fmt.Fprintf(inv.Err, "warning: %s\n", ashlar.Escaped(text)) }

// ExactSize writes a size without rounding it, and 0 as zero.
func ExactSize(n uint64, zero string) string {
	if n == 0 {
		return zero
	}
	units := []string{"", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return fmt.Sprint(n, units[0])
}

// OrNone returns s, or "none" if s is empty.
func OrNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// SayInTrash says how to get a deleted image or volume back.
func SayInTrash(inv *Invocation, t report.TrashStatus, restoreFlag string) {
	inv.Sayf("the trash keeps it for %s, unless its pool is short of space; to get it back: ashlar trash restore %s", TrashRetentionText(t.Retention), restoreFlag)
}

// TrashRetentionText formats the retention of a trash, and 0 as "off".
func TrashRetentionText(seconds float64) string {
	if seconds == 0 {
		return "off"
	}
	return SpanText(int64(seconds))
}

// OrWord returns s, or none if s is empty.
func OrWord(s, none string) string {
	if s == "" {
		return none
	}
	return s
}

// Count writes a number of things: "1 group", "3 groups".
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
