package survival

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// describedMax bounds the files and the blocks of a description.
const describedMax = 20

// Describe lists the files that may have a block, one on each line, to explain a failed check.
func (t *Tracker) Describe(b Block) string {
	replicas, _ := t.read(t.disks(), []place{b.place}) // the check has failed already
	var text strings.Builder
	for _, r := range replicas {
		if (r.invalid || r.unreadable() != nil || len(replicas) <= describedMax) && text.Len() < 2<<10 {
			fmt.Fprintf(&text, "\n\t%v", r)
		}
	}
	return text.String()
}

func (r replica) String() string { return fmt.Sprintf("%v %s %v", r.disk, r.name, r.chunkFile) }

// String shows the CRC-32C of each block. If the block's record disagrees, its state and checksum follow.
func (c *chunkFile) String() string {
	var parts []string
	switch {
	case c.blocks == nil:
		return "{no file}"
	case c.chunkSize == 0:
		parts = append(parts, "invalid header")
	case c.invalid:
		parts = append(parts, "invalid record")
	}
	unreadable := c.unreadable()
	offsets := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(unreadable), maps.Keys(c.blocks)))))
	for _, off := range offsets[:min(len(offsets), describedMax)] {
		part, at := fmt.Sprintf("%d:%x", off, c.blocks[off].crc), off-dataStart(c.chunkSize)
		r, i := c.records[at/regionSize], max(at, 0)%regionSize/blockSize
		if state := r.state(int(i)); c.chunkSize != 0 && (state != stateData || slices.Contains(unreadable, off)) {
			part += fmt.Sprintf("(%s %x)", [...]string{"absent", "data", "zero", "lost"}[state], r.sums[i])
		}
		parts = append(parts, part)
	}
	return fmt.Sprintf("{%s, epoch %d}", strings.Join(parts, " "), c.records[0].epoch)
}
