package drive

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/report"
)

// Encryption is the encryption at rest of a path or of a swap space.
type Encryption struct {
	Path   string
	State  string // such as report.LocationEncrypted
	Detail string
	// MountPoint is where the file system of an encrypted path is mounted, or that of a locked path is missing.
	MountPoint string
	// InMemory reports that the path is on a file system without storage. Its state is unknown.
	InMemory bool
}

// Survey examines the encryption of a machine. It reads the mount table once, and no block device.
type Survey struct {
	root     string
	sys      sysfs
	table    string
	expected []expectedMount
}

// NewSurvey examines the machine whose files are below root, which is "/" except in tests. The
// directories in wasEncrypted are known to be mount points of encrypted file systems.
func NewSurvey(root string, wasEncrypted []string) *Survey {
	s := &Survey{root: root, sys: sysfs(filepath.Join(root, "sys"))}
	s.table = s.read("/proc/self/mountinfo")
	s.expected = s.configuredMounts()
	for _, dir := range wasEncrypted {
		s.expected = append(s.expected, expectedMount{dir: dir})
	}
	return s
}

// read returns the content of a file, or nothing if it is missing or unreadable.
func (s *Survey) read(file string) string {
	b, _ := os.ReadFile(filepath.Join(s.root, file))
	return string(b)
}

// Path examines a file or directory, which need not exist.
func (s *Survey) Path(path string) Encryption {
	given, _ := filepath.Abs(path) // without a working directory, no mount is found
	resolved := resolve(s.root, given)
	m, ok := findMount(s.table, resolved)
	if !ok {
		return Encryption{Path: path, State: report.LocationUnknown, Detail: "the mount table does not list its file system"}
	}
	e, locked := s.locked(given, resolved, m)
	if !locked {
		e = s.fileSystem(m)
	}
	e.Path = path
	return e
}

func (s *Survey) fileSystem(m Mount) Encryption {
	var found cryptPaths
	for _, device := range s.sys.devices(m) {
		found.follow(device, stackMax)
	}
	for _, option := range m.Options { // the external log and the real-time section of XFS
		if name, device, _ := strings.Cut(option, "="); name == "logdev" || name == "rtdev" {
			found.follow(s.device(unescape(device)), stackMax)
		}
	}
	e := found.result("the drives under this " + m.Type + " file system cannot be found")
	e.InMemory = m.Type == "tmpfs" || m.Type == "ramfs"
	// A sandbox mounts parts of a file system on themselves. Other processes lack these mount points.
	for e.MountPoint = m.Dir; e.MountPoint != "/"; {
		parent, ok := findMount(s.table, filepath.Dir(e.MountPoint))
		if !ok || parent.Number != m.Number {
			break
		}
		e.MountPoint = parent.Dir
	}
	return e
}

// Swap examines the active swap spaces. It omits those that are only in memory.
func (s *Survey) Swap() (all []Encryption) {
	for line := range strings.Lines(s.read("/proc/swaps")) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		switch path := unescape(fields[0]); fields[1] {
		case "file":
			all = append(all, s.Path(path))
		case "partition":
			device := s.device(path)
			if strings.HasPrefix(filepath.Base(device), "zram") {
				backing := attribute(device, "backing_dev")
				if backing == "" || backing == "none" {
					continue
				}
				device = s.device(backing)
			}
			e := examineDevice(device)
			e.Path = path
			all = append(all, e)
		}
	}
	return all
}

// device returns the sysfs directory for the name of a device file.
func (s *Survey) device(file string) string {
	return s.sys.path("class/block", s.sys.kernelName(resolve(s.root, file)))
}

func examineDevice(dir string) Encryption {
	var found cryptPaths
	found.follow(dir, stackMax)
	return found.result("the drives under this device cannot be found")
}

// cryptTypes are the beginnings of the device-mapper UUIDs that cryptsetup gives to encrypted devices
// (dm_prepare_uuid in lib/libdevmapper.c). The types VERITY, INTEGRITY and SUBDEV need not encrypt.
var cryptTypes = []string{"CRYPT-LUKS1-", "CRYPT-LUKS2-", "CRYPT-PLAIN-"}

// cryptPaths collects the ends of the paths from block devices to their drives.
type cryptPaths struct {
	encrypted []string // the first dm-crypt device of a path
	plain     []string // the drive at the end of a path without one
	unknown   bool
}

func (p *cryptPaths) follow(link string, depth int) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth == 0 {
		p.unknown = true
		return
	}
	name := filepath.Base(dir)
	if exists(filepath.Join(dir, "partition")) {
		dir = filepath.Dir(dir)
	}
	uuid, lower := attribute(dir, "dm/uuid"), entries(filepath.Join(dir, "slaves"))
	switch {
	case slices.ContainsFunc(cryptTypes, func(prefix string) bool { return strings.HasPrefix(uuid, prefix) }):
		p.encrypted = append(p.encrypted, "/dev/mapper/"+attribute(dir, "dm/name"))
	case len(lower) > 0:
		for _, device := range lower {
			p.follow(device, depth-1)
		}
	case exists(filepath.Join(dir, "loop")) || exists(filepath.Join(dir, "dm")): // the data is in a file, or nowhere
		p.unknown = true
	default:
		p.plain = append(p.plain, "/dev/"+name)
	}
}

func (p *cryptPaths) result(whyUnknown string) Encryption {
	list := func(names []string) string {
		return clean(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "))
	}
	switch {
	case len(p.plain) > 0:
		return Encryption{State: report.LocationPlain, Detail: "no dm-crypt above " + list(p.plain)}
	case p.unknown || len(p.encrypted) == 0:
		return Encryption{State: report.LocationUnknown, Detail: whyUnknown}
	}
	return Encryption{State: report.LocationEncrypted, Detail: "on " + list(p.encrypted)}
}

// attribute returns the value of a sysfs file, or "" if the device lacks it.
func attribute(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.TrimSpace(string(b))
}

// kernelName returns the name in sysfs of a device file that is no symbolic link. Without udev, the
// files in /dev/mapper are missing or are devices of their own.
func (s sysfs) kernelName(file string) string {
	if name, ok := strings.CutPrefix(file, "/dev/mapper/"); ok {
		for _, dir := range entries(s.path("class/block")) {
			if attribute(dir, "dm/name") == name {
				return filepath.Base(dir)
			}
		}
	}
	return filepath.Base(file)
}

// linksMax limits the symbolic links in a path, as the kernel does.
const linksMax = 40

// Resolve follows the symbolic links in an absolute path. The path and the targets need not exist.
func Resolve(path string) string { return resolve("/", path) }

func resolve(root, path string) string {
	done := "/"
	for links := 0; path != ""; {
		var name string
		name, path, _ = strings.Cut(path, "/")
		next := filepath.Join(done, name)
		target, err := os.Readlink(filepath.Join(root, next))
		if err != nil || links == linksMax {
			done = next
			continue
		}
		if links++; filepath.IsAbs(target) {
			done = "/"
		}
		path = target + "/" + path
	}
	return done
}
