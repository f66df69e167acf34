package oldstore

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
)

const (
	chunksName = "chunks"
	// directories is the number of directories of a group, and of the consecutive layers that share one.
	directories = 256
	// goneSuffix ends the name by which releases before 0.6.0 remember a missing file.
	goneSuffix = ".gone"
	// namesPage is the number of names that chunksIn requests at a time.
	namesPage = 1024
)

func directoryOf(l ashlar.LayerID) uint8 { return uint8(l / directories) }

func groupPath(group ashlar.PGID) string { return fmt.Sprintf("%s/%08x", chunksName, uint32(group)) }

// GroupDir returns the directory with the chunk files of a group.
func (d *Disk) GroupDir(group ashlar.PGID) string { return path.Join(d.config.Dir, groupPath(group)) }

// Name returns the name of a chunk's file in the disk's directory.
func (k Key) Name() string {
	return fmt.Sprintf("%s/%02X/%016x.%08x", groupPath(k.Group), directoryOf(k.Layer), uint64(k.Layer), k.Index)
}

// files returns the chunks that have a file in some directories of a group.
func (d *Disk) files(group ashlar.PGID, wanted func(directory uint8) bool) (keys []Key, err error) {
	dirs, err := d.config.list(groupPath(group))
	for _, dir := range dirs {
		if number, err := strconv.ParseUint(dir, 16, 8); err != nil || !wanted(uint8(number)) {
			continue
		}
		dir = path.Join(groupPath(group), dir)
		names, err := d.config.list(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			name = strings.TrimSuffix(name, goneSuffix)
			first, second, _ := strings.Cut(name, ".")
			layer, _ := strconv.ParseUint(first, 16, 64)
			index, _ := strconv.ParseUint(second, 16, 32)
			if k := (Key{group, ashlar.LayerID(layer), uint32(index)}); k.Name() == path.Join(dir, name) {
				keys = append(keys, k)
			}
		}
	}
	return keys, err
}

// chunksIn returns the chunks of all groups in some layers that have a file or a row.
func (d *Disk) chunksIn(ranges []layerRange) (keys []Key, err error) {
	var wanted [directories]bool
	for _, r := range ranges {
		for i := range min(r.last/directories-r.first/directories, directories) + 1 {
			wanted[directoryOf(r.first+i*directories)] = true
		}
	}
	if len(ranges) == 0 {
		return nil, nil
	}
	for _, group := range slices.Sorted(maps.Keys(d.Groups)) {
		files, err := d.files(group, func(directory uint8) bool { return wanted[directory] })
		keys = append(keys, files...)
		for _, r := range ranges {
			for from, more := (Key{Group: group, Layer: r.first}), true; more && err == nil && from.Layer <= r.last; {
				var page []Key
				page, err = d.Chunks(from, namesPage)
				if keys, more = append(keys, page...), len(page) == namesPage; more {
					from = page[namesPage-1]
				}
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(keys, func(k Key) bool { return !covers(ranges, k.Layer) }), nil
}
