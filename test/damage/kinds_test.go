//go:build integration

package damage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
)

// structure is a byte range of a file that has a meaning of its own.
type structure struct {
	name     string
	off, len int64
}

// kind is a kind of file or directory.
type kind struct {
	name    string
	pattern string // matches the whole path
	// structures lists the parts of a file. It is nil for a directory and for an empty file.
	structures func(*file) []structure
}

const (
	disk       = `/disk\d`
	groupDir   = disk + `/chunks/[0-9a-f]{8}`
	catalogDir = disk + `/catalog(\.mirror)?`
	storeDir   = `/data/master/store/db-\d+`

	chunkKind = "chunk"
)

// kinds lists every kind of file that a node stores, with the structures of docs/internals/format.
var kinds = []kind{
	{"disk", disk, nil},
	{"disk-identity", disk + `/disk`, withHeader},
	{"disk-identity-mirror", disk + `/disk\.mirror`, withHeader},
	{"disk-lock", disk + `/lock`, nil},
	{"marks", disk + `/marks`, journal},
	{"marks-mirror", disk + `/marks\.mirror`, journal},
	{"groups", disk + `/groups`, journal},
	{"groups-mirror", disk + `/groups\.mirror`, journal},
	{"catalog-log", disk + `/catalog\.log`, catalogLog},
	{"catalog-directory", catalogDir, nil},
	{"catalog-manifest", catalogDir + `/MANIFEST-\d+`, opaque},
	{"catalog-options", catalogDir + `/OPTIONS-\d+`, opaque},
	{"catalog-manifest-marker", catalogDir + `/marker\.manifest\..*`, nil},
	{"catalog-format-marker", catalogDir + `/marker\.format-version\..*`, nil},
	{"catalog-engine-log", catalogDir + `/\d+\.log`, opaque},
	{"catalog-table", catalogDir + `/\d+\.sst`, table},
	{"position", disk + `/position`, withHeader},
	{"inflight", disk + `/inflight`, inflight},
	{"chunks-directory", disk + `/chunks`, nil},
	{"group-directory", groupDir, nil},
	{"layer-directory", groupDir + `/[0-9A-F]{2}`, nil},
	{chunkKind, groupDir + `/[0-9A-F]{2}/[0-9a-f]{16}\.[0-9a-f]{8}`, chunk},
	{"backup-directory", disk + `/metadata-backups`, nil},
	{"backup", disk + `/metadata-backups/.*\.ashlar-metadata`, opaque},
	{"archive-directory", disk + `/metadata-log`, nil},
	{"archive-segment", disk + `/metadata-log/.*\.ashlar-log`, archiveSegment},

	{"data-directory", `/data`, nil},
	{"trust", `/data/trust`, pemBlocks},
	{"trust-mirror", `/data/trust\.mirror`, pemBlocks},
	{"history", `/data/history`, history},
	{"chunkserver-directory", `/data/chunkserver`, nil},
	{"chunkserver-identity", `/data/chunkserver/chunkserver`, withHeader},
	{"chunkserver-lock", `/data/chunkserver/chunkserver\.lock`, nil},
	{"disk-list", `/data/chunkserver/disks`, lines},

	{"master-directory", `/data/master`, nil},
	{"master-identity", `/data/master/MASTER`, withHeader},
	{"raft-directory", `/data/master/log`, nil},
	{"raft-identity", `/data/master/log/IDENTITY`, withHeader},
	{"raft-lock", `/data/master/log/LOCK`, nil},
	{"raft-checkpoints", `/data/master/log/snap`, nil},
	{"raft-segments", `/data/master/log/log`, nil},
	{"raft-segment", `/data/master/log/log/log-[0-9a-f]{16}\.wal`, segment},
	{"raft-spare-segment", `/data/master/log/log/(next|spare-.*)\.tmp`, opaque},
	{"store-directory", `/data/master/store`, nil},
	{"store-identity", `/data/master/store/IDENTITY`, withHeader},
	{"store-lock", `/data/master/store/LOCK`, nil},
	{"store-current", `/data/master/store/CURRENT`, lines},
	{"store-database", storeDir, nil},
	{"store-database-lock", storeDir + `/LOCK`, nil},
	{"store-manifest", storeDir + `/MANIFEST-\d+`, opaque},
	{"store-options", storeDir + `/OPTIONS-\d+`, opaque},
	{"store-manifest-marker", storeDir + `/marker\.manifest\..*`, nil},
	{"store-format-marker", storeDir + `/marker\.format-version\..*`, nil},
	{"store-log", storeDir + `/\d+\.log`, opaque},
	{"store-table", storeDir + `/\d+\.sst`, table},
}

// classify returns the paths of a tree by the name of their kind. It fails on a file whose
// structures are unknown.
func classify(t tree) (map[string][]string, error) {
	paths, known := map[string][]string{}, map[string]bool{}
	for _, k := range kinds {
		re := regexp.MustCompile("^" + k.pattern + "$")
		for _, name := range t.paths() {
			if re.MatchString(name) && (k.structures != nil || t[name].Size == 0) {
				paths[k.name], known[name] = append(paths[k.name], name), true
			}
		}
	}
	for _, name := range t.paths() {
		if !known[name] {
			return nil, fmt.Errorf("%s is a kind of file without a list of structures: add it to kinds in test/damage", name)
		}
	}
	return paths, nil
}

