package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
)

// File is a file or directory that a command lists for the file browser.
type File struct {
	Path        string // absolute, in its volume
	Dir, Link   bool
	Mode, Owner string
	Size        uint64    // 0 for a directory
	Time        time.Time // of the last change, or of the deletion
	ID          uint64    // of an entry in the trash
}

// fileRow is an entry of the directory that the browser shows.
type fileRow struct {
	File
	name    string
	implied bool // the command has listed only files below this directory
	sized   bool // Size is known
}

// listing collects the entries of one directory. A file further down adds its size to the entry that contains it.
type listing struct {
	prefix    string // the directory, with a final slash
	recursive bool   // the command lists subdirectories too
	rows      []*fileRow
	dirs      map[string]*fileRow // the latest row of each subdirectory
	files     int
}

func newListing(dir string, recursive bool) *listing {
	return &listing{prefix: strings.TrimSuffix(dir, "/") + "/", recursive: recursive, dirs: map[string]*fileRow{}}
}

// add takes a file. A directory must come before its contents. That holds for the trash too, which
// lists the newest deletion first.
func (l *listing) add(f File) {
	l.files++
	rest, _ := strings.CutPrefix(f.Path, l.prefix)
	if rest == "" || rest == f.Path {
		return // the directory itself
	}
	name, below, _ := strings.Cut(rest, "/")
	if below == "" || name == "" || name == "." || name == ".." { // the key of an S3 object need not be a valid path
		row := &fileRow{File: f, name: rest, sized: l.recursive || !f.Dir}
		if l.rows = append(l.rows, row); f.Dir {
			l.dirs[rest] = row
		}
		return
	}
	dir := l.dirs[name]
	if dir == nil {
		dir = &fileRow{File: File{Path: l.prefix + name, Dir: true, Time: f.Time}, name: name, implied: true, sized: true}
		l.rows, l.dirs[name] = append(l.rows, dir), dir
	}
	dir.Size += f.Size
}

// matching returns the rows whose names contain every word of a filter, in an order such as "size"
// or "-size". By default, directories come first.
func (l *listing) matching(filter, order string) []*fileRow {
	words := strings.Fields(strings.ToLower(filter))
	rows := slices.DeleteFunc(l.rows, func(r *fileRow) bool {
		return slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(strings.ToLower(r.name), w) })
	})
	column, descending := strings.CutPrefix(order, "-")
	slices.SortFunc(rows, func(a, b *fileRow) (first int) {
		switch {
		case column == "size":
			first = cmp.Compare(a.Size, b.Size)
		case column == "time":
			first = a.Time.Compare(b.Time)
		case a.Dir && !b.Dir:
			first = -1
		case b.Dir && !a.Dir:
			first = 1
		}
		if first != 0 {
			return first
		}
		return cmp.Or(config.CompareNames(a.name, b.name), strings.Compare(a.name, b.name), cmp.Compare(b.ID, a.ID))
	})
	if descending {
		slices.Reverse(rows)
	}
	return rows
}
