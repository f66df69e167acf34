package drive

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/ashlarfs/ashlar/report"
)

const (
	// stackMax limits the layers of partitions, device-mapper and md devices above a drive.
	stackMax = 16
	// textMax limits the bytes of each text that comes from a drive or from smartctl.
	textMax = 200
)

// Drives returns the drives under a file system, without their SMART state. It returns none for a
// file system that has no block device of its own, such as tmpfs, ZFS or NFS.
func (m Mount) Drives() []report.Drive { return sysfs("/sys").drives(m) }

// sysfs is the directory on which sysfs is mounted.
type sysfs string

func (s sysfs) path(names ...string) string {
	return filepath.Join(append([]string{string(s)}, names...)...)
}

func (s sysfs) drives(m Mount) []report.Drive {
	var dirs []string
	for _, device := range s.devices(m) {
		dirs = append(dirs, wholeDevices(device, stackMax)...)
	}
	slices.Sort(dirs)
	var out []report.Drive
	for _, dir := range slices.Compact(dirs) {
		d := describe(dir)
		// With multipath, one drive has several devices.
		if d.Serial == "" || !slices.ContainsFunc(out, func(o report.Drive) bool { return o.Serial == d.Serial && o.Model == d.Model }) {
			out = append(out, d)
		}
	}
	return out
}

// devices returns the sysfs directories of the block devices that a file system uses directly.
func (s sysfs) devices(m Mount) []string {
	if m.Type != "btrfs" {
		return []string{s.path("dev/block", m.Number)}
	}
	// btrfs has an anonymous device number, and the mount table names only one of its devices.
	name := s.kernelName(Resolve(m.Source))
	for _, fileSystem := range entries(s.path("fs/btrfs")) {
		if devices := filepath.Join(fileSystem, "devices"); exists(filepath.Join(devices, name)) {
			return entries(devices)
		}
	}
	return nil
}

// wholeDevices follows a block device down through partitions and through stacked devices: LVM,
// dm-crypt, multipath and md. It returns the sysfs directories of the devices at the bottom.
func wholeDevices(link string, depth int) (out []string) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth == 0 {
		return nil
	}
	if exists(filepath.Join(dir, "partition")) {
		dir = filepath.Dir(dir)
	}
	lower := entries(filepath.Join(dir, "slaves"))
	if len(lower) == 0 {
		return []string{dir}
	}
	for _, device := range lower {
		out = append(out, wholeDevices(device, depth-1)...)
	}
	return out
}

// describe reads the identity of a whole device.
func describe(dir string) report.Drive {
	read := func(name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // each kind of device has only some of the files
		return string(b)
	}
	d := report.Drive{
		Device: "/dev/" + strings.ReplaceAll(filepath.Base(dir), "!", "/"),
		Model:  clean(read("device/model")),
		// The files are those of virtio, of NVMe and MMC, and of SCSI and SATA.
		Serial: cmp.Or(clean(read("serial")), clean(read("device/serial")), serialPage(read("device/vpd_pg80"))),
	}
	// The kernel gives every SATA drive the vendor ATA.
	if vendor := clean(read("device/vendor")); d.Model != "" && vendor != "ATA" {
		d.Model = clean(vendor + " " + d.Model)
	}
	return d
}

// serialPage decodes the SCSI VPD page 0x80, which has the serial number after a header of 4 bytes.
func serialPage(page string) string {
	if len(page) < 4 || page[1] != 0x80 {
		return ""
	}
	length := int(page[2])<<8 | int(page[3])
	return clean(page[4:min(len(page), 4+length)])
}

// clean turns text from a drive into one short printable line.
func clean(s string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(s, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	s = strings.Join(words, " ")
	return strings.ToValidUTF8(s[:min(len(s), textMax)], "")
}

// entries returns the paths in a directory, or nothing if it cannot be read.
func entries(dir string) (paths []string) {
	list, _ := os.ReadDir(dir)
	for _, e := range list {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	return paths
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
