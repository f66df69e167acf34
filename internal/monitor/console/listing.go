package console

import (
	"cmp"
	"context"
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
	// Measure, if set, adds up the files below a directory. With an error, it returns the sum so far.
	// It works only while the command runs.
	Measure func(context.Context) (uint64, error)
}

// fileRow is an entry of the directory that the browser shows.
type fileRow struct {
	File
	name    string
	implied bool // the command has listed only files below this directory
	sized   bool // Size is known
	partial bool // Size is a lower bound
}

// listing collects the entries of one directory. A file further down adds its size to the entry that contains it.
type listing struct {
	prefix    string // the directory, with a final slash
	recursive bool   // the command lists subdirectories too
	rows      []*fileRow
	dirs      map[string]*fileRow // the latest row of each subdirectory
	files     int
	words     []string // of the filter, in lower case
	full      bool     // entries beyond outputRowsMax were dropped
}

func newListing(dir, filter string, recursive bool) *listing {
	return &listing{prefix: strings.TrimSuffix(dir, "/") + "/", recursive: recursive, dirs: map[string]*fileRow{}, words: strings.Fields(strings.ToLower(filter))}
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
		l.keep(&fileRow{File: f, name: rest, sized: l.recursive || !f.Dir})
		return
	}
	dir := l.dirs[name]
	if dir == nil {
		dir = &fileRow{File: File{Path: l.prefix + name, Dir: true, Time: f.Time}, name: name, implied: true, sized: true}
		l.keep(dir)
	}
	dir.Size += f.Size
}

// keep adds a row if its name contains every word of the filter, and the listing is not full.
func (l *listing) keep(r *fileRow) {
	if slices.ContainsFunc(l.words, func(w string) bool { return !strings.Contains(strings.ToLower(r.name), w) }) {
		return
	}
	if l.full = len(l.rows) >= outputRowsMax; l.full {
		delete(l.dirs, r.name) // an earlier directory of this name must not get the contents
	} else if l.rows = append(l.rows, r); r.Dir {
		l.dirs[r.name] = r
	}
}

// measure gives a directory that was just added its size. It spends at most the remaining budget.
func (l *listing) measure(ctx context.Context, name string, budget *time.Duration) {
	r := l.dirs[name]
	if r == nil || r.Measure == nil || *budget <= 0 {
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, *budget)
	defer cancel()
	size, err := r.Measure(ctx)
	r.Size, r.sized, r.partial = size, true, err != nil
	*budget -= time.Since(began)
}

// sorted returns the rows in an order such as "size" or "-size". By default, directories come first.
func (l *listing) sorted(order string) []*fileRow {
	rows := l.rows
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
