package chunkserver

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The file disks in the data directory has a line for each directory in which
// a disk of this node was once open:
//
//	# comment
//	5c1f0a9e-8d40-4f6e-9d7b-0c9d2b1f4a10 "/srv/ashlar"
//
// The UUID is the disk's, the path as in the configuration, quoted as in Go.
// An empty directory that has a line is a mount point whose disk is not
// mounted, and is not formatted: what it would become is a new disk on the
// wrong file system, while the old one counts as lost.
const (
	knownName  = "disks"
	knownMax   = 1 << 20 // bytes
	knownIntro = `# Directories in which a disk of this node was open, written by the node.
# An empty one is not mounted. To have a new disk begun there, remove its line
# and restart the node.
`
)

// known is what that file says.
type known struct {
	fs   vfs.FS
	name string

	mu    sync.Mutex        // held while the file is written
	disks map[string]string // UUIDs by path
	// damage is why the file could not be parsed. Then any directory may have had a line, so
	// none is formatted, and the file is left as it is until the awaited directories are open.
	damage  error
	awaited map[string]bool
}

func openKnown(fsys vfs.FS, dir string, disks []DiskConfig) (*known, error) {
	k := &known{fs: fsys, name: path.Join(dir, knownName), disks: map[string]string{}}
	f, err := fsys.Open(k.name)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.NewSectionReader(f, 0, knownMax))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	listed, err := parseKnown(string(b))
	if err == nil {
		k.disks = listed
		return k, nil
	}
	k.damage, k.awaited = ashlar.E("read list of disks", ashlar.Corrupt, k.name, err), map[string]bool{}
	for _, d := range disks {
		k.awaited[d.Path] = true
	}
	return k, nil
}

// parseKnown reads the lines of the file.
func parseKnown(text string) (map[string]string, error) {
	out := map[string]string{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		uuid, quoted, _ := strings.Cut(line, " ")
		p, err := strconv.Unquote(strings.TrimSpace(quoted))
		if err != nil || p == "" || uuid == "" {
			return nil, fmt.Errorf("line %d: %.100q: expected a UUID followed by a path in double quotes", n, line)
		}
		out[p] = uuid
	}
	return out, nil
}

// note has the file say that a disk is open in a directory.
func (k *known) note(dir string, d *chunkstore.Disk) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	uuid := chunkstore.FormatUUID(d.UUID())
	if k.disks[dir] == uuid {
		return nil
	}
	k.disks[dir] = uuid
	if delete(k.awaited, dir); len(k.awaited) > 0 {
		return nil
	}
	k.damage = nil
	text := knownIntro
	for _, p := range slices.Sorted(maps.Keys(k.disks)) {
		text += fmt.Sprintf("%s %q\n", k.disks[p], p)
	}
	return vfs.ReplaceFile(k.fs, k.name, []byte(text))
}

// missing is why an empty directory with a line is not formatted, nil if it
// has none.
func (k *known) missing(dir string) error {
	k.mu.Lock()
	uuid, damage := k.disks[dir], k.damage
	k.mu.Unlock()
	if damage != nil {
		return ashlar.E("open disk", ashlar.NotExist, dir, fmt.Errorf(
			"the directory is empty, so its disk may not be mounted; mount the disk, or, to format the directory as a new disk, correct or remove %s and restart the node: %w",
			k.name, damage))
	}
	if uuid == "" {
		return nil
	}
	return ashlar.E("open disk", ashlar.NotExist, dir, fmt.Errorf(
		"the directory is empty, but it previously contained disk %s; mount the disk, or, to format the directory as a new disk, remove its line from %s and restart the node",
		uuid, k.name))
}
