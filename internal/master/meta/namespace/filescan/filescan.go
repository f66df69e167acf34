// Package filescan finds the files that match a condition, and their names. A name can be a path, a path in a
// snapshot, an S3 object, version or upload, or an image. It changes nothing.
package filescan

import (
	"bytes"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// foundMax is the number of names after which Scan ends a page.
	foundMax = 256
	// scanBatch is the number of records that are collected before their names are looked up.
	scanBatch = 64
)

// FoundFile is one name of a file.
type FoundFile struct {
	Name  report.FileName
	Inode *namespace.Inode
}

// scanPhase is a range of keys that leads to files. visit receives each record of the range.
type scanPhase struct {
	kind  key.Kind
	visit func(s *fileScan, k, v []byte) error
}

// scanPhases begins with the inodes, so a scan finds every file however it is renamed meanwhile.
var scanPhases = []scanPhase{
	{key.KindInode, (*fileScan).visitInode},
	{key.KindLink, (*fileScan).visitLink},
	{key.KindUnmapped, (*fileScan).visitUnmapped},
	{key.KindVersion, (*fileScan).visitVersion},
	{key.KindUpload, (*fileScan).visitUpload},
	{key.KindDocument, (*fileScan).visitImage},
}

// fileScan is the work on one page.
type fileScan struct {
	ns      *namespace.Op
	match   func(*namespace.Inode) bool
	steps   int // records that may still be read
	scanned uint64
	found   []FoundFile

	buckets map[ashlar.Inode]string // by root; nil until it is needed
	dirs    map[ashlar.Inode]scannedDir
}

// scannedDir is the location of a directory.
type scannedDir struct {
	path   string // VOLUME:/PATH without a final slash; empty if users cannot reach the directory
	object string // BUCKET/PREFIX; empty outside buckets
}

// Scan returns a page of the names of all regular files that match. It reads about steps
// records, from a cursor on. The first cursor is empty, and next is nil after the last page. scanned
// counts the inodes that it read.
//
// A file without a path is first returned with the type report.NameNone. If it is an image or belongs
// to a bucket, it is returned again later with that name.
func Scan(tx key.Tx, cursor []byte, steps int, match func(*namespace.Inode) bool) (files []FoundFile, next []byte, scanned uint64, err error) {
	s := &fileScan{ns: &namespace.Op{Tx: tx, Name: "search files"}, match: match, steps: steps, dirs: map[ashlar.Inode]scannedDir{}}
	phase, from := 0, []byte(nil)
	if len(cursor) > 0 {
		phase, from = int(cursor[0]), cursor[1:]
	}
	for phase < len(scanPhases) {
		if s.steps <= 0 || len(s.found) >= foundMax {
			return s.found, append([]byte{byte(phase)}, from...), s.scanned, nil
		}
		if from, err = s.batch(scanPhases[phase], from); err != nil {
			return nil, nil, 0, err
		}
		if from == nil {
			phase++
		}
	}
	return s.found, nil, s.scanned, nil
}

// batch visits the next records of a phase. It returns where to continue, or nil at the end.
func (s *fileScan) batch(p scanPhase, from []byte) (next []byte, err error) {
	lo, hi := key.Range(key.VolumePartition, p.kind)
	limit := scanBatch
	if p.kind == key.KindDocument {
		lo, hi = key.DocumentRange(imageDocuments)
		limit = 1 // an image can have hundreds of snapshots
	}
	if bytes.Compare(from, lo) > 0 {
		lo = from
	}
	if bytes.Compare(lo, hi) >= 0 {
		return nil, nil
	}
	var records [][2][]byte
	s.ns.Tx.Scan(lo, hi, func(k, v []byte) bool {
		if s.steps <= 0 || len(records) == limit {
			next = slices.Clone(k)
			return false
		}
		s.steps--
		if p.kind == key.KindInode {
			s.scanned++
			var i namespace.Inode
			if key.Decode(v, &i) == nil && !s.matches(&i, ashlar.Inode(key.Tail64(k, 0))) {
				return true
			}
		}
		records = append(records, [2][]byte{slices.Clone(k), slices.Clone(v)})
		return true
	})
	for _, r := range records {
		if err := p.visit(s, r[0], r[1]); err != nil {
			return nil, ashlar.E(s.ns.Name, ashlar.KindOf(err), key.String(r[0]), err)
		}
	}
	return next, nil
}

func (s *fileScan) matches(i *namespace.Inode, ino ashlar.Inode) bool {
	i.Attr.Inode = ino
	return i.Attr.Type == ashlar.TypeFile && s.match(i)
}

// matching returns a file if it exists and matches, and otherwise nil.
func (s *fileScan) matching(ino ashlar.Inode) (*namespace.Inode, error) {
	s.steps--
	i := new(namespace.Inode)
	if ok, err := key.Load(s.ns.Tx, key.Inode(ino), i); err != nil || !ok || !s.matches(i, ino) {
		return nil, err
	}
	return i, nil
}

// add adds a name if its file matches.
func (s *fileScan) add(ino ashlar.Inode, name report.FileName) (added bool, err error) {
	i, err := s.matching(ino)
	if i != nil {
		s.found = append(s.found, FoundFile{name, i})
	}
	return i != nil, err
}

