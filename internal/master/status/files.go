package status

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// FilesNamed is the number of files that a problem names.
const FilesNamed = 5

// DamagedFiles lists the files that have one kind of damage.
type DamagedFiles struct {
	Files      []report.DamagedFile // only the first FilesNamed have names
	Incomplete bool                 // further files are affected
	Awaits     []ashlar.DiskID      // absent disks that may have valid copies
	Unnamed    bool                 // the caller may not see the names of all files
}

func (d *DamagedFiles) isEmpty() bool { return len(d.Files) == 0 && !d.Incomplete }

// text names the first files, and counts the others.
func (d *DamagedFiles) text() string {
	if d.Unnamed {
		return "some files"
	}
	var parts []string
	for _, f := range d.Files[:min(len(d.Files), FilesNamed)] {
		quoted := strconv.Quote(f.Text()) // a name may contain control characters
		parts = append(parts, wire.Clip(quoted[1:len(quoted)-1], ashlar.NameMax))
	}
	if more := len(d.Files) - FilesNamed; more > 0 {
		parts = append(parts, fmt.Sprintf("%d more files", more))
	}
	if d.Incomplete {
		parts = append(parts, "files that are not listed")
	}
	return strings.Join(parts, ", ")
}

// damagedFiles reports the files with unreadable or ambiguous blocks.
func (r *builder) damagedFiles() {
	if !r.Unreadable.isEmpty() {
		r.problem(topic{kind: wire.ProblemBlocksLost}, degraded, "blocks with no intact replica cannot be read in "+r.Unreadable.text(),
			r.unreadableAdvice())
	}
	if !r.Ambiguous.isEmpty() {
		r.problem(topic{kind: wire.ProblemBlocksAmbiguous}, warning, "a power loss or a salvage left blocks that may be partly written, outdated or damaged in "+r.Ambiguous.text(),
			"verify, restore or delete the files that `ashlar lost blocks` lists; to then end this warning: ashlar lost acknowledge --all")
	}
}

// unreadableAdvice names an absent disk, preferably an awaited one. Any other may keep a former replica (I-16).
func (r *builder) unreadableAdvice() string {
	for _, id := range slices.Concat(r.Unreadable.Awaits, r.v.DiskIDs()) {
		if d := r.v.Disks[id]; d != nil && !r.v.Serves(id) {
			st, _ := r.diskStatus(d)
			return fmt.Sprintf("bring back %s, which may have an intact copy; `ashlar lost blocks` lists the files; only if the disk is permanently lost: %s", diskName(&st), r.lostDiskAdvice(id))
		}
	}
	return lostBlocksAdvice
}
