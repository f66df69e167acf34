package siteconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/config"
)

const (
	// format is the version of the file's format. A file may omit it.
	format    = 1
	formatKey = "format"

	// FileMax is the size of the largest file, in bytes.
	FileMax = 256 << 20
)

// rawItem is an item as the TOML library decodes it.
type rawItem = map[string]any

// File is a parsed configuration file.
type File struct {
	tables rawItem
	items  map[string][]rawItem // by kind

	secretClients []string // see secretClientComment
	// oldExport says that a release before 0.16.0 has exported the file.
	oldExport bool
}

// MarshalJSON returns the contents of the file as JSON.
func (f *File) MarshalJSON() ([]byte, error) { return json.Marshal(f.tables) }

// Item is an item of a file as text.
type Item struct {
	Name     string // as from [Change.Item]
	Settings string
}

// Items returns the items in the order of their application.
func (f *File) Items() (all []Item) {
	for _, k := range kinds {
		for _, raw := range f.items[k.info().name] {
			name, _, _ := k.identify(raw) // Parse has checked it
			all = append(all, Item{(&Change{Kind: k.info().name, Name: name}).Item(), fmt.Sprint(raw)})
		}
	}
	return all
}

// Parse checks the syntax of a file, and the names and types of its settings. It reports all wrong
// items in one error of the kind ashlar.Invalid. name begins each line of the error.
func Parse(name string, text []byte) (*File, error) {
	if len(text) > FileMax {
		return nil, invalidError(fmt.Sprintf("%s: the file is larger than %d MiB", name, FileMax>>20))
	}
	// A policy of several lines must not change when an editor saves the file with CRLF.
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	tables, err := config.DecodeTables(name, text)
	if err != nil {
		return nil, err
	}
	f := &File{tables: tables, items: map[string][]rawItem{}, secretClients: parseSecretClients(text)}
	if version, given := f.tables[formatKey]; given && version != int64(format) {
		return nil, invalidError(fmt.Sprintf("%s: this release reads only %s = %d; use the release that wrote the file", name, formatKey, format))
	}
	var problems []string
	for _, key := range slices.Sorted(maps.Keys(f.tables)) {
		if key != formatKey {
			problems = append(problems, f.addItems(key)...)
		}
	}
	if len(problems) > 0 {
		return nil, invalidError(name + ": " + strings.Join(problems, "\n"+name+": "))
	}
	f.convertOldExport(text)
	return f, nil
}

// addItems adds the items of a top-level key, and returns their problems.
func (f *File) addItems(key string) (problems []string) {
	i := slices.IndexFunc(kinds, func(k section) bool { return k.info().name == key })
	if i < 0 {
		var known []string
		for _, k := range kinds {
			known = append(known, k.info().name)
		}
		return []string{unknownKey("section", key, known).Error()}
	}
	k := kinds[i]
	header, list := "[["+key+"]]", f.tables[key]
	if k.single() {
		header, list = "["+key+"]", []any{list}
	}
	wrongHeader := []string{fmt.Sprintf("%s must be written as %s", key, header)}
	elements, ok := list.([]any)
	if !ok {
		return wrongHeader
	}
	seen := map[string]bool{}
	for n, element := range elements {
		raw, ok := element.(rawItem)
		if !ok {
			return wrongHeader
		}
		name, id, err := k.identify(raw)
		if err == nil && seen[id] {
			err = errors.New("the file has this item twice")
		}
		switch seen[id] = true; {
		case err == nil:
			f.items[key] = append(f.items[key], raw)
		case k.single():
			problems = append(problems, fmt.Sprintf("%s: %v", header, err))
		case name == "":
			problems = append(problems, fmt.Sprintf("%s number %d: %v", header, n+1, err))
		default:
			problems = append(problems, fmt.Sprintf("%s %q: %v", key, name, err))
		}
	}
	return problems
}

func unknownKey(what, key string, known []string) error {
	if near := config.Nearest(key, known); near != "" {
		return fmt.Errorf("unknown %s %q; did you mean %q?", what, key, near)
	}
	return fmt.Errorf("unknown %s %q; expected one of %s", what, key, strings.Join(known, ", "))
}
