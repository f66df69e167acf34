package dataloss

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// searchSteps is the number of records that one page of a search reads.
	searchSteps = 32768
	// listMax is the number of files in one page of a stored list.
	listMax = 256
)

// fate is the state of the data in a group.
type fate uint8

const (
	intact fate = iota
	unavailable
	lost
	outdated
)

// Search returns a page of the files that use some groups, or are in cold. It leaves out files without a name.
// cold may be nil.
func Search(tx key.Tx, groups []ashlar.PGID, cold *ColdFiles, cursor []byte) (*wire.AffectedPage, error) {
	fates := map[ashlar.PGID]fate{}
	for _, g := range groups {
		fates[g] = unavailable
	}
	page, err := search(tx, fates, cold, cursor)
	if err != nil {
		return nil, err
	}
	page.Files = slices.DeleteFunc(page.Files, func(f report.AffectedFile) bool { return f.Type == report.NameNone })
	return page, nil
}

// Search returns the next page for AddPage.
func (r *Record) Search(tx key.Tx) (*wire.AffectedPage, error) {
	fates := map[ashlar.PGID]fate{}
	for _, g := range r.Groups {
		if fates[g.ID] = lost; g.Older != 0 {
			fates[g.ID] = outdated
		}
	}
	return search(tx, fates, nil, r.Cursor)
}

func search(tx key.Tx, fates map[ashlar.PGID]fate, cold *ColdFiles, cursor []byte) (*wire.AffectedPage, error) {
	// The size of a file is no test: a client may have written beyond it and not reported that yet.
	affected := func(i *namespace.Inode) bool {
		return len(cold.groups(i)) > 0 || slices.ContainsFunc(i.Object.Layout.Segments, func(s ashlar.Segment) bool {
			return slices.ContainsFunc(s.Groups, func(g ashlar.PGID) bool { return fates[g] != intact })
		})
	}
	found, next, scanned, err := filescan.Scan(tx, cursor, searchSteps, affected)
	page := &wire.AffectedPage{Next: next, Scanned: scanned}
	for _, f := range found {
		a := &f.Inode.Attr
		n := bytesByFate(&f.Inode.Object.Layout, a.Size, withUnavailable(fates, cold.groups(f.Inode)))
		page.Files = append(page.Files, report.AffectedFile{
			FileName: f.Name, Inode: a.Inode, Size: a.Size, Unavailable: n[unavailable], Lost: n[lost], Outdated: n[outdated],
		})
	}
	return page, err
}

// withUnavailable returns fates with further unavailable groups.
func withUnavailable(fates map[ashlar.PGID]fate, groups []ashlar.PGID) map[ashlar.PGID]fate {
	if len(groups) == 0 {
		return fates
	}
	out := maps.Clone(fates)
	for _, g := range groups {
		out[g] = unavailable
	}
	return out
}

// bytesByFate divides the bytes of a file by the fates of their groups.
func bytesByFate(l *ashlar.Layout, size uint64, fates map[ashlar.PGID]fate) (n [outdated + 1]uint64) {
	for i, s := range l.Segments {
		end, width := l.Chunks(size), uint32(len(s.Groups))
		if i+1 < len(l.Segments) {
			end = min(end, l.Segments[i+1].First)
		} else if l.Limit > 0 {
			end = min(end, l.Limit)
		}
		for lane, g := range s.Groups {
			if first := s.First + uint32(lane); first < end {
				full := (end - 1 - first) / width // only the last chunk in a group can be short
				n[fates[g]] += uint64(full)*uint64(l.ChunkSize) + uint64(l.ChunkLen(first+full*width, size))
			}
		}
	}
	return n
}

// fileRecord is the stored form of an affected file.
type fileRecord struct{ *report.AffectedFile }

func (f fileRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.CodeAffectedFile(c, f.AffectedFile)
}

// addFile stores a name of a file. It replaces the entry that the file had without a name.
func (r *Record) addFile(tx key.Tx, f *report.AffectedFile) {
	k := key.LostFile(r.ID, f.Inode, 0)
	if f.Type != report.NameNone {
		if _, ok := tx.Get(k); ok {
			tx.Delete(k)
			r.Files--
		}
		sum := sha256.Sum256([]byte(f.Text()))
		k = key.LostFile(r.ID, f.Inode, binary.BigEndian.Uint64(sum[:])|1)
	}
	if _, ok := tx.Get(k); !ok {
		r.Files++
	}
	key.Store(tx, k, fileRecord{f})
}

// Files returns a page of the stored list of a loss, in the order of the inodes.
func Files(tx key.Tx, id uint32, cursor []byte) (*wire.AffectedPage, error) {
	r, err := Get(tx, id)
	if err != nil {
		return nil, err
	}
	if r.Stage == Forgetting {
		return nil, ErrForgetting(id)
	}
	lo, hi := key.Range32(key.KindLostFile, id)
	if bytes.HasPrefix(cursor, lo) {
		lo = cursor
	}
	page := &wire.AffectedPage{}
	tx.Scan(lo, hi, func(k, v []byte) bool {
		if len(page.Files) == listMax {
			page.Next = slices.Clone(k)
			return false
		}
		var f report.AffectedFile
		if err = key.Decode(v, fileRecord{&f}); err != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), err)
		}
		page.Files = append(page.Files, f)
		return err == nil
	})
	page.Scanned = uint64(len(page.Files))
	return page, err
}
