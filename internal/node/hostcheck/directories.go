package hostcheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
	"github.com/ashlarfs/ashlar/report"
)

// freeMin is the free space below which a directory is reported. It is the smallest default reserve
// of a disk.
const freeMin = 1 << 30

// directory is a directory in which a node stores data.
type directory struct {
	path   string
	isDisk bool
	isNew  bool // the node has never run
}

// String names the directory with its purpose.
func (d directory) String() string {
	if d.isDisk {
		return "the disk directory " + d.path
	}
	return "the data directory " + d.path
}

func (h Host) directoryChecks() (checks []Check) {
	if h.Node == nil {
		return nil
	}
	dirs := []directory{{h.Node.Data, false, h.New}}
	for _, d := range h.Node.Disks {
		dirs = append(dirs, directory{d.Path, true, h.New})
	}
	for _, d := range dirs {
		checks = append(checks, Check{"directories", d.String(), d.check})
	}
	return append(checks, Check{"directories", "the file systems of the disks", h.checkSharing}, Check{"directories", "/dev/shm", checkSharedMemory})
}

func (d directory) check(_ context.Context, f *Findings) {
	path := d.path
	if encryption.ThisMachine().CheckUnlocked(path) != nil {
		return // checkEncryption reports it, and the test below would write
	}
	info, err := os.Stat(path)
	for errors.Is(err, fs.ErrNotExist) && !d.isDisk && d.isNew && path != filepath.Dir(path) { // `ashlar install` will create it
		path = filepath.Dir(path)
		info, err = os.Stat(path)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.Addf(Error, "mount its file system, or correct the path", "%s does not exist", d)
		return
	case err == nil && !info.IsDir():
		f.Addf(Error, "create a file system on the drive, mount it, and give the mount point as the path", "%s is not a directory", d)
		return
	}
	m, err := drive.MountOf(path)
	var space unix.Statfs_t
	if err == nil {
		err = unix.Statfs(path, &space)
	}
	if err != nil {
		f.Addf(Error, "check the permissions, and look for disk errors in the kernel log: journalctl -k", "cannot examine %s: %v", d, err)
		return
	}
	d.judgeMount(f, m)
	if root, err := drive.MountOf("/"); err == nil && d.isDisk && root.Number == m.Number {
		f.Addf(Warning, "to use a dedicated drive, mount it there or correct the path in ashlar.toml",
			"%s is on the root file system, so Ashlar's data can fill up the system disk", d)
	}
	free := space.Bavail * uint64(space.Bsize)
	if free < freeMin {
		f.Addf(Warning, "free some space, or use a larger file system", "%s has only %s free", d, config.FormatSize(free))
	}
	if space.Ffree < space.Files/50 {
		f.Addf(Warning, "delete files, or use a file system with more inodes", "%s has only %d free inodes", d, space.Ffree)
	}
	if err := tryWrite(path); errors.Is(err, fs.ErrPermission) {
		f.Addf(Warning, "run the check as the user that runs the node, or change the directory's owner", "this user cannot write to %s", d)
	} else if err != nil {
		f.Addf(Error, "check the mount options and the free space, and look for disk errors in the kernel log: journalctl -k", "cannot write to %s: %v", d, err)
	}
	if len(*f) == 0 {
		f.OKf("%s is on %s, with %s free", d, m.Type, config.FormatSize(free))
	}
}

// judgeMount applies the rules for file systems in docs/plan/requirements.md.
func (d directory) judgeMount(f *Findings, m drive.Mount) {
	const useTested = "use ext4, XFS or btrfs on a local drive"
	switch m.Type {
	case "ext4", "xfs", "btrfs":
	case "tmpfs", "ramfs":
		f.Addf(Error, useTested, "%s is on %s, which loses its contents at a reboot", d, m.Type)
	case "overlay":
		f.Addf(Warning, "mount a persistent volume there", "%s is on an overlay file system, which is usually deleted with its container", d)
	default:
		f.Addf(Warning, useTested, "%s is on %s, on which Ashlar is not tested", d, m.Type)
	}
	if slices.Contains(m.Options, "nobarrier") || slices.Contains(m.Options, "barrier=0") {
		f.Addf(Warning, "remove the mount option nobarrier", "%s is mounted without write barriers, so a power loss can destroy synced data", d)
	}
	for _, protected := range []string{"/usr/", "/boot/", "/etc/"} {
		if strings.HasPrefix(d.path, protected) {
			f.Addf(Warning, "use a directory under /srv or /var/lib", "%s is under %s, which the systemd unit makes read-only", d, protected)
		}
	}
}

// tryWrite writes and syncs a block in a file without a name, which a running node cannot notice.
func tryWrite(dir string) error {
	file, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return unix.Access(dir, unix.W_OK)
	}
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Write(make([]byte, 4096)); err != nil {
		return err
	}
	return file.Sync()
}

// checkSharing finds disks that share a file system.
func (h Host) checkSharing(_ context.Context, f *Findings) {
	first := map[string]string{}
	for _, d := range h.Node.Disks {
		m, err := drive.MountOf(d.Path)
		if err != nil {
			continue // the directory's own check reports it
		}
		if other, ok := first[m.Space()]; ok {
			f.Addf(Warning, "mount a separate drive on each directory",
				"the disk directories %s and %s are on the same file system, so they fail together and count as one failure domain", other, d.Path)
			continue
		}
		first[m.Space()] = d.Path
	}
}

func checkSharedMemory(_ context.Context, f *Findings) {
	if m, err := drive.MountOf("/dev/shm"); err != nil || m.Type != "tmpfs" {
		f.Addf(Note, "mount a tmpfs on /dev/shm", "/dev/shm is not a tmpfs, so the node recovers more slowly after a crash")
	}
}

func (h Host) driveChecks() (checks []Check) {
	if h.Node == nil {
		return nil
	}
	for _, d := range h.Node.Disks {
		checks = append(checks, Check{"drives", "the drives under " + d.Path, func(ctx context.Context, f *Findings) { checkDrives(ctx, f, d.Path) }})
	}
	return checks
}

func checkDrives(ctx context.Context, f *Findings, dir string) {
	m, err := drive.MountOf(dir)
	if err != nil {
		return // the directory's own check reports it
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout*3/4)
	defer cancel()
	for _, d := range m.Drives() {
		d, _ = drive.ReadSMART(ctx, d)
		what := fmt.Sprintf("%s is on drive %s, with the SMART state %s", dir, d, d.SMARTText())
		switch {
		case d.SMART == report.SMARTOK:
			f.OKf("%s", what)
		case d.SMART == report.SMARTFailing:
			f.Addf(Error, "replace the drive; if it holds data, `ashlar status` shows the steps", "%s", what)
		case d.SMART == report.SMARTWarning:
			f.Addf(Warning, "watch the values with `smartctl -a "+d.Device+"`, and replace the drive if they rise", "%s", what)
		case d.SMARTDetail == drive.NoSmartctl:
			f.Addf(Note, "to be warned of failing drives, install the package smartmontools", "%s", what)
		default:
			f.Addf(Note, "for the reason, run `smartctl -H "+d.Device+"` as root; virtual drives have no SMART state", "%s", what)
		}
	}
}