var fileHeader = structure{"header", 0, 64}

// ends returns the first and the last of a list of structures, and the middle one if asked to.
func ends(name string, all []structure, middle bool) (out []structure) {
	add := func(which string, i int) { out = append(out, structure{which + "-" + name, all[i].off, all[i].len}) }
	if len(all) > 0 {
		add("last", len(all)-1)
	}
	if len(all) > 1 {
		add("first", 0)
	}
	if len(all) > 2 && middle {
		add("middle", len(all)/2)
	}
	return out
}

// records returns the first and the last used record of a table.
func records(f *file, name string, off, end, size int64) []structure {
	var all []structure
	for _, at := range f.used(off, end, size) {
		all = append(all, structure{off: at, len: size})
	}
	return ends(name, all, false)
}

func withHeader(f *file) []structure {
	if f.Size == fileHeader.len {
		return []structure{fileHeader}
	}
	return []structure{fileHeader, {"body", fileHeader.len, f.Size - fileHeader.len}}
}

// journalFrames returns the first, middle and last of the frames that begin at off.
func journalFrames(f *file, off int64) []structure {
	var frames []structure
	for {
		n := int64(binary.LittleEndian.Uint32(f.read(off, 4)))
		if n == 0 {
			return ends("frame", frames, true)
		}
		frames = append(frames, structure{off: off, len: 16 + n})
		off += (16 + n + 7) &^ 7
	}
}

func journal(f *file) []structure {
	return append([]structure{fileHeader, {"nonce", 64, 12}, {"stamp", 80, 36}}, journalFrames(f, 512)...)
}

func catalogLog(f *file) []structure {
	return append([]structure{fileHeader, {"nonce", 64, 8}}, journalFrames(f, 72)...)
}

func inflight(f *file) []structure {
	const slots, horizons = 4096, 4096 + 8192*128
	out := []structure{fileHeader, {"name", 64, 16}, {"checksum", 128, 12}}
	out = append(out, records(f, "slot", slots, horizons, 128)...)
	return append(out, records(f, "horizon", horizons, f.Size, 32)...)
}

func chunk(f *file) []structure {
	const regions, data = 1152, 64 * kib // for chunks of up to 16 MiB
	out := []structure{fileHeader, {"chunk-header", 64, 64}, {"hint", 128, 32}, {"first-page", 0, pageSize}}
	out = append(out, records(f, "record", regions, data, 128)...)
	return append(out, records(f, "block", data, f.Size, pageSize)...)
}

func history(f *file) []structure {
	return append([]structure{fileHeader}, records(f, "record", 128, f.Size, 128)...)
}

func segment(f *file) []structure {
	const magic = 0x4c525341
	var frames []structure
	for off := int64(512); binary.LittleEndian.Uint32(f.read(off, 4)) == magic; {
		n := 32 + int64(binary.LittleEndian.Uint32(f.read(off+8, 4)))
		frames = append(frames, structure{off: off, len: n})
		off += (n + 511) &^ 511
	}
	return append([]structure{fileHeader, {"sequence", 64, 20}}, ends("frame", frames, true)...)
}

func archiveSegment(f *file) []structure {
	var frames []structure
	for off := fileHeader.len; ; {
		n := int64(binary.LittleEndian.Uint32(f.read(off, 4)))
		if n == 0 {
			return append([]structure{fileHeader}, ends("frame", frames, true)...)
		}
		frames = append(frames, structure{off: off, len: 8 + n})
		off += 8 + n
	}
}

// opaque is for compressed files and the storage engine's files. It takes the first, middle and last sector.
func opaque(f *file) []structure {
	var sectors []structure
	for _, off := range f.used(0, f.Size, sectorSize) {
		sectors = append(sectors, structure{off: off, len: min(sectorSize, f.Size-off)})
	}
	return ends("sector", sectors, true)
}

// table adds the blocks at the end of a sorted table: its index, its properties and its footer.
func table(f *file) []structure {
	const footer = 57
	return append(opaque(f), structure{"properties", max(0, f.Size-400), 64}, structure{"footer", f.Size - footer, footer})
}

// split returns the parts of a text file that each end with a match of the pattern.
func split(f *file, end string) (parts []structure) {
	var off int64
	for _, m := range regexp.MustCompile(end).FindAllIndex(f.read(0, f.Size), -1) {
		parts = append(parts, structure{off: off, len: int64(m[1]) - off})
		off = int64(m[1])
	}
	return parts
}

func lines(f *file) []structure { return ends("line", split(f, `\n`), false) }

func pemBlocks(f *file) []structure {
	blocks := split(f, `-----END .*\n`)
	for i := range blocks {
		blocks[i].name = fmt.Sprint("block-", i+1)
	}
	return blocks
}

// firstNonZero returns the index of the first byte from the middle of b on that is not zero, or
// else of the first such byte. A flipped bit there hits a field and not padding.
func firstNonZero(b []byte) int {
	for _, from := range []int{len(b) / 2, 0} {
		if rest := bytes.TrimLeft(b[from:], "\x00"); len(rest) > 0 {
			return len(b) - len(rest)
		}
	}
	return 0
}
