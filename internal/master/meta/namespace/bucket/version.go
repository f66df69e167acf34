package bucket

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The index of versions has these entries for each old version and delete marker:
//
//	KindVersion         key, ^position -> oldVersion
//	KindVersionID       key, ID        -> position
//	KindVersionSummary  key, ^position -> summary, optional
//
// Positions come from the counter of inodes, so the newest version of a key sorts first. An ID
// alone cannot give the order: the null version has none, and a file can be renamed to another key.

// oldVersion is the record of an old version or a delete marker.
type oldVersion struct {
	ID    wire.VersionID
	Inode ashlar.Inode // 0 for a delete marker
	Time  int64        // when the version was superseded, or the marker added
	// Number stands for an imported delete marker in streams. Any other marker uses its position.
	Number ashlar.Inode
}

// Fields implements key.Record. Only an imported delete marker has the longer version 2.
func (v *oldVersion) Fields(c *wire.Codec) {
	version := uint8(1)
	if c.Reading() || v.Number != 0 {
		version = 2
	}
	imported := key.VersionSince(c, 1, version) == 2
	wire.U64(c, &v.ID)
	wire.U64(c, &v.Inode)
	wire.I64(c, &v.Time)
	if imported {
		wire.U64(c, &v.Number)
	}
}

// location says where a version is stored.
type location uint8

const (
	atPath location = iota
	inFolder
	inUnmapped
	inVersions
)

// version is one version of a key.
type version struct {
	id     wire.VersionID
	inode  *namespace.Inode // nil for a delete marker
	record objectRecord
	at     location
	latest bool
	// position and time are set only for an entry in the index of versions.
	position uint64
	time     int64
}

// current returns the current objects of a slot, the latest first. There are two only if another
// protocol has created a file at the path of an unmapped object.
func (b *bucketOp) current(s *slot) ([]*version, error) {
	var out []*version
	for _, c := range []version{{inode: s.unmapped, at: inUnmapped}, {inode: s.folder, at: inFolder}, {inode: s.file, at: atPath}} {
		if c.inode == nil {
			continue
		}
		r, own, err := loadRecord(b.ns, c.inode)
		if err != nil {
			return nil, err
		}
		if c.at == inFolder && (b.endsAt(c.inode) || !own && (c.inode.Entries > 0 || len(out) > 0)) {
			continue
		}
		v := c // only an object that exists is allocated
		v.record, v.id = r, wire.NullVersion
		out = slices.Insert(out, 0, &v)
	}
	if len(out) == 0 {
		return nil, nil
	}
	out[0].latest = true
	if b.versioned() {
		first, second := out[len(out)-1], out[0]
		if first != second && b.ns.ProtectionOf(second.inode).Locked(b.ns.Env, false) { // its ID must not change
			first, second = second, first
		}
		if first.id = b.freeID(s.key, first, 0); first != second {
			second.id = b.freeID(s.key, second, first.id)
		}
	}
	return out, nil
}

// freeID returns an ID for a current object that is neither other nor the ID of an old version.
// That is the ID in its record, unless another protocol has put the file or directory here.
func (b *bucketOp) freeID(name string, v *version, other wire.VersionID) wire.VersionID {
	taken := func(id wire.VersionID) bool { return id == other || b.hasOldVersion(name, id) }
	if !taken(v.record.Version) {
		return v.record.Version
	}
	id := wire.VersionID(v.inode.Attr.Inode)
	if taken(id) { // the inode was current before. No version has a position as its ID
		for _, newest := range b.newestEntries(name, 1) {
			id = wire.VersionID(^newest.number)
		}
	}
	for taken(id) {
		id++
	}
	return id
}

func (b *bucketOp) hasOldVersion(name string, id wire.VersionID) bool {
	if b.Versions == 0 {
		return false
	}
	_, ok := b.ns.Tx.Get(key.Indexed(key.KindVersionID, b.Root, name, uint64(id)))
	return ok
}

// findVersion returns a version of a key, or nil. The latest version may be a delete marker.
func (b *bucketOp) findVersion(s *slot, current []*version, id wire.VersionID) (*version, error) {
	for _, v := range current {
		if id == wire.LatestVersion || id == v.id {
			return v, nil
		}
	}
	newest := b.newestEntries(s.key, 1)
	if id == wire.LatestVersion {
		if len(newest) == 0 {
			return nil, nil
		}
		v, err := b.decodeVersion(newest[0])
		if err != nil || v.inode != nil { // another protocol has removed the current object
			return nil, err
		}
		v.latest = true
		return v, nil
	}
	v, err := b.oldVersion(s.key, id)
	if v != nil {
		v.latest = len(current) == 0 && v.inode == nil && v.position == ^newest[0].number
	}
	if v != nil || err != nil {
		return v, err
	}
	for _, v := range current { // the ID that current gave it while its own was taken
		if id == wire.VersionID(v.inode.Attr.Inode) && (v.at == inFolder || v.record.Inode == v.inode.Attr.Inode) {
			return v, nil
		}
	}
	return nil, nil
}

