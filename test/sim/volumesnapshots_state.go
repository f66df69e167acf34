package sim

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// stateBytes is how much of a file's data a fileState covers.
const stateBytes = 2*ashlar.ChunkSizeMin + history.BlockSize

// fileState is what a client can see of a file, a directory or a symbolic link, except for the access time.
type fileState struct {
	attr    ashlar.Attr
	xattrs  []string
	entries []string // of a directory
	target  string   // of a symbolic link
	data    []byte   // of a file
}

// fileStates has the states of files by their paths.
type fileStates map[string]fileState

// String returns a text that differs between any two states.
func (s fileState) String() string {
	return fmt.Sprintf("%+v, attributes %q, entries %q, target %q, data %s", s.attr, s.xattrs, s.entries, s.target, describeData(s.data))
}

// equalExcept reports whether two states are equal, apart from the bytes of the ignored blocks.
func (s fileState) equalExcept(other fileState, ignored func(off uint64) bool) bool {
	s.data = bytes.Clone(s.data)
	for off := 0; off < min(len(s.data), len(other.data)); off += history.BlockSize {
		if ignored(uint64(off)) {
			copy(s.data[off:min(off+history.BlockSize, len(s.data))], other.data[off:])
		}
	}
	return s.String() == other.String()
}

// describeData lists the first value and the checksum of each block that is not a hole.
func describeData(data []byte) string {
	text := fmt.Sprint(len(data), " bytes")
	for off := 0; off < len(data); off += history.BlockSize {
		if b := data[off:min(off+history.BlockSize, len(data))]; !bytes.Equal(b, zeros[:len(b)]) {
			text += fmt.Sprintf(", %v %08x at %d", history.Values(b[:min(len(b), 8)]), crc32.ChecksumIEEE(b), off)
		}
	}
	return text
}

// readData reads the beginning of a file of a size. It would notice a byte after the end.
func readData(f io.ReaderAt, size uint64) ([]byte, error) {
	data := make([]byte, min(size+1, stateBytes))
	n, err := f.ReadAt(data, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}

func readFileState(v *sdk.Volume, name string) (s fileState, err error) {
	info, err := v.Lstat(name)
	if err != nil {
		return s, err
	}
	s.attr = *info.Sys().(*ashlar.Attr)
	s.attr.Atime = 0
	switch s.attr.Type {
	case ashlar.TypeSymlink:
		s.target, err = v.ReadLink(name)
		return s, err
	case ashlar.TypeDir:
		var list []fs.DirEntry
		list, err = v.ReadDir(name)
		for _, e := range list {
			s.entries = append(s.entries, e.Name())
		}
	case ashlar.TypeFile:
		var f *sdk.File
		if f, err = v.OpenFile(name, os.O_RDONLY, 0); err == nil {
			s.data, err = readData(f, s.attr.Size)
			err = errors.Join(err, f.Close())
		}
	}
	if err != nil {
		return s, err
	}
	names, err := v.ListXattr(name)
	for _, attr := range names {
		value, getErr := v.GetXattr(name, attr)
		s.xattrs, err = append(s.xattrs, attr+"="+string(value)), errors.Join(err, getErr)
	}
	return s, err
}

// readTree reads a directory and everything below it.
func readTree(top string, read func(name string) (fileState, error)) (fileStates, error) {
	all := fileStates{}
	for names := []string{top}; len(names) > 0; names = names[1:] {
		state, err := read(names[0])
		if err != nil {
			return nil, err
		}
		all[names[0]] = state
		for _, e := range state.entries {
			names = append(names, path.Join(names[0], e))
		}
	}
	return all, nil
}

// difference describes a file that differs between two trees, or returns "". It ignores the attributes
// that differ between a snapshot and the live volume, and those that a rollback raises.
func (all fileStates) difference(other fileStates) string {
	kept := func(s fileState) string {
		a := &s.attr
		a.Inode, a.Gen, a.Flags, a.Project, a.Version, a.Ctime, a.Blocks = key.Live(a.Inode), 0, 0, 0, 0, 0, 0
		return s.String()
	}
	for _, name := range sortedKeys(all) {
		if a, b := kept(all[name]), kept(other[name]); a != b {
			return fmt.Sprintf("%s is\n%s\ninstead of\n%s", name, a, b)
		}
	}
	return ""
}
