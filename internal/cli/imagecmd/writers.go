package imagecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// fileID identifies a file under all its names.
type fileID struct{ device, inode uint64 }

// CheckUnused fails if a disk is mounted or open for writing. by is the result of FileWriters.
func CheckUnused(disk string, by map[fileID]string) error {
	id, err := identifyFile(disk)
	if err != nil {
		return err
	}
	if who := by[id]; who != "" {
		return cmderr.Hintf(command.Failf(ashlar.Busy, "cannot import %s: %s has the disk open for writing", disk, who), "stop that process or detach that device first; for tgtd, run `systemctl stop tgt`")
	}
	st, err := os.Stat(disk)
	if err != nil || st.Mode().Type() != os.ModeDevice {
		return err
	}
	f, err := os.OpenFile(disk, os.O_RDONLY|os.O_EXCL, 0) // O_EXCL fails if the block device is mounted
	if errors.Is(err, syscall.EBUSY) {
		return command.Failf(ashlar.Busy, "cannot import %s: the device is mounted, or is part of another device", disk)
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// FileWriters returns the writer of each file that is open for writing, as far as this user may see it.
func FileWriters() map[fileID]string {
	return byFileID(loopWriters(os.DirFS("/sys/block")), processWriters("/proc/[0-9]*"))
}

// byFileID merges maps whose keys are paths. It skips the paths that it cannot resolve.
func byFileID(byPath ...map[string]string) map[fileID]string {
	out := map[fileID]string{}
	for _, m := range byPath {
		for name, who := range m {
			if id, err := identifyFile(name); err == nil {
				out[id] = who
			}
		}
	}
	return out
}

// processWriters returns the processes that have a file open for writing, by the descriptor's path in /proc.
// It examines the process directories that match a pattern.
func processWriters(pattern string) map[string]string {
	out := map[string]string{}
	fds, _ := filepath.Glob(pattern + "/fd/*") // the pattern is right
	for _, fd := range fds {
		name, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(name, "/") {
			continue // closed meanwhile, or no file
		}
		process := filepath.Dir(filepath.Dir(fd))
		info, err := os.ReadFile(filepath.Join(process, "fdinfo", filepath.Base(fd)))
		if err != nil {
			continue
		}
		_, flags, _ := strings.Cut(string(info), "flags:")
		flags, _, _ = strings.Cut(strings.TrimSpace(flags), "\n")
		if n, err := strconv.ParseUint(flags, 8, 32); err != nil || int(n)&(os.O_WRONLY|os.O_RDWR) == 0 {
			continue
		}
		comm, _ := os.ReadFile(filepath.Join(process, "comm")) // its number does
		out[fd] = fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(comm)), filepath.Base(process))
	}
	return out
}

// loopWriters returns the writable loop devices by backing file. No process has those files open.
func loopWriters(sysBlock fs.FS) map[string]string {
	out := map[string]string{}
	devices, _ := fs.Glob(sysBlock, "loop*") // the pattern is right
	for _, device := range devices {
		file, err := fs.ReadFile(sysBlock, device+"/loop/backing_file")
		if readOnly, _ := fs.ReadFile(sysBlock, device+"/ro"); err == nil && string(readOnly) != "1\n" {
			out[strings.TrimSuffix(string(file), "\n")] = "/dev/" + device
		}
	}
	return out
}
