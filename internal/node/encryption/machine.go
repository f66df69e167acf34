// Package encryption finds out whether a node's storage is encrypted at rest, and keeps the node from
// writing to a location that is locked, or that lacks the required encryption.
//
// It never opens, formats or unlocks a device, and it handles no key.
package encryption

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
	"github.com/ashlarfs/ashlar/report"
)

// Machine examines the storage of a machine.
type Machine struct {
	root string // "/" except in tests
	// notes is a directory with an empty file for each mount point of an encrypted file system that
	// a node has used. It is outside the data directory, which may be locked itself.
	notes string
}

// ThisMachine returns the machine on which the process runs.
func ThisMachine() Machine {
	cache, err := config.CacheDir()
	if err != nil {
		return Machine{root: "/"}
	}
	return Machine{root: "/", notes: filepath.Join(cache, "encrypted-mounts")}
}

func (m Machine) survey() *drive.Survey {
	var dirs []string
	files, _ := os.ReadDir(m.notes) // a machine without encryption has none
	for _, f := range files {
		if dir, err := url.PathUnescape(f.Name()); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return drive.NewSurvey(m.root, dirs)
}

func (m Machine) noteOf(mountPoint string) string {
	return filepath.Join(m.notes, url.PathEscape(mountPoint))
}

// remember notes the mount point of an encrypted path. The path then counts as locked while nothing is
// mounted there, even if the system's configuration does not mention the mount.
func (m Machine) remember(e drive.Encryption) error {
	if e.State != report.LocationEncrypted || e.MountPoint == "/" || m.notes == "" {
		return nil
	}
	note := m.noteOf(e.MountPoint)
	if _, err := os.Stat(note); err == nil {
		return nil
	}
	if err := os.MkdirAll(m.notes, 0o755); err != nil {
		return err
	}
	return config.WriteFile(note, nil, 0o644)
}

// detail adds the note of a locked mount point, which an administrator must delete to stop using it.
func (m Machine) detail(e drive.Encryption) string {
	if e.State == report.LocationLocked && m.notes != "" {
		if _, err := os.Stat(m.noteOf(e.MountPoint)); err == nil {
			return e.Detail + " (noted in " + m.noteOf(e.MountPoint) + ")"
		}
	}
	return e.Detail
}

// UnlockAdvice is the next step for a locked location.
const UnlockAdvice = "unlock and mount the device, and check its key server; if the device is no longer used, delete its line in /etc/fstab or its mount unit, and any file in which it is noted"

// CheckUnlocked fails if one of the paths belongs on an encrypted file system that is not mounted.
func (m Machine) CheckUnlocked(paths ...string) error {
	s := m.survey()
	for _, path := range paths {
		if e := s.Path(path); e.State == report.LocationLocked {
			return m.lockedError(e)
		}
	}
	return nil
}

func (m Machine) lockedError(e drive.Encryption) error {
	return fmt.Errorf("%s is locked: %s; %s", e.Path, m.detail(e), UnlockAdvice)
}

// CheckKeyStorage fails unless a data directory, a secret file and the swap space are encrypted.
func (m Machine) CheckKeyStorage(data, secretFile string) error {
	for _, l := range m.Locations(&config.Serve{Data: data, SecretFile: secretFile}) {
		if l.State != report.LocationEncrypted {
			return fmt.Errorf("the cluster requires encryption at rest, but %v", l)
		}
	}
	return nil
}

// Locations examines all places where a node stores data.
func (m Machine) Locations(c *config.Serve) (all []report.StorageLocation) {
	add := func(kind string, e drive.Encryption) {
		l := report.StorageLocation{Node: c.Name, Kind: kind, Path: e.Path, State: e.State, Detail: m.detail(e)}
		if !slices.Contains(all, l) {
			all = append(all, l)
		}
	}
	s := m.survey()
	add(report.LocationData, s.Path(c.Data))
	if c.SecretFile != "" {
		if e := s.Path(c.SecretFile); !e.InMemory {
			add(report.LocationSecret, e)
		}
	}
	for _, d := range c.Disks {
		add(report.LocationDisk, s.Path(d.Path))
		if d.Catalog != "" {
			add(report.LocationCatalog, s.Path(d.Catalog))
		}
	}
	for _, e := range s.Swap() {
		add(report.LocationSwap, e)
	}
	return all
}

// RootIsPlain reports whether the root file system is known to lack encryption.
func (m Machine) RootIsPlain() bool { return m.survey().Path("/").State == report.LocationPlain }
