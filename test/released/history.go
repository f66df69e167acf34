package released

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// History has the operations on a volume. Those on one file are in the order of their execution.
type History []Operation

// Operation is one change of a volume.
type Operation struct {
	Kind Kind `json:"kind"`
	// Name is a file in the volume's root, or a snapshot.
	Name    string  `json:"name"`
	Source  string  `json:"source,omitempty"`
	Offset  int64   `json:"offset,omitempty"`
	Length  int64   `json:"length,omitempty"`
	Outcome Outcome `json:"outcome"`
}

// Kind is the kind of an [Operation].
type Kind string

// The kinds of operations.
const (
	Write          Kind = "write"    // creates the file if necessary
	Truncate       Kind = "truncate" // to Length, and creates the file if necessary
	Clone          Kind = "clone"    // of Source
	Delete         Kind = "delete"
	CreateSnapshot Kind = "create-snapshot"
	DeleteSnapshot Kind = "delete-snapshot"
)

// Outcome says what the client learned about an [Operation]. Only the last operations on a file may be
// unsynced, and they must be writes of whole blocks. Each of their blocks may be lost.
type Outcome string

// The outcomes of operations.
const (
	Synced         Outcome = "synced"
	Acknowledged   Outcome = "acknowledged"
	Unacknowledged Outcome = "unacknowledged" // in flight, or failed
)

// Data returns the bytes of the write at an index. Each block names that index and its own number.
// The numbers repeat, so that the archives compress well.
func (o Operation) Data(index int) []byte {
	const period, lineSize = 61, 32
	var data []byte
	for at := o.Offset / ashlar.BlockSize * ashlar.BlockSize; at < o.Offset+o.Length; at += ashlar.BlockSize {
		line := fmt.Sprintf("%-*s\n", lineSize-1, fmt.Sprintf("write %d block %d", index, at/ashlar.BlockSize%period))
		data = append(data, strings.Repeat(line, ashlar.BlockSize/lineSize)...)
	}
	return data[o.Offset%ashlar.BlockSize:][:o.Length]
}

// Encode returns the content of a [HistoryFile].
func (h History) Encode() []byte {
	var text bytes.Buffer
	for _, o := range h {
		_ = json.NewEncoder(&text).Encode(o) // It has only strings and numbers.
	}
	return text.Bytes()
}

func parseHistory(text []byte) (h History, _ error) {
	for line := range bytes.Lines(text) {
		var o Operation
		if err := json.Unmarshal(line, &o); err != nil {
			return nil, err
		}
		h = append(h, o)
	}
	return h, nil
}

// Verify compares the files of a mounted volume and of its snapshots with the history.
func (h History) Verify(volume fs.FS) error {
	files, snapshots := h.replay()
	errs := []error{h.verifyDir(volume, ".", files), verifyNames(volume, snapshotsDir, snapshots)}
	for name, files := range snapshots {
		errs = append(errs, h.verifyDir(volume, path.Join(snapshotsDir, name), files))
	}
	return errors.Join(errs...)
}

const snapshotsDir = ".snapshots"

// fileHistories has, for each file, the indexes of the writes and truncations that made its content.
type fileHistories map[string][]int

func (h History) replay() (files fileHistories, snapshots map[string]fileHistories) {
	files, snapshots = fileHistories{}, map[string]fileHistories{}
	for i, o := range h {
		switch o.Kind {
		case Write, Truncate:
			files[o.Name] = append(slices.Clip(files[o.Name]), i)
		case Clone:
			files[o.Name] = files[o.Source]
		case Delete:
			delete(files, o.Name)
		case CreateSnapshot:
			snapshots[o.Name] = maps.Clone(files)
		case DeleteSnapshot:
			delete(snapshots, o.Name)
		}
	}
	return files, snapshots
}

func verifyNames[V any](volume fs.FS, dir string, want map[string]V) error {
	entries, err := fs.ReadDir(volume, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != snapshotsDir && !strings.HasPrefix(e.Name(), "@GMT-") { // the second name of a snapshot
			names = append(names, e.Name())
		}
	}
	if want := slices.Sorted(maps.Keys(want)); !slices.Equal(names, want) {
		return fmt.Errorf("the directory %s has %q, want %q", dir, names, want)
	}
	return nil
}

func (h History) verifyDir(volume fs.FS, dir string, files fileHistories) error {
	errs := []error{verifyNames(volume, dir, files)}
	for name, indexes := range files {
		name = path.Join(dir, name)
		got, err := fs.ReadFile(volume, name)
		if err == nil {
			err = h.verifyFile(got, indexes)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// verifyFile requires each block to have the content of its synced write or of a later one.
func (h History) verifyFile(got []byte, indexes []int) error {
	var synced []byte
	var maxSize int
	unsynced := map[int][][]byte{} // by offset
	for _, i := range indexes {
		o := h[i]
		start, end := int(o.Offset), int(o.Offset+o.Length)
		switch {
		case o.Outcome != Synced:
			for block := range slices.Chunk(o.Data(i), ashlar.BlockSize) {
				unsynced[start] = append(unsynced[start], block)
				start += len(block)
			}
			maxSize = max(maxSize, end)
		case o.Kind == Truncate:
			synced = resize(synced, end)
		default:
			synced = resize(synced, max(len(synced), end))
			copy(synced[start:], o.Data(i))
		}
	}
	if maxSize = max(maxSize, len(synced)); len(got) < len(synced) || len(got) > maxSize {
		return fmt.Errorf("the size is %d, want %d to %d", len(got), len(synced), maxSize)
	}
	synced = resize(synced, len(got))
	for at := 0; at < len(got); at += ashlar.BlockSize {
		end := min(at+ashlar.BlockSize, len(got))
		matches := func(want []byte) bool { return bytes.Equal(got[at:end], want) }
		if !matches(synced[at:end]) && !slices.ContainsFunc(unsynced[at], matches) {
			return fmt.Errorf("the block at %d is wrong: it begins with %.32q, and the synced one with %.32q", at, got[at:end], synced[at:end])
		}
	}
	return nil
}

// resize truncates b, or extends it with zeros.
func resize(b []byte, size int) []byte {
	return append(b[:min(len(b), size)], make([]byte, max(0, size-len(b)))...)
}
