package namespace

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// foundMax is the number of names after which ScanFiles ends a page.
	foundMax = 256
	// scanBatch is the number of records that are collected before their names are looked up.
	scanBatch = 64
)

// FoundFile is one name of a file.
type FoundFile struct {
	Name  report.FileName
	Inode *Inode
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
	*op
	match   func(*Inode) bool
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

// ScanFiles returns a page of the names of all regular files that match. It reads about steps
// records, from a cursor on. The first cursor is empty, and next is nil after the last page. scanned
// counts the inodes that it read.
//
// A file without a path is first returned with the type report.NameNone. If it is an image or belongs
// to a bucket, it is returned again later with that name.
func ScanFiles(tx key.Tx, cursor []byte, steps int, match func(*Inode) bool) (files []FoundFile, next []byte, scanned uint64, err error) {
	s := &fileScan{op: &op{tx: tx, name: "search files"}, match: match, steps: steps, dirs: map[ashlar.Inode]scannedDir{}}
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
	s.tx.Scan(lo, hi, func(k, v []byte) bool {
		if s.steps <= 0 || len(records) == limit {
			next = slices.Clone(k)
			return false
		}
		s.steps--
		if p.kind == key.KindInode {
			s.scanned++
			var i Inode
			if key.Decode(v, &i) == nil && !s.matches(&i, ashlar.Inode(key.Tail64(k, 0))) {
				return true
			}
		}
		records = append(records, [2][]byte{slices.Clone(k), slices.Clone(v)})
		return true
	})
	for _, r := range records {
		if err := p.visit(s, r[0], r[1]); err != nil {
			return nil, ashlar.E(s.name, ashlar.KindOf(err), key.String(r[0]), err)
		}
	}
	return next, nil
}

func (s *fileScan) matches(i *Inode, ino ashlar.Inode) bool {
	i.Attr.Inode = ino
	return i.Attr.Type == ashlar.TypeFile && s.match(i)
}

// matching returns a file if it exists and matches, and otherwise nil.
func (s *fileScan) matching(ino ashlar.Inode) (*Inode, error) {
	s.steps--
	i := new(Inode)
	if ok, err := key.Load(s.tx, key.Inode(ino), i); err != nil || !ok || !s.matches(i, ino) {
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
	if IsHolder(i) {
		name, err := s.snapshots().holderName(i)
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
func (s *fileScan) addPath(i *Inode, parent ashlar.Inode, cookie uint64) error {
	at, err := s.locate(parent, cookie)
	if err != nil {
		return err
	}
	name := report.FileName{Type: report.NameFile, Path: ashlar.Name(at.path), Object: at.object}
	switch {
	case at.path == "":
		name.Type = report.NameNone
	case at.object != "":
		r, _, err := s.op.buckets().loadRecord(i)
		if err != nil {
			return err
		}
		name.Type, name.Version = report.NameObject, versionText(r.Version)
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
	var entry Listed
	ok, err := key.Load(s.tx, key.Cookie(parent, cookie), &entry)
	if err != nil || !ok {
		return scannedDir{}, err
	}
	at, err := s.directory(parent)
	if at.path != "" {
		at.path = joinShort(at.path, entry.Name)
	}
	if at.object != "" {
		at.object = joinShort(at.object, entry.Name)
	}
	return at, err
}

// joinShort appends a name to a path. It leaves out the middle of a path that exceeds PATH_MAX.
func joinShort(dir, name string) string {
	const half = (ashlar.PathMax + ashlar.NameMax) / 2
	path := dir + "/" + name
	if len(path) > 2*half+3 {
		return path[:half] + "..." + path[len(path)-half:]
	}
	return path
}

// directory returns the location of a directory.
func (s *fileScan) directory(ino ashlar.Inode) (at scannedDir, err error) {
	at, known := s.dirs[ino]
	if known {
		return at, nil
	}
	s.steps--
	var dir Inode
	if ok, err := key.Load(s.tx, key.Inode(ino), &dir); err != nil || !ok || dir.Attr.Nlink == 0 {
		return at, err
	}
	if dir.Parent != ino {
		at, err = s.locate(dir.Parent, dir.Cookie)
	} else {
		var vol Volume
		_, err = key.Load(s.tx, key.Volume(dir.Volume), &vol)
		if _, hidden := ashlar.ImagePool(vol.Name); vol.Name != "" && !hidden {
			at.path = vol.Name + ":"
		}
	}
	if err != nil {
		return at, err
	}
	if dir.Attr.Flags&ashlar.Held != 0 {
		bucket, err := s.bucketAt(ino)
		if err != nil {
			return at, err
		}
		if bucket != "" {
			at.object = bucket
		}
	}
	s.dirs[ino] = at
	return at, nil
}

// bucketAt returns the name of the bucket whose root is a directory, or "".
func (s *fileScan) bucketAt(root ashlar.Inode) (name string, err error) {
	if s.buckets == nil {
		s.buckets = map[ashlar.Inode]string{}
		lo, hi := key.Range(0, key.KindBucket)
		s.tx.Scan(lo, hi, func(k, v []byte) bool {
			var b Bucket
			err = key.Decode(v, &b)
			s.buckets[b.Root] = string(key.Tail(k))
			return err == nil
		})
	}
	return s.buckets[root], err
}

// addIndexed adds the name that an entry in an index of a bucket gives to a file.
func (s *fileScan) addIndexed(k []byte, ino ashlar.Inode, name report.FileName) (added bool, err error) {
	bucket, err := s.bucketAt(ashlar.Inode(key.Tail64(k, 0)))
	if err != nil || bucket == "" {
		return false, err
	}
	object, _ := key.IndexedParts(k)
	name.Object = bucket + "/" + object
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
	var old oldVersion
	if err := key.Decode(v, &old); err != nil || old.Inode == 0 {
		return err
	}
	_, err := s.addIndexed(k, old.Inode, report.FileName{Type: report.NameVersion, Version: old.ID.Text()})
	return err
}

// visitUpload names an upload once, if its staging file or the file of any part matches.
func (s *fileScan) visitUpload(k, _ []byte) (err error) {
	_, id := key.IndexedParts(k)
	files := []ashlar.Inode{ashlar.Inode(id)}
	lo, hi := key.Range64(key.KindPart, ashlar.Inode(id))
	s.tx.Scan(lo, hi, func(_, v []byte) bool {
		var p part
		s.steps--
		if err = key.Decode(v, &p); p.Part.Inode != 0 {
			files = append(files, p.Part.Inode)
		}
		return err == nil
	})
	for added := false; err == nil && !added && len(files) > 0; files = files[1:] {
		added, err = s.addIndexed(k, files[0], report.FileName{Type: report.NameUpload})
	}
	return err
}

// imageDocuments begins the names of the documents that describe images: see ashlar.ImageDocument.
const imageDocuments = "image/"

// ImageFiles is the part of an image's document that names its files.
type ImageFiles struct {
	Name      string `json:"-"` // POOL/NAME
	Inode     ashlar.Inode
	Snapshots []struct {
		Name  string
		Inode ashlar.Inode
		Size  uint64
	}
	Size uint64
}

// decodeImage decodes the document of an image. It returns nil if no client can open the image.
func decodeImage(k, v []byte) (*ImageFiles, error) {
	var doc key.DocumentRecord
	if err := key.Decode(v, &doc); err != nil {
		return nil, err
	}
	name, _ := key.DocumentName(k)
	image := &ImageFiles{Name: name[len(imageDocuments):]}
	if json.Unmarshal(doc.Value, image) != nil {
		return nil, nil
	}
	return image, nil
}

func (s *fileScan) visitImage(k, v []byte) error {
	image, err := decodeImage(k, v)
	if image == nil {
		return err // its files are listed without a name
	}
	_, err = s.add(image.Inode, report.FileName{Type: report.NameImage, Image: image.Name})
	for _, snap := range image.Snapshots {
		if err == nil {
			_, err = s.add(snap.Inode, report.FileName{Type: report.NameImage, Image: image.Name + "@" + snap.Name})
		}
	}
	return err
}

// usesLostGroup reports whether the layout of a file names a placement group that was given up.
// Truncating such a file gives it a new layout, even if it is empty already.
func (o *op) usesLostGroup(i *Inode) bool {
	return o.known == nil && slices.ContainsFunc(i.Object.Layout.AllGroups(), func(g ashlar.PGID) bool {
		_, lost := o.tx.Get(key.LostGroup(g))
		return lost
	})
}
