package bucket

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The limits of one ListObjects.
const (
	listKeysMax  = 4 * wire.ObjectPageMax // keys that are visited, whether they are listed or not
	listBytesMax = 2 << 20                // of keys and tags
	listBatchMax = 256
)

// errPageFull ends a listing that has another entry and no space for it.
var errPageFull = errors.New("the page is full")

// lister is the evaluation of a ListObjects.
type lister struct {
	*bucketOp
	m     *wire.ListObjects
	page  *wire.ObjectPage
	bytes int

	tree     treeCursor
	unmapped indexCursor
	index    indexCursor // of versions or of uploads
	// summaries is the cursor over the summaries of old versions.
	summaries indexCursor
	// unread lists the entries of the page that wait for readFiles.
	unread []unreadFile

	// lastDir and lastSlot remember the last result of directoryOf.
	lastDir  string
	lastSlot *slot
}

// listObjects evaluates wire.ListObjects.
func (b *bucketOp) listObjects(m *wire.ListObjects) (*wire.ObjectPage, error) {
	if m.Limit == 0 || m.Limit > wire.ObjectPageMax || m.Of > wire.ListUploads {
		return nil, b.ns.Reject(ashlar.Invalid, "the page size or the kind of listing is out of range")
	}
	if err := b.ns.CheckAccess(b.root, namespace.MayRead|namespace.MayExec); err != nil {
		return nil, err
	}
	size := min(int(m.Limit)+2, b.ns.Steps(listBatchMax))
	l := &lister{
		bucketOp: b, m: m, page: &wire.ObjectPage{Now: b.ns.Env.Now},
		tree:     treeCursor{b: b, size: size, brief: m.Brief},
		unmapped: indexCursor{b: b, kind: key.KindUnmapped, size: size, drained: b.Unmapped == 0 || m.Of == wire.ListUploads},
		index:    indexCursor{b: b, kind: key.KindVersion, size: size, drained: b.Versions == 0 || m.Of == wire.ListCurrent},
	}
	l.summaries = indexCursor{b: b, kind: key.KindVersionSummary, size: size, drained: !m.Brief}
	if m.Of == wire.ListUploads {
		l.index.kind, l.index.drained = key.KindUpload, b.Uploads == 0
	} else {
		l.tree.enter(b.root, "")
	}
	err := l.run()
	if errors.Is(err, errPageFull) {
		l.page.More, err = true, nil
	}
	if err == nil {
		err = l.readFiles()
	}
	return l.page, err
}

func (l *lister) run() error {
	lo := l.m.After
	if lo != "" && (l.m.AfterVersion == 0 || l.m.Of == wire.ListCurrent) {
		lo += "\x00"
	}
	lo = max(lo, l.m.Prefix, l.m.From)
	for visited := 0; ; visited++ {
		k, err := l.nextKey(lo)
		switch {
		case err != nil || k.name == "" || !strings.HasPrefix(k.name, l.m.Prefix):
			return err
		case visited == l.ns.Steps(listKeysMax):
			l.page.Next = k.name
			return errPageFull
		}
		if lo, err = l.visit(k); err != nil {
			return err
		}
	}
}

// listedKey is a key with the entries that the cursors have for it.
type listedKey struct {
	name     string
	tree     *treeEntry
	unmapped *indexEntry
	indexed  bool
}

// nextKey returns the lowest key that is not below lo. Its name is empty at the end.
func (l *lister) nextKey(lo string) (k listedKey, err error) {
	tree, err := l.tree.seek(lo)
	unmapped, indexed := l.unmapped.seek(lo, 0), l.index.seek(lo, 0)
	if tree != nil {
		k.name = tree.key
	}
	for _, e := range []*indexEntry{unmapped, indexed} {
		if e != nil && (k.name == "" || e.key < k.name) {
			k.name = e.key
		}
	}
	if tree != nil && tree.key == k.name && tree.listable() {
		k.tree = tree
	}
	if unmapped != nil && unmapped.key == k.name {
		k.unmapped = unmapped
	}
	k.indexed = indexed != nil && indexed.key == k.name
	return k, err
}

