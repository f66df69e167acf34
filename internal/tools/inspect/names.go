package inspect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// LostFound is the directory for what has no name, below that of a rebuild.
const LostFound = "lost+found"

// File is a file put together from chunks.
type File struct {
	Inode  string `json:"inode"`
	Layer  string `json:"layer"`
	Volume string `json:"volume,omitempty"`
	Path   string `json:"path,omitempty"` // as the chunks say, possibly an old name
	// Place is where it is extracted to, relative to the output directory.
	Place string `json:"place"`
	// Why says why it is not under its name.
	Why   string  `json:"why,omitempty"`
	UID   uint32  `json:"uid"`
	GID   uint32  `json:"gid"`
	Mode  uint16  `json:"mode"`
	Size  uint64  `json:"size"`
	Mtime int64   `json:"mtime_ns"`
	Parts []*Part `json:"chunks"`
	// Absent counts chunks before the last that no disk has: holes of the file,
	// or lost with disks that are not here.
	Absent int `json:"chunks_absent"`
	// OnlyStale counts chunks that only disks have which were out of sync: the
	// file was cut, or they are all that is left. They are left out unless
	// asked for.
	OnlyStale int `json:"chunks_only_stale"`
	// OnlyStripes counts chunks that come from stripes alone, because their placement group has no
	// replica left. They lack any change since their encoding.
	OnlyStripes int `json:"chunks_only_stripes,omitempty"`
	// MissingDisks are the disks that were not scanned, and may have newer or further chunks of the file.
	MissingDisks []ashlar.DiskID `json:"disks_missing,omitempty"`
	// Result is set once it was extracted.
	Result *Result `json:"result,omitempty"`

	inode     ashlar.Inode
	layer     ashlar.LayerID
	chunkSize uint32
	skipped   []*Part // the chunks that OnlyStale counts
	// unwritten says that it is a clone, or was cloned, and nothing was written to
	// it since: all it has belongs to a layer below.
	unwritten bool
}

// MarshalJSON implements json.Marshaler: names stay apart whatever bytes they have.
func (f *File) MarshalJSON() ([]byte, error) {
	type fields File
	return json.Marshal(struct {
		*fields
		Path  ashlar.Name `json:"path,omitempty"`
		Place ashlar.Name `json:"place"`
	}{(*fields)(f), ashlar.Name(f.Path), ashlar.Name(f.Place)})
}

func newFile(l ashlar.LayerID) *File { return &File{layer: l, Layer: fmt.Sprintf("%x", uint64(l))} }

// Part is one chunk of a file.
type Part struct {
	Index uint32   `json:"index"`
	Group uint32   `json:"group"`
	Disk  string   `json:"disk"` // with the best replica
	Epoch uint64   `json:"epoch"`
	Disks []string `json:"disks"`
	Stale bool     `json:"stale,omitempty"`

	replicas []*chunkReplica
	// under are the chunks of the layers below that show where this one is absent,
	// the nearest first; borrowed is one of those itself.
	under    []*Part
	borrowed bool
}

// Files puts the chunks together to files and gives each a place. With stale,
// chunks count that only disks out of sync have. Of several layers of an inode
// the newest is the file; the others are what it was before it was emptied and
// go to lost+found.
func (s *Scan) Files(stale bool) []*File {
	byLayer := map[ashlar.LayerID]*File{}
	for id, replicas := range s.replicas {
		f := byLayer[id.layer]
		if f == nil {
			f = newFile(id.layer)
			byLayer[id.layer] = f
		}
		p := &Part{Index: id.index, replicas: replicas, Stale: !replicas[0].current}
		p.Group, p.Disk, p.Epoch = uint32(replicas[0].key.Group), replicas[0].disk.Dir, uint64(replicas[0].epoch)
		for _, c := range replicas {
			p.Disks = append(p.Disks, c.disk.Dir)
		}
		if p.Stale && !stale && replicas[0].orphan.IsZero() {
			f.skipped = append(f.skipped, p)
			continue
		}
		f.Parts = append(f.Parts, p)
	}
	s.stackUp(byLayer)
	var out []*File
	for _, f := range byLayer {
		if len(f.Parts) > 0 {
			f.describe()
			out = append(out, f)
		}
	}
	slices.SortFunc(out, func(a, b *File) int {
		switch {
		case a.inode != b.inode:
		case a.unwritten && b.unwritten:
			return cmp.Compare(a.layer, b.layer) // what was cloned goes on with the lower one
		case a.unwritten:
			return 1
		case b.unwritten:
			return -1
		}
		return cmp.Or(cmp.Compare(b.inode, a.inode), cmp.Compare(b.layer, a.layer))
	})
	giveNames(out)
	s.markMissingDisks(out)
	slices.SortFunc(out, func(a, b *File) int { return cmp.Compare(a.Place, b.Place) })
	return out
}

