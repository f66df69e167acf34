package bucket

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A stream copies a bucket as ordinary files. The operations in this file turn such a copy back into
// a bucket. Each consumes what it imports, so an interrupted import can be repeated.

// savedObject is the value of wire.SavedObjectXattr.
type savedObject struct {
	Record   objectRecord // as S3 showed it. Its Inode is the original's inode
	Own      bool         // as returned by loadRecord
	Implicit bool
	Size     uint64
	Lock     wire.ObjectLock
}

func (s *savedObject) Fields(c *wire.Codec) {
	key.Version(c, 1)
	s.Record.Fields(c)
	wire.Bool(c, &s.Own)
	wire.Bool(c, &s.Implicit)
	wire.U64(c, &s.Size)
	s.Lock.Fields(c)
}

// setHeadersAndTags replaces the headers and the tags, but keeps the ACL. The ACL in the ObjectXattr of a
// copy does not count.
func (s *savedObject) setHeadersAndTags(headers, tags []wire.Pair) {
	info := &s.Record.Info
	public := info.Public()
	info.Headers, info.Tags = headers, tags
	info.SetPublic(public)
}

// describes reports whether the record applies to a copy. It does not if the copy has been changed.
func (s *savedObject) describes(i *namespace.Inode) bool {
	if i.Attr.Type == ashlar.TypeDir {
		return s.Own
	}
	return s.Size == i.Attr.Size && s.Record.Modified == i.Attr.Mtime
}

// applySaved gives a copy the S3 metadata of its original, except for the lock. The caller writes the inode.
func applySaved(o *namespace.Op, i *namespace.Inode, s *savedObject) {
	if s.describes(i) {
		storeRecord(o, i, new(s.Record))
	}
	if s.Implicit && i.Attr.Type == ashlar.TypeDir && !o.ProtectionOf(i).BucketRoot {
		i.Attr.Flags |= namespace.ImplicitDir
	}
}

// loadSaved returns the saved state of a copy, or nil.
func loadSaved(o *namespace.Op, i *namespace.Inode) (*savedObject, error) {
	s := new(savedObject)
	x, ok, err := o.FindXattr(i, wire.SavedObjectXattr)
	if !ok || err != nil {
		return nil, err
	}
	if key.Decode(x.Value, s) != nil || s.Lock.Mode > wire.Compliance || s.Lock.LegalHold > wire.LegalHoldOff {
		return nil, o.Reject(ashlar.Invalid, "the extended attribute "+wire.SavedObjectXattr+" is damaged or from a newer release; upgrade, or remove it")
	}
	r, _, err := loadRecord(o, i)
	s.setHeadersAndTags(r.Info.Headers, r.Info.Tags)
	return s, err
}

// LimitSavedLock shortens the lock in a value of wire.SavedObjectXattr to the maximum retention. It is for
// keys that do not administer the cluster, which could otherwise get any lock through a later import.
func (FileHooks) LimitSavedLock(o *namespace.Op, value []byte) []byte {
	var s savedObject
	latest := retentionEnd(o.Env.Now, retentionDaysMax(o))
	if key.Decode(value, &s) != nil || s.Lock.Until <= latest { // loadSaved refuses a damaged value
		return value
	}
	s.Lock.Until = latest
	return key.Encode(&s)
}

// importSaved applies the saved state of a copy, and removes it. The caller writes the inode.
func (b *bucketOp) importSaved(i *namespace.Inode, s *savedObject) error {
	if b.ns.ProtectionOf(i).Locked(b.ns.Env, false) { // S3 has locked the copy as it is, and it must not change (I-13)
		b.ns.ReplaceXattr(i, wire.SavedObjectXattr, nil)
		return nil
	}
	if s.Lock != (wire.ObjectLock{}) && b.Settings.ObjectLock && i.Attr.Type == ashlar.TypeFile && s.describes(i) {
		// The lock may be older than the cluster's maximum retention, so only the fixed limit applies. See LimitSavedLock.
		s.Lock.Until = min(s.Lock.Until, retentionEnd(b.lockTime, wire.RetentionDaysMax))
		if protects(s.Lock) {
			if err := b.ns.RevokeGrants(i); err != nil {
				return err
			}
		}
		h := b.ns.ProtectionOf(i)
		h.Lock, h.Deadline = s.Lock, b.deadline(s.Lock)
		b.storeLock(i, h)
	}
	applySaved(b.ns, i, s)
	if b.Settings.ObjectLock || !protects(s.Lock) { // otherwise the lock belongs to a hard link in another bucket
		b.ns.ReplaceXattr(i, wire.SavedObjectXattr, nil)
	}
	b.ns.Stamp(i)
	return nil
}