func (s *fileScan) visitInode(k, _ []byte) error {
	i, err := s.matching(ashlar.Inode(key.Tail64(k, 0)))
	if i == nil {
		return err
	}
	if namespace.IsHolder(i) {
		name, err := snapshot.HolderName(s.ns, i)
		s.found = append(s.found, FoundFile{name, i})
		return err
	}
	if i.Attr.Nlink == 0 {
		s.found = append(s.found, FoundFile{report.FileName{Type: report.NameNone}, i})
		return nil
	}
	return s.addPath(i, i.Parent, i.Cookie)
}

func (s *fileScan) visitLink(k, _ []byte) error {
	i, err := s.matching(ashlar.Inode(key.Tail64(k, 0)))
	if i == nil {
		return err
	}
	return s.addPath(i, ashlar.Inode(key.Tail64(k, 1)), key.Tail64(k, 2))
}

// addPath adds the name that a file has in a directory.
func (s *fileScan) addPath(i *namespace.Inode, parent ashlar.Inode, cookie uint64) error {
	at, err := s.locate(parent, cookie)
	if err != nil {
		return err
	}
	name := report.FileName{Type: report.NameFile, Path: ashlar.Name(at.path), Object: at.object}
	switch {
	case at.path == "":
		name.Type = report.NameNone
	case at.object != "":
		id, err := bucket.VersionOf(s.ns, i)
		if err != nil {
			return err
		}
		name.Type, name.Version = report.NameObject, versionText(id)
	}
	s.found = append(s.found, FoundFile{name, i})
	return nil
}

func versionText(id wire.VersionID) string {
	if id == wire.NullVersion {
		return ""
	}
	return id.Text()
}

// locate returns the location of an entry of a directory.
func (s *fileScan) locate(parent ashlar.Inode, cookie uint64) (scannedDir, error) {
	var entry namespace.Listed
	ok, err := key.Load(s.ns.Tx, key.Cookie(parent, cookie), &entry)
	if err != nil || !ok {
		return scannedDir{}, err
	}
	at, err := s.directory(parent)
	if at.path != "" {
		at.path = namespace.JoinShort(at.path, entry.Name)
	}
	if at.object != "" {
		at.object = namespace.JoinShort(at.object, entry.Name)
	}
	return at, err
}

// directory returns the location of a directory.
func (s *fileScan) directory(ino ashlar.Inode) (at scannedDir, err error) {
	at, known := s.dirs[ino]
	if known {
		return at, nil
	}
	s.steps--
	var dir namespace.Inode
	if ok, err := key.Load(s.ns.Tx, key.Inode(ino), &dir); err != nil || !ok || dir.Attr.Nlink == 0 {
		return at, err
	}
	if dir.Parent != ino {
		at, err = s.locate(dir.Parent, dir.Cookie)
	} else {
		var vol namespace.Volume
		_, err = key.Load(s.ns.Tx, key.Volume(dir.Volume), &vol)
		if _, hidden := ashlar.ImagePool(vol.Name); vol.Name != "" && !hidden {
			at.path = vol.Name + ":"
		}
	}
	if err != nil {
		return at, err
	}
	if dir.Attr.Flags&ashlar.Held != 0 {
		name, err := s.bucketAt(ino)
		if err != nil {
			return at, err
		}
		if name != "" {
			at.object = name
		}
	}
	s.dirs[ino] = at
	return at, nil
}

// bucketAt returns the name of the bucket whose root is a directory, or "".
func (s *fileScan) bucketAt(root ashlar.Inode) (name string, err error) {
	if s.buckets == nil {
		s.buckets, err = bucket.Names(s.ns.Tx)
	}
	return s.buckets[root], err
}

// addIndexed adds the name that an entry in an index of a bucket gives to a file.
func (s *fileScan) addIndexed(k []byte, ino ashlar.Inode, name report.FileName) (added bool, err error) {
	prefix, err := s.bucketAt(ashlar.Inode(key.Tail64(k, 0)))
	if err != nil || prefix == "" {
		return false, err
	}
	object, _ := key.IndexedParts(k)
	name.Object = prefix + "/" + object
	return s.add(ino, name)
}

func (s *fileScan) visitUnmapped(k, v []byte) error {
	var ino key.Number
	if err := key.Decode(v, &ino); err != nil {
		return err
	}
	_, err := s.addIndexed(k, ashlar.Inode(ino), report.FileName{Type: report.NameObject})
	return err
}

func (s *fileScan) visitVersion(k, v []byte) error {
	file, id, err := bucket.DecodeOldVersion(v)
	if err != nil || file == 0 {
		return err
	}
	_, err = s.addIndexed(k, file, report.FileName{Type: report.NameVersion, Version: id.Text()})
	return err
}

// visitUpload names an upload once, if its staging file or the file of any part matches.
func (s *fileScan) visitUpload(k, _ []byte) (err error) {
	_, id := key.IndexedParts(k)
	files := []ashlar.Inode{ashlar.Inode(id)}
	lo, hi := key.Range64(key.KindPart, ashlar.Inode(id))
	s.ns.Tx.Scan(lo, hi, func(_, v []byte) bool {
		var file ashlar.Inode
		s.steps--
		if file, err = bucket.PartFile(v); file != 0 {
			files = append(files, file)
		}
		return err == nil
	})
	for added := false; err == nil && !added && len(files) > 0; files = files[1:] {
		added, err = s.addIndexed(k, files[0], report.FileName{Type: report.NameUpload})
	}
	return err
}
