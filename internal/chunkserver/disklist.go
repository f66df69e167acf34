package chunkserver

import (
	"cmp"
	"encoding/hex"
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
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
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
//
// A prefix of the UUID overrides the configuration. Older releases take it for a part of the UUID.
const (
	addedPrefix   = "added:"   // the disk is opened although it is not configured
	removedPrefix = "removed:" // the disk is not opened although it may be configured

	diskListName  = "disks"
	diskListMax   = 1 << 20 // bytes
	diskListIntro = `# Directories in which a disk of this node was open, written by the node.
# An empty one counts as not mounted. To put a new disk there, run
# "ashlar disk replace" or "ashlar disk add".
`
)

// diskList is the content of that file.
type diskList struct {
	fs         vfs.FS
	name       string
	configured map[string]bool // by path

	mu    sync.Mutex        // held while the file is written
	disks map[string]string // UUIDs by path
	// damage is why the file could not be parsed. Then any directory may have had a line, so
	// none is formatted, and the file is left as it is until the awaited directories are open.
	damage  error
	awaited map[string]bool
}

func openDiskList(fsys vfs.FS, dir string, disks []DiskConfig) (*diskList, error) {
	k := &diskList{fs: fsys, name: path.Join(dir, diskListName), disks: map[string]string{}, configured: map[string]bool{}}
	for _, d := range disks {
		k.configured[d.Path] = true
	}
	f, err := fsys.Open(k.name)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.NewSectionReader(f, 0, diskListMax))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	listed, err := parseDiskList(string(b))
	if k.disks = listed; err == nil {
		return k, nil
	}
	k.damage, k.awaited = ashlar.E("read list of disks", ashlar.Corrupt, k.name, err), map[string]bool{}
	for _, d := range k.current(disks) {
		k.awaited[d.Path] = true
	}
	return k, nil
}

// parseDiskList returns the valid lines of the file, and an error for the first invalid one.
func parseDiskList(text string) (out map[string]string, invalid error) {
	out = map[string]string{}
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
			invalid = cmp.Or(invalid, fmt.Errorf("line %d: %.100q: expected a UUID followed by a path in double quotes", n, line))
			continue
		}
		out[p] = uuid
	}
	return out, invalid
}

// current applies the additions and removals to the configured disks.
func (k *diskList) current(configured []DiskConfig) []DiskConfig {
	k.mu.Lock()
	defer k.mu.Unlock()
	disks := slices.DeleteFunc(slices.Clone(configured), func(c DiskConfig) bool { return strings.HasPrefix(k.disks[c.Path], removedPrefix) })
	for _, p := range slices.Sorted(maps.Keys(k.disks)) {
		if strings.HasPrefix(k.disks[p], addedPrefix) && !k.configured[p] {
			disks = append(disks, DiskConfig{Path: p})
		}
	}
	return disks
}

// CurrentDisks returns the disks that a node opens: its configured disks, with the changes of
// `ashlar disk add`, `replace` and `remove`. It writes nothing.
func CurrentDisks(c *config.Serve) ([]config.Disk, error) {
	if !c.Chunkserver {
		return nil, nil
	}
	var configured []DiskConfig
	for _, d := range c.Disks {
		configured = append(configured, DiskConfig{Path: d.Path})
	}
	k, err := openDiskList(vfs.ReadOnly, path.Join(c.Data, DataDirName), configured)
	if err != nil {
		return c.Disks, err
	}
	var disks []config.Disk
	for _, d := range k.current(configured) {
		if i := slices.IndexFunc(c.Disks, func(o config.Disk) bool { return o.Path == d.Path }); i >= 0 {
			disks = append(disks, c.Disks[i])
		} else {
			disks = append(disks, config.Disk{Path: d.Path})
		}
	}
	return disks, k.damage
}

func withoutPrefix(uuid string) string {
	return strings.TrimPrefix(strings.TrimPrefix(uuid, addedPrefix), removedPrefix)
}

// isRemoved reports whether the disk that was last open in a directory was removed.
func (k *diskList) isRemoved(dir string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return strings.HasPrefix(k.disks[dir], removedPrefix)
}

// uuidAt returns the UUID of the disk that was last open in a directory.
func (k *diskList) uuidAt(dir string) (uuid wire.UUID, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	b, err := hex.DecodeString(strings.ReplaceAll(withoutPrefix(k.disks[dir]), "-", ""))
	return uuid, err == nil && copy(uuid[:], b) == len(uuid)
}

// writable fails if the file is damaged, and a disk in dir would therefore not be recorded.
func (k *diskList) writable(dir string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.awaited) == 1 && k.awaited[dir] || len(k.awaited) == 0 {
		return nil
	}
	return k.damage
}

// recordOpen records that a disk is open in a directory.
func (k *diskList) recordOpen(dir string, d *chunkstore.Disk) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.configured[dir] {
		return k.set(dir, chunkstore.FormatUUID(d.UUID()))
	}
	return k.set(dir, addedPrefix+chunkstore.FormatUUID(d.UUID()))
}

// retire records that the disk in a directory was removed.
func (k *diskList) retire(dir string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.set(dir, removedPrefix+withoutPrefix(k.disks[dir]))
}

// set changes the line of a directory. k.mu must be held.
func (k *diskList) set(dir, uuid string) error {
	if k.disks[dir] == uuid && k.damage == nil {
		return nil
	}
	next := maps.Clone(k.disks)
	next[dir] = uuid
	if delete(k.awaited, dir); len(k.awaited) == 0 {
		text := diskListIntro
		for _, p := range slices.Sorted(maps.Keys(next)) {
			text += fmt.Sprintf("%s %q\n", next[p], p)
		}
		if err := vfs.ReplaceFile(k.fs, k.name, []byte(text)); err != nil {
			return err
		}
		k.damage = nil
	}
	k.disks = next
	return nil
}

// missing returns why an empty directory must not be formatted, or nil if it is not listed.
func (k *diskList) missing(dir string) error {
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
		"the directory is empty, but it previously contained disk %s; mount the disk, or run `ashlar disk replace` to format the directory as a new disk",
		withoutPrefix(uuid)))
}