// oldVersion returns a version from the index, or nil.
func (b *bucketOp) oldVersion(name string, id wire.VersionID) (*version, error) {
	if b.Versions == 0 {
		return nil, nil
	}
	position, ok, err := key.LoadNumber(b.ns.Tx, key.Indexed(key.KindVersionID, b.Root, name, uint64(id)))
	if err != nil || !ok {
		return nil, err
	}
	value, _ := b.ns.Tx.Get(key.Indexed(key.KindVersion, b.Root, name, ^position))
	return b.decodeVersion(indexEntry{key: name, number: ^position, value: value})
}

// newestEntries returns the n newest entries of a key in the index of versions.
func (b *bucketOp) newestEntries(name string, n int) []indexEntry {
	if b.Versions == 0 {
		return nil
	}
	lo, hi := key.IndexRange(key.KindVersion, b.Root, name)
	return scanIndex(b.ns.Tx, lo, hi, n)
}

func (b *bucketOp) decodeVersion(e indexEntry) (*version, error) {
	var old oldVersion
	if err := key.Decode(e.value, &old); err != nil {
		return nil, err
	}
	v := &version{id: old.ID, at: inVersions, position: ^e.number, time: old.Time}
	if old.Inode == 0 {
		return v, nil
	}
	var err error
	if v.inode, err = b.ns.Child(old.Inode); err != nil {
		return nil, err
	}
	if v.record, _, err = loadRecord(b.ns, v.inode); err != nil {
		return nil, err
	}
	return v, b.applySummary(e.key, v)
}

// nextID returns a number that is higher than all earlier version IDs, positions and inodes.
func (b *bucketOp) nextID() (uint64, error) {
	n, err := key.Next(b.ns.Tx, key.VolumePartition, key.CounterID)
	return ashlar.InPartition[uint64](key.VolumePartition+ashlar.Partition(b.Generation), n), err
}

// newVersionID returns an ID that no old version of a key has. Root on a mount can write any ID
// into the record of a file, also one that the counter has yet to reach.
func (b *bucketOp) newVersionID(name string) (wire.VersionID, error) {
	for {
		n, err := b.nextID()
		if id := wire.VersionID(n); err != nil || !b.hasOldVersion(name, id) {
			return id, err
		}
	}
}

// supersede frees a slot for a new version or delete marker, and returns its ID. With versioning
// the current object becomes an old version. Otherwise the null version is deleted.
func (b *bucketOp) supersede(s *slot, current []*version) (wire.VersionID, error) {
	enabled := b.Settings.Versioning == wire.VersioningEnabled
	// The list must be complete before a freeze. Otherwise an outdated attempt would repeat the freeze forever.
	b.discarded().addVersions(s, current...)
	if !enabled {
		null, _ := b.oldVersion(s.key, wire.NullVersion) // it is read again below
		b.discarded().addVersions(s, null)
	}
	for _, v := range slices.Backward(current) {
		err := b.checkVersion(s, v, namespace.MayWrite)
		if err != nil {
			return 0, err
		}
		if v.id == wire.NullVersion && !enabled {
			err = b.eraseVersion(s, v, false)
		} else {
			err = b.retire(s, v)
		}
		if err != nil {
			return 0, err
		}
	}
	if enabled {
		return b.newVersionID(s.key)
	}
	null, err := b.oldVersion(s.key, wire.NullVersion)
	if err == nil {
		err = b.checkVersion(s, null, namespace.MayWrite)
	}
	if null != nil && err == nil {
		err = b.eraseVersion(s, null, false)
	}
	return wire.NullVersion, err
}

// retire moves a current object into the index of versions. It becomes the newest entry, unless it has a position.
func (b *bucketOp) retire(s *slot, v *version) error {
	i := v.inode
	if h := b.ns.ProtectionOf(i); h.Locked(b.ns.Env, false) && h.LockedIn != b.Root { // a hard link leads into another bucket
		return ashlar.E(b.ns.Name, ashlar.NotOwner, "", namespace.ErrLocked)
	}
	var err error
	switch {
	case v.at == inFolder:
		i, err = b.folderFile(v)
	case v.at == atPath && i.Attr.Nlink > 1 && !i.Attr.IsWriteOnce():
		i, err = b.cloneVersion(v)
	}
	if err != nil {
		return err
	}
	if err := b.addSuperseded(s, v, i); err != nil {
		return err
	}
	return b.vacate(s, v)
}

// addSuperseded adds a file with the content of a current object to the index of versions, and writes the inode.
func (b *bucketOp) addSuperseded(s *slot, v *version, i *namespace.Inode) (err error) {
	if v.at != inUnmapped {
		b.storeOrigin(s, i)
	}
	position := v.position
	if position == 0 {
		if position, err = b.nextID(); err != nil {
			return err
		}
	}
	var summarized *objectRecord
	if v.at == atPath {
		summarized = &v.record
	}
	b.addOldFile(s.key, position, &oldVersion{ID: v.id, Time: b.ns.Env.Now}, i, summarized)
	b.ns.Put(i)
	return nil
}