// generationMax keeps the sum of a generation and a partition within the top bits of a version ID.
const generationMax = 1<<ashlar.PartitionBits - 1 - uint16(key.VolumePartition)

// importBucket evaluates wire.ImportBucket.
func (b *bucketOp) importBucket(m *wire.ImportBucket) (*wire.Empty, error) {
	t, s := &m.Traits, b.Settings
	if !s.ObjectLock && (t.Settings.ObjectLock || !b.versioned()) {
		s = t.Settings
	}
	if limit := retentionDaysMax(b.ns); 365*s.DefaultYears+s.DefaultDays > limit { // the default is for new locks
		s.DefaultYears, s.DefaultDays = 0, limit
	}
	if err := checkSettings(b.ns, &s); err != nil {
		return nil, err
	}
	b.Settings, b.Created = s, min(b.Created, t.Created)
	b.Generation = max(b.Generation, min(t.Generation, generationMax-1)+1)
	b.OwnsDirectory = b.OwnsDirectory || t.OwnsDirectory && !namespace.IsVolumeRoot(b.root)
	b.ns.Log(b.ns.Name).Text(b.name)
	return &wire.Empty{}, nil
}

// importObject evaluates wire.ImportObject.
func (b *bucketOp) importObject(m *wire.ImportObject) (*wire.Empty, error) {
	s, err := b.resolve(m.Key)
	if err != nil {
		return nil, err
	}
	i := cmp.Or(s.file, s.folder)
	if i == nil {
		return &wire.Empty{}, nil
	}
	saved, err := loadSaved(b.ns, i)
	if saved == nil {
		return &wire.Empty{}, err
	}
	if b.versioned() { // the original may have had its inode number as its ID
		var other objectRecord
		if s.unmapped != nil && !protects(saved.Lock) {
			if other, _, err = loadRecord(b.ns, s.unmapped); err != nil {
				return nil, err
			}
		}
		original := &version{inode: &namespace.Inode{Attr: ashlar.Attr{Inode: saved.Record.Inode}}, record: saved.Record}
		saved.Record.Version = b.freeID(m.Key, original, other.Version)
	}
	if err := b.importSaved(i, saved); err != nil {
		return nil, err
	}
	b.ns.Put(i)
	b.logKey(m.Key)
	if s.file == nil {
		return &wire.Empty{}, nil
	}
	if protects(b.ns.ProtectionOf(i).Lock) {
		b.pin(s)
	}
	r, _, err := loadRecord(b.ns, i)
	b.storeSummary(s, i, &r)
	return &wire.Empty{}, err
}

// importEntry evaluates wire.ImportEntry.
func (b *bucketOp) importEntry(m *wire.ImportEntry) (*wire.Empty, error) {
	b.ns.IgnoreQuotas = true // the file is charged already
	e := &m.Entry
	s, err := b.resolve(e.Key)
	if err == nil {
		err = b.checkEntryFree(s, e)
	}
	if err != nil {
		return nil, err
	}
	dir, i, err := b.entryFile(m)
	if err != nil {
		return nil, err
	}
	if e.Marker {
		err = b.importMarker(e)
	} else {
		err = b.importFile(s, e, i, len(m.Names))
	}
	if err != nil {
		return nil, err
	}
	for _, name := range m.Names {
		d, ok, err := b.ns.Find(dir, name)
		if err != nil || !ok || d.Inode != i.Attr.Inode {
			return nil, cmp.Or(err, b.ns.Fail(ashlar.NotExist, name))
		}
		b.ns.RemoveLink(dir, name, d, i)
	}
	b.ns.Put(dir)
	b.logKey(e.Key)
	return &wire.Empty{}, nil
}

