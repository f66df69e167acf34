package drive

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
	"github.com/ashlarfs/ashlar/report"
)

// expectedMount is a file system that belongs on a directory.
type expectedMount struct {
	dir    string
	source string
	file   string // that configures the mount; "" for a directory that was seen encrypted
}

// configuredMounts returns the mounts of fstab(5) and of the administrator's systemd.mount(5) units.
func (s *Survey) configuredMounts() (all []expectedMount) {
	for _, fields := range tableRows(s.read("/etc/fstab")) {
		all = append(all, expectedMount{dir: unescape(fields[1]), source: unescape(fields[0]), file: "/etc/fstab"})
	}
	const units = "/etc/systemd/system"
	for _, unit := range entries(filepath.Join(s.root, units)) {
		if !strings.HasSuffix(unit, ".mount") {
			continue
		}
		e := expectedMount{file: filepath.Join(units, filepath.Base(unit))}
		for line := range strings.Lines(s.read(e.file)) {
			switch key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) {
			case "What":
				e.source = strings.TrimSpace(value)
			case "Where":
				e.dir = strings.TrimSpace(value)
			}
		}
		all = append(all, e)
	}
	return all
}

// tableRows returns the fields of the entries of fstab or crypttab.
func tableRows(text string) (rows [][]string) {
	for line := range strings.Lines(textenc.Decode(text)) {
		if fields := strings.Fields(line); len(fields) >= 2 && !strings.HasPrefix(fields[0], "#") {
			rows = append(rows, fields)
		}
	}
	return rows
}

// locked reports whether a path belongs on an encrypted file system that is not mounted. The path is
// now on the file system m. Its content does not count, because a mount often hides an old copy.
func (s *Survey) locked(given, resolved string, m Mount) (_ Encryption, ok bool) {
	for _, e := range s.expected {
		// Other mount points are not resolved, because they may belong to a server that hangs.
		if !filepath.IsAbs(e.dir) || !isWithin(given, e.dir) && !isWithin(resolved, e.dir) {
			continue
		}
		dir := resolve(s.root, e.dir)
		if mounted := len(m.Dir) > len(dir) || m.Dir == dir && m.Type != "autofs"; mounted || !isWithin(resolved, dir) {
			continue
		}
		if e.file == "" {
			return Encryption{State: report.LocationLocked, Detail: "the encrypted file system on " + dir + " is not mounted", MountPoint: dir}, true
		}
		if s.mayBeEncrypted(e.source) {
			return Encryption{State: report.LocationLocked, Detail: clean(e.source) + " from " + e.file + " is not mounted on " + dir, MountPoint: dir}, true
		}
	}
	return Encryption{}, false
}

func isWithin(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(filepath.Clean(dir), "/")+"/")
}

// deviceTags maps the tags of fstab to the directories of udev's links.
var deviceTags = map[string]string{"UUID": "by-uuid", "LABEL": "by-label", "PARTUUID": "by-partuuid", "PARTLABEL": "by-partlabel", "ID": "by-id"}

// mayBeEncrypted judges the source of a mount. A locked device hides the volumes and file systems in
// it, so any missing source counts on a machine that uses LUKS.
func (s *Survey) mayBeEncrypted(source string) bool {
	if tag, value, _ := strings.Cut(source, "="); deviceTags[tag] != "" {
		source = filepath.Join("/dev/disk", deviceTags[tag], strings.Trim(value, `"'`))
	}
	if !filepath.IsAbs(source) || strings.HasPrefix(source, "//") { // a network or memory file system
		return false
	}
	if strings.HasPrefix(source, "/dev/") {
		if state := examineDevice(s.device(source)).State; state != report.LocationUnknown {
			return state == report.LocationEncrypted
		}
	}
	return s.usesLUKS()
}

func (s *Survey) usesLUKS() bool {
	const database = "/run/udev/data" // the file of a block device is bMAJOR:MINOR
	return len(tableRows(s.read("/etc/crypttab"))) > 0 || slices.ContainsFunc(entries(filepath.Join(s.root, database)), func(file string) bool {
		name := filepath.Base(file)
		return name[0] == 'b' && strings.Contains(s.read(filepath.Join(database, name)), "E:ID_FS_TYPE=crypto_LUKS\n")
	})
}