// visit lists a key or its common prefix, and returns the bound for the next key.
func (l *lister) visit(k listedKey) (lo string, err error) {
	if k.unmapped != nil && !l.shows(key.KindUnmapped, k.unmapped) {
		k.unmapped = nil
	}
	if k.tree == nil && k.unmapped == nil && !(k.indexed && l.showsKey(k.name)) {
		return k.name + "\x00", nil
	}
	if n := strings.Index(k.name[len(l.m.Prefix):], l.m.Delimiter); n >= 0 && l.m.Delimiter != "" {
		prefix := k.name[:len(l.m.Prefix)+n+len(l.m.Delimiter)]
		if prefix > l.m.After {
			if l.full() {
				return "", errPageFull
			}
			l.page.Prefixes = append(l.page.Prefixes, prefix)
		}
		next := []byte(prefix)
		next[len(next)-1]++ // keys are UTF-8, so the byte is not 0xff
		return string(next), nil
	}
	if l.m.Of == wire.ListUploads {
		return k.name + "\x00", l.listUploads(k.name)
	}
	if l.m.Brief && k.tree != nil && k.tree.Type == ashlar.TypeFile && k.unmapped == nil && k.name != l.m.After {
		if err := l.listFile(k); err != nil {
			return "", err
		}
		return k.name + "\x00", l.listOld(k.name, 0, math.MaxUint64, false)
	}
	return k.name + "\x00", l.listVersions(k)
}

// directoryOf returns the slot of a key's directory, or nil if the caller may not list it.
func (l *lister) directoryOf(name string) *slot {
	if dir := name[:strings.LastIndexByte(name, '/')+1]; dir != l.lastDir {
		s, err := l.resolve(dir)
		if err != nil || l.ns.CheckAccess(s.dir(), namespace.MayRead|namespace.MayExec) != nil {
			s = nil
		}
		l.lastDir, l.lastSlot = dir, s
	}
	return l.lastSlot
}

// unrestricted reports whether the caller may see all entries of a key without a check.
func (l *lister) unrestricted(name string) bool {
	return l.ns.Cred.UID == 0 || !strings.Contains(name, "/")
}

// shows reports whether the caller may see an entry of an index. It may if it could list a file at
// that path, and in the entry's original directory.
func (l *lister) shows(kind key.Kind, e *indexEntry) bool {
	if l.unrestricted(e.key) {
		return true
	}
	s := l.directoryOf(e.key)
	if s == nil {
		return false
	}
	i := l.fileOf(kind, e)
	return i == nil || l.checkOrigin(s, i, namespace.MayRead) == nil
}

// fileOf returns the file of an entry, or nil for a delete marker.
func (l *lister) fileOf(kind key.Kind, e *indexEntry) *namespace.Inode {
	ino := key.Number(e.number) // of an upload
	switch kind {
	case key.KindUnmapped:
		l.ns.Damage = cmp.Or(l.ns.Damage, key.Decode(e.value, &ino))
	case key.KindVersion:
		var old oldVersion
		l.ns.Damage = cmp.Or(l.ns.Damage, key.Decode(e.value, &old))
		ino = key.Number(old.Inode)
	}
	return l.ns.InodeIfAny(ashlar.Inode(ino))
}

// showsKey reports whether the caller may see a key that has only old versions or uploads. Delete markers
// have no origin, so the first files of the key decide.
func (l *lister) showsKey(name string) bool {
	if l.unrestricted(name) {
		return true
	}
	s, hidden := l.directoryOf(name), false
	if s == nil {
		return false
	}
	lo, hi := key.IndexRange(l.index.kind, l.Root, name)
	for _, e := range scanIndex(l.ns.Tx, lo, hi, originEntriesMax) {
		if i := l.fileOf(l.index.kind, &e); i != nil {
			if hidden = l.checkOrigin(s, i, namespace.MayRead) != nil; !hidden {
				break
			}
		}
	}
	return !hidden
}

func (l *lister) full() bool {
	return len(l.page.Objects)+len(l.page.Prefixes) == int(l.m.Limit) || l.bytes > listBytesMax
}