// cloneVersion returns a file without a name that has the content and the metadata of a current
// object. The file of that object has other names, through which it stays writable.
func (b *bucketOp) cloneVersion(v *version) (*namespace.Inode, error) {
	i, err := b.ns.CloneUnnamed(v.inode)
	if err == nil {
		storeRecord(b.ns, i, &v.record)
	}
	return i, err
}

// folderFile returns an empty file without a name that has the metadata of a folder object.
func (b *bucketOp) folderFile(v *version) (*namespace.Inode, error) {
	i, err := b.ns.NewUnnamedFile(v.inode, b.root)
	if err != nil {
		return nil, err
	}
	a, dir := &i.Attr, &v.inode.Attr
	b.ns.Chown(i, dir.UID, dir.GID)
	a.Mode, a.Mtime = dir.Mode&objectMode, v.record.Modified
	a.Mode = b.ns.PermissionsOf(i).OfOthers().LimitedTo(b.ns.PermissionsOf(v.inode).OfOthers())
	storeRecord(b.ns, i, &v.record)
	return i, nil
}

// erase deletes a version permanently, unless it is locked.
func (b *bucketOp) erase(s *slot, v *version, bypass bool) error {
	if v.inode != nil {
		h := b.ns.ProtectionOf(v.inode)
		if h.Locked(b.ns.Env, bypass && h.LockedIn == b.Root) {
			return ashlar.E(b.ns.Name, ashlar.NotOwner, "", namespace.ErrLocked)
		}
	}
	if v.at == inFolder {
		if err := b.trashFolder(s, v); err != nil {
			return err
		}
	}
	return b.vacate(s, v)
}

// vacate takes a version out of its location. Its file is deleted if nothing else refers to it.
func (b *bucketOp) vacate(s *slot, v *version) error {
	i := v.inode
	switch v.at {
	case atPath:
		dir := s.dir()
		if err := b.ns.CheckDelete(dir, i); err != nil {
			return err
		}
		if b.ns.Summaries().MayHaveSummary(i) { // DropSummary would look up the name and the summary
			b.ns.Tx.Delete(key.Summary(dir.Attr.Inode, s.name))
		}
		b.ns.Trash().DeleteName(dir, s.name, s.entry, i, 0)
		b.ns.Put(dir)
		return nil
	case inFolder:
		b.ns.ReplaceXattr(i, namespace.ObjectXattr, nil)
		b.ns.Stamp(i)
		b.ns.Put(i)
		return nil
	case inUnmapped:
		b.setIndexed(key.KindUnmapped, s.key, 0, nil)
		b.Unmapped--
	case inVersions:
		b.setIndexed(key.KindVersion, s.key, ^v.position, nil)
		b.setIndexed(key.KindVersionID, s.key, uint64(v.id), nil)
		if i != nil {
			b.setIndexed(key.KindVersionSummary, s.key, ^v.position, nil)
		}
		b.Versions--
	}
	if i != nil {
		h := b.ns.ProtectionOf(i)
		h.Entries--
		b.ns.SetProtection(i, h)
		b.ns.Trash().AddObject(b.Root, s.key, i)
		b.ns.Release(i)
	}
	return nil
}

// promote makes the newest old version of a free slot current again, unless that is a delete marker.
func (b *bucketOp) promote(s *slot) error {
	newest := b.newestEntries(s.key, 1)
	if len(newest) == 0 {
		return nil
	}
	v, err := b.decodeVersion(newest[0])
	if err != nil || v.inode == nil {
		return err
	}
	b.discarded().setPath(s)
	if h := b.ns.ProtectionOf(v.inode); h.Frozen {
		h.Frozen, v.inode.Attr.Flags = false, v.inode.Attr.Flags&^ashlar.WriteOnce
		b.ns.SetProtection(v.inode, h)
	}
	if err := b.fitReturning(s, v.inode, v.position); err != nil {
		return err
	}
	v.record.Version = v.id
	if err := b.place(s, v.inode, &v.record); err != nil {
		return err
	}
	return b.vacate(s, v)
}

// describe returns a version as a reply shows it.
func (b *bucketOp) describe(name string, v *version) wire.BucketObject {
	out := wire.BucketObject{Key: name, Version: v.id, Versioned: b.versioned(), Latest: v.latest}
	if v.inode == nil {
		out.Marker, out.Modified = true, v.time
		return out
	}
	out.Size, out.Modified, out.Superseded = uint64(namespace.BytesOf(v.inode)), v.record.Modified, v.time
	out.Arrived = v.record.Arrived
	out.Info, out.Lock = v.record.Info, b.ns.ProtectionOf(v.inode).Lock
	return out
}