func (b *bucketOp) checkEntryFree(s *slot, e *wire.BucketEntry) error {
	taken := s.unmapped != nil
	switch {
	case e.Position == 0 && e.Marker, e.Position != 0 && (e.ID == wire.LatestVersion || !b.versioned()):
		return b.ns.Reject(ashlar.Invalid, "the version has no ID or position, or the bucket has no versioning")
	case e.Position != 0:
		_, taken = b.ns.Tx.Get(key.Indexed(key.KindVersion, b.Root, e.Key, ^e.Position))
		taken = taken || b.hasOldVersion(e.Key, e.ID)
	}
	if taken {
		return b.ns.Fail(ashlar.Exist, e.Key)
	}
	return nil
}

// hasSavedState reports whether a directory has the entries of a saved bucket. It is not part of the bucket,
// unless it is on the path of a locked object (I-13).
func (b *bucketOp) hasSavedState(dir *namespace.Inode) bool {
	if dir.Attr.Type != ashlar.TypeDir || dir.Parent != b.Root || dir.Attr.Flags&ashlar.Held != 0 {
		return false
	}
	_, marked, err := b.ns.FindXattr(dir, wire.SavedBucketXattr)
	b.ns.Damage = cmp.Or(b.ns.Damage, err)
	return marked
}

// entryFile returns the directory and the file of an ImportEntry.
func (b *bucketOp) entryFile(m *wire.ImportEntry) (dir, i *namespace.Inode, err error) {
	if dir, err = b.ns.Directory(m.Dir); err != nil {
		return nil, nil, err
	}
	if !b.hasSavedState(dir) || b.Generation == 0 || len(m.Names) == 0 {
		return nil, nil, cmp.Or(b.ns.Damage, b.ns.Reject(ashlar.Invalid, "the directory does not hold the saved state of this bucket"))
	}
	d, ok, err := b.ns.Find(dir, m.Names[0])
	if err != nil || !ok {
		return nil, nil, cmp.Or(err, b.ns.Fail(ashlar.NotExist, m.Names[0]))
	}
	if i, err = b.ns.File(d.Inode); err == nil && m.Entry.Marker && i.Attr.Size > 0 {
		err = b.ns.Reject(ashlar.Invalid, "the file of a delete marker is not empty")
	}
	return dir, i, err
}

func (b *bucketOp) importMarker(e *wire.BucketEntry) error {
	number, err := key.Next(b.ns.Tx, key.VolumePartition, key.CounterID)
	b.storeVersion(e.Key, e.Position, &oldVersion{ID: e.ID, Time: e.Time, Number: key.Live(ashlar.Inode(number))})
	return err
}

// importFile adds the entry of a file, which is about to lose some names. The caller writes the inode.
func (b *bucketOp) importFile(s *slot, e *wire.BucketEntry, i *namespace.Inode, names int) error {
	saved, err := loadSaved(b.ns, i)
	if saved != nil && err == nil {
		err = b.importOrigin(s, i)
	}
	if saved != nil && err == nil {
		storeRestrictions(b.ns, i, restrictionsOf(b.ns, i).withoutInodes())
		err = b.importSaved(i, saved)
	}
	if err != nil {
		return err
	}
	if e.Position == 0 {
		b.addUnmapped(e.Key, i)
		return nil
	}
	r, _, err := loadRecord(b.ns, i)
	summarized := &r
	if int(i.Attr.Nlink) > names { // through another name, the file could become writable again
		summarized = nil
	}
	b.addOldFile(e.Key, e.Position, &oldVersion{ID: e.ID, Time: e.Time}, i, summarized)
	return err
}

// importOrigin replaces the inode numbers in the origin of a copy with the copied directories' numbers.
// For any other directory, the recorded permissions apply.
func (b *bucketOp) importOrigin(s *slot, i *namespace.Inode) error {
	var dirs origin
	x, ok, err := b.ns.FindXattr(i, originXattr)
	if !ok || key.Decode(x.Value, &dirs) != nil {
		return err
	}
	for n := range dirs {
		original := dirs[n].Inode
		if dirs[n].Inode = 0; n+1 >= len(s.dirs) {
			continue
		}
		if saved, err := loadSaved(b.ns, s.dirs[n+1]); err != nil {
			return err
		} else if saved != nil && saved.Record.Inode == original {
			dirs[n].Inode = s.dirs[n+1].Attr.Inode
		}
	}
	b.ns.ReplaceXattr(i, originXattr, key.Encode(&dirs))
	return nil
}