// Omitted returns the files that are missing from found, a result of Files, because all their chunks are
// only on out-of-sync disks. An older version of a found file is not missing.
func (s *Scan) Omitted(found []*File) []*File {
	has, newest := map[ashlar.LayerID]bool{}, map[ashlar.Inode]ashlar.LayerID{}
	for _, f := range found {
		has[f.layer] = true
		if f.inode != 0 && !f.unwritten { // an unwritten clone has the inode of its source
			newest[f.inode] = max(newest[f.inode], f.layer)
		}
	}
	return slices.DeleteFunc(s.Files(true), func(f *File) bool { return has[f.layer] || !f.unwritten && f.layer < newest[f.inode] })
}

// describe fills in what the chunks say of the file. Of those that know a name
// the one that was written or told last knows best. A chunk that was made by a cut
// of a clone has the origin of the chunk below: it knows no more than that.
func (f *File) describe() {
	slices.SortFunc(f.Parts, func(a, b *Part) int { return cmp.Compare(a.Index, b.Index) })
	var o wire.Origin
	known, told := 0, int64(math.MinInt64)
	for _, p := range f.Parts {
		c := p.replicas[0]
		f.chunkSize = c.size
		if !c.orphan.IsZero() {
			f.OnlyStripes++
		}
		if end := p.end(); end > 0 {
			f.Size = max(f.Size, offsetOf(&c.origin, c.size, p.Index, end-1)+1)
		}
		if p.borrowed && !f.unwritten {
			continue
		}
		for _, x := range p.replicas {
			knows := 0
			switch {
			case x.origin.Hint == "":
			case len(p.under) > 0 && p.under[0].replicas[0].origin == x.origin:
				knows = 1
			default:
				knows = 2
			}
			if x.current == c.current && (knows > known || knows == known && x.told >= told) {
				o, known, told = x.origin, knows, x.told
			}
		}
		f.Mtime = max(f.Mtime, c.mtime)
	}
	f.inode, f.Inode = o.Owner, fmt.Sprintf("%x", uint64(o.Owner))
	f.UID, f.GID, f.Mode = o.UID, o.GID, o.Mode
	f.Volume, f.Path, _ = strings.Cut(o.Hint, ":")
	if !strings.HasPrefix(f.Path, "/") { // cut off at the front
		f.Volume, f.Path = "", o.Hint
	} else if strings.HasPrefix(f.Path, "//") { // older mounts doubled the slash of the root
		f.Path = f.Path[1:]
	}
	last, found := f.Parts[len(f.Parts)-1].Index, map[uint32]bool{}
	for _, p := range slices.Concat(f.Parts, f.skipped) {
		if p.Index < last {
			found[p.Index] = true
		}
	}
	f.Absent, f.OnlyStale = int(last)-len(found), len(f.skipped)
}

// offsetOf returns where a byte of a chunk is in its file; see ashlar.Layout.
func offsetOf(o *wire.Origin, chunkSize, index, off uint32) uint64 {
	c, w, u := uint64(chunkSize), uint64(o.Width), uint64(o.Unit)
	if w <= 1 || u == 0 || u >= c || index < o.First {
		return uint64(index)*c + uint64(off)
	}
	rel, at := uint64(index-o.First), uint64(off)
	set, lane := rel/w, rel%w
	return uint64(o.First)*c + set*c*w + (at/u*w+lane)*u + at%u
}

// giveNames decides which file gets which place: of two that say they had one
// name, the younger inode. files are in descending order of inode and layer.
func giveNames(files []*File) {
	taken, dirs := map[string]bool{}, map[string]bool{}
	var last *File
	for _, f := range files {
		name, ok := placeOf(f)
		switch {
		case last != nil && last.inode == f.inode && f.unwritten:
			f.Why = "the file is a clone that was never written to, so no disk records its name"
		case last != nil && last.inode == f.inode:
			f.Why = "these are earlier contents of the file, from before it was emptied"
		case !ok:
			f.Why = "the chunks do not record the file's complete path"
		case taken[name] || dirs[name] || underFile(taken, name):
			f.Why = "a newer file has the same name"
		}
		last = f
		if f.Why != "" {
			f.Place = path.Join(LostFound, f.Inode+"."+f.Layer)
			if base := path.Base(f.Path); ok && base != "/" {
				f.Place += "." + base[max(0, len(base)-ashlar.NameMax/2):]
			}
			continue
		}
		f.Place = name
		taken[name] = true
		for d := path.Dir(name); d != "."; d = path.Dir(d) {
			dirs[d] = true
		}
	}
}

func underFile(taken map[string]bool, name string) bool {
	for d := path.Dir(name); d != "."; d = path.Dir(d) {
		if taken[d] {
			return true
		}
	}
	return false
}

// placeOf is volume/path, if that is a name which stays below the output.
func placeOf(f *File) (string, bool) {
	if f.Volume == "" || f.Volume == LostFound || strings.Contains(f.Volume, "/") || f.Volume == ".." || f.Volume == "." {
		return "", false
	}
	if f.Path == "/" || path.Clean(f.Path) != f.Path || strings.Contains(f.Path, "\x00") {
		return "", false
	}
	for _, part := range strings.Split(f.Path[1:], "/") {
		if part == "" || part == "." || part == ".." || len(part) > ashlar.NameMax {
			return "", false
		}
	}
	return f.Volume + f.Path, true
}