func (l *lister) emit(o wire.BucketObject) error {
	if l.full() {
		return errPageFull
	}
	if o.Info.Headers = nil; !l.m.Tags {
		o.Info.Tags = nil
	}
	l.bytes += len(o.Key)
	for _, t := range o.Info.Tags {
		l.bytes += 8 + len(t.Name) + len(t.Value)
	}
	if l.page.Objects == nil {
		l.page.Objects = make([]wire.BucketObject, 0, min(uint64(l.m.Limit), l.root.Entries+16))
	}
	l.page.Objects = append(l.page.Objects, o)
	return nil
}

// currentOf returns the current objects of a key.
func (l *lister) currentOf(k listedKey) (_ []*version, err error) {
	s := slot{key: k.name}
	switch {
	case k.tree == nil:
	case k.tree.Type == ashlar.TypeDir:
		s.folder, err = l.ns.Child(k.tree.Inode)
	default:
		s.file, err = l.ns.Child(k.tree.Inode)
	}
	if err == nil && k.unmapped != nil {
		s.unmapped, err = l.decodeUnmapped(k.unmapped.value)
	}
	if err != nil {
		return nil, err
	}
	return l.current(&s)
}

// listVersions lists the current object of a key, and its other versions if they were asked for.
func (l *lister) listVersions(k listedKey) error {
	current, err := l.currentOf(k)
	if err != nil {
		return err
	}
	newest := len(current) == 0 // the first old version is the latest, if it is a delete marker
	if l.m.Of == wire.ListCurrent || !l.versioned() {
		current = current[:min(len(current), 1)]
	}
	from, below := uint64(0), wire.VersionID(math.MaxUint64)
	if k.name == l.m.After {
		if current, from, below, err = l.resume(current); err != nil {
			return err
		}
	}
	for _, v := range current {
		if v.id < below {
			if err := l.emit(l.describe(k.name, v)); err != nil {
				return err
			}
		}
	}
	return l.listOld(k.name, from, below, newest && from == 0)
}

// listOld lists the old versions of a key from a number in the index on, if their IDs are below a
// bound. newest reports that the key has no newer version than the first of them.
func (l *lister) listOld(name string, from uint64, below wire.VersionID, newest bool) error {
	for e := l.index.seek(name, from); e != nil && e.key == name; e = l.index.seek(name, e.number+1) {
		o, err := l.describeOld(e)
		if err == nil && o.Version < below && l.shows(key.KindVersion, e) {
			o.Latest = newest && o.Marker
			err = l.emit(o)
		}
		if err != nil {
			return err
		}
		newest = false
	}
	return nil
}

// resume finds the place after the version at which the previous page ended. It returns the current
// objects that remain, the first number in the index, and a bound on the IDs to list.
//
// Clients often delete the versions of a page before they ask for the next. The last version has no
// position then, and the listing continues with the lower IDs.
func (l *lister) resume(current []*version) (_ []*version, from uint64, below wire.VersionID, err error) {
	last := l.m.AfterVersion
	if n := slices.IndexFunc(current, func(v *version) bool { return v.id == last }); n >= 0 {
		return current[n+1:], 0, math.MaxUint64, nil
	}
	position, ok, err := key.LoadNumber(l.ns.Tx, key.Indexed(key.KindVersionID, l.Root, l.m.After, uint64(last)))
	switch {
	case ok:
		return nil, ^position + 1, math.MaxUint64, nil
	case !isOrdered(last): // no version may be left out
		return current, 0, math.MaxUint64, err
	}
	return current, 0, last, err
}

// listUploads lists the unfinished uploads of a key.
func (l *lister) listUploads(name string) error {
	from := uint64(0)
	if name == l.m.After {
		if from = uint64(l.m.AfterVersion) + 1; from == 0 {
			return nil
		}
	}
	for e := l.index.seek(name, from); e != nil && e.key == name; e = l.index.seek(name, e.number+1) {
		if !l.shows(key.KindUpload, e) {
			continue
		}
		var u upload
		if err := key.Decode(e.value, &u); err != nil {
			return err
		}
		if err := l.emit(wire.BucketObject{Key: name, Version: wire.VersionID(e.number), Modified: u.Began, Info: u.Info, Lock: u.Lock}); err != nil {
			return err
		}
	}
	return nil
}
