//go:build integration

package applications

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// makeFiles makes a/1 to e/40, of up to 64 KB of text.
func makeFiles(dir string) error {
	for _, sub := range []string{"a", "b", "c", "d", "e"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			return err
		}
		for i := range 40 {
			var text strings.Builder
			for line := range (i + 1) * (i + 1) {
				fmt.Fprintf(&text, "line %d of %s/%d, which ends here\n", line, sub, i+1)
			}
			if err := os.WriteFile(filepath.Join(dir, sub, fmt.Sprint(i+1)), []byte(text.String()), 0o644); err != nil {
				return err
			}
		}
	}
	return nil
}

// tree describes every file below a directory, but those that match a pattern: with its
// attributes, and what is in it. Times from began on are when a program ran, and say nothing.
func tree(top string, apart []string, began time.Time) (map[string]string, error) {
	out := map[string]string{}
	return out, filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(top, path)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(apart, func(pattern string) bool { ok, _ := filepath.Match(pattern, name); return ok }) {
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		out[name], err = describe(path, began)
		return err
	})
}

func describe(path string, began time.Time) (string, error) {
	fi, err := os.Lstat(path)
	if err != nil {
		return "", err
	}
	st := fi.Sys().(*syscall.Stat_t)
	out := fmt.Sprintf("%v %d:%d", fi.Mode(), st.Uid, st.Gid)
	if fi.ModTime().Before(began.Add(-time.Minute)) {
		out += fi.ModTime().UTC().Format(" 2006-01-02T15:04:05.000000000")
	}
	xattrs, err := attributes(path)
	if err != nil {
		return "", err
	}
	out += xattrs
	switch {
	case fi.Mode().IsRegular():
		b, err := os.ReadFile(path)
		return out + fmt.Sprintf(" links=%d size=%d %.8x", st.Nlink, fi.Size(), sha256.Sum256(b)), err
	case fi.Mode()&fs.ModeSymlink != 0:
		to, err := os.Readlink(path)
		return out + " -> " + to, err
	case fi.Mode()&fs.ModeDevice != 0:
		return out + fmt.Sprintf(" device=%x", st.Rdev), nil
	}
	return out, nil
}

// attributes are the extended ones, access control lists among them.
func attributes(path string) (string, error) {
	names := make([]byte, 64<<10) // the most there is (xattr(7))
	n, err := unix.Llistxattr(path, names)
	if err != nil {
		return "", fmt.Errorf("listxattr %s: %w", path, err)
	}
	all := strings.Fields(strings.ReplaceAll(string(names[:n]), "\x00", " "))
	slices.Sort(all)
	var out strings.Builder
	for _, name := range all {
		value := make([]byte, 64<<10)
		n, err := unix.Lgetxattr(path, name, value)
		if err != nil {
			return "", fmt.Errorf("getxattr %s of %s: %w", name, path, err)
		}
		fmt.Fprintf(&out, " %s=%q", name, value[:n])
	}
	return out.String(), nil
}

// unlikeIn tells where a tree is not the wanted one.
func unlikeIn(want, got map[string]string) (out []string) {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if _, there := got[name]; !there {
			out = append(out, name+" is missing")
		} else if got[name] != want[name] {
			out = append(out, fmt.Sprintf("%s is\n\t%s, want\n\t%s", name, got[name], want[name]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if _, there := want[name]; !there {
			out = append(out, name+" should not be there")
		}
	}
	return out
}
