// Package drive finds the drives under a directory, and reads their model, serial number and SMART
// state. It also finds dm-crypt above them. It uses the mount table, sysfs and the program smartctl.
//
// A dying drive can block any of these calls indefinitely. Callers must not wait for them in a
// request.
package drive

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mount is a mounted file system.
type Mount struct {
	Dir     string   // the mount point
	Root    string   // the directory of the file system that is mounted, which a bind mount chooses
	Number  string   // the device number as MAJOR:MINOR, which identifies the file system
	Type    string   // such as ext4
	Source  string   // such as /dev/sdb1
	Options []string // of the mount and of the file system
}

// Space names the free space that a file system uses. The datasets of one ZFS pool have the same name.
func (m Mount) Space() string {
	if m.Type == "zfs" {
		pool, _, _ := strings.Cut(m.Source, "/")
		return "zfs " + pool
	}
	return m.Number
}

// MountOf returns the file system that holds an existing directory.
func MountOf(dir string) (Mount, error) {
	path, err := filepath.Abs(dir)
	if err != nil {
		return Mount{}, err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return Mount{}, err
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return Mount{}, err
	}
	m, ok := findMount(string(table), path)
	if !ok {
		return Mount{}, fmt.Errorf("the mount table has no file system that holds %s", dir)
	}
	return m, nil
}

// MountAt returns the mount whose mount point is exactly an absolute path. It does not access that
// mount, so it also works if the file system hangs.
func MountAt(path string) (_ Mount, ok bool, _ error) {
	parent, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(path)))
	if os.IsNotExist(err) {
		return Mount{}, false, nil
	} else if err != nil {
		return Mount{}, false, err
	}
	path = filepath.Join(parent, filepath.Base(path))
	table, err := os.ReadFile("/proc/self/mountinfo")
	if m, _ := findMount(string(table), path); err == nil && m.Dir == path {
		return m, true, nil
	}
	return Mount{}, false, err
}

// findMount returns the innermost mount above a path, from a table in the format of
// proc_pid_mountinfo(5). Of several mounts on one directory, the last one is visible.
func findMount(table, path string) (found Mount, ok bool) {
	for _, m := range parseMounts(table) {
		if _, above := cutDir(path, m.Dir); above && len(m.Dir) >= len(found.Dir) {
			found, ok = m, true
		}
	}
	return found, ok
}

func parseMounts(table string) (all []Mount) {
	for line := range strings.Lines(table) {
		mount, fileSystem, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " - ")
		if a, b := strings.Split(mount, " "), strings.Split(fileSystem, " "); len(a) >= 6 && len(b) >= 3 {
			options := slices.Concat(strings.Split(a[5], ","), strings.Split(b[2], ","))
			all = append(all, Mount{Dir: unescape(a[4]), Root: unescape(a[3]), Number: a[2], Type: b[0], Source: unescape(b[1]), Options: options})
		}
	}
	return all
}

// cutDir returns the rest of a path that is dir or lies below it.
func cutDir(path, dir string) (rest string, ok bool) {
	return strings.CutPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

// Enclosing returns a directory and the directories above it in its own file system, under all names that
// the mounts of this machine give them. dir must be absolute, and have no symbolic links.
func Enclosing(dir string) ([]string, error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	return enclosing(string(table), dir), err
}

func enclosing(table, dir string) (dirs []string) {
	own, _ := findMount(table, dir)
	rest, _ := cutDir(dir, own.Dir)
	inside := filepath.Join(own.Root, rest)
	for _, m := range parseMounts(table) {
		rest, ok := cutDir(inside, m.Root)
		if !ok || m.Number != own.Number {
			continue
		}
		for name := filepath.Join(m.Dir, rest); ; name = filepath.Dir(name) {
			if visible, _ := findMount(table, name); visible.Number == m.Number { // another mount may cover it
				dirs = append(dirs, name)
			}
			if len(name) <= len(m.Dir) {
				break
			}
		}
	}
	return dirs
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7][0-7]`)

// unescape decodes the octal escapes of the mount table, such as \040 for a space.
func unescape(s string) string {
	return octalEscape.ReplaceAllStringFunc(s, func(escape string) string {
		n, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern matches only valid numbers
		return string([]byte{byte(n)})
	})
}
