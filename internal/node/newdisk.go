package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

func (n *Node) checkNewDisk(dir string, systemDisk bool) error {
	target, err := filepath.EvalSymlinks(dir)
	if err == nil && !filepath.IsAbs(dir) {
		err = errors.New("the path must be absolute")
	}
	if err == nil {
		err = n.encryption.Check(dir)
	}
	if err == nil {
		err = checkMounts(drive.MountOf, target, n.conf.Data, systemDisk)
	}
	if err == nil {
		err = n.files.checkNewDisk(n.currentConfig().Disks, dir)
	}
	if err != nil {
		return ashlar.E("add disk", ashlar.Invalid, dir, err)
	}
	return nil
}

// checkMounts fails if the node could not write to a directory after a restart, or if the directory
// looks like the mount point of a disk that is not mounted.
func checkMounts(mountOf func(string) (drive.Mount, error), dir, data string, systemDisk bool) error {
	// ProtectSystem=full spares a file system that is mounted later, but only until the service restarts.
	for _, top := range []string{"/usr", "/boot", "/efi", "/etc"} {
		if !strings.HasPrefix(dir+"/", top+"/") {
			continue
		}
		if m, err := mountOf(top); err == nil && slices.Contains(m.Options, "ro") {
			return fmt.Errorf("%s is read-only for the node, as the systemd unit makes it; mount the disk below /srv or /mnt", top)
		}
	}
	m, err := mountOf(dir)
	switch {
	case err != nil:
		return err
	case m.Type == "fuse.ashlar": // its writes would wait for each other
		return fmt.Errorf("the directory is on the Ashlar volume that is mounted at %s; use a local drive", m.Dir)
	case slices.Contains(m.Options, "ro"):
		return errors.New("the file system is read-only for the node; mount it for writing, and check the kernel log")
	case systemDisk || m.Dir == dir:
		return nil
	}
	for _, system := range []string{"/", data} {
		if other, err := mountOf(system); err == nil && other.Number == m.Number {
			return fmt.Errorf("the node sees no disk mounted there: the directory is on the same file system as %s; mount the disk, or add --system-disk to use that file system", system)
		}
	}
	return nil
}
