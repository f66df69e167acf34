package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Protection is the record of an inode that a bucket depends on (I-13). The inode has the flag ashlar.Held
// while the record exists, so that other inodes cost no lookup.
type Protection struct {
	// Entries counts the index entries that refer to the file. It outlives its last name for them.
	Entries uint32
	// BucketRoot marks the directory of a bucket, which cannot be removed.
	BucketRoot bool
	// Pinned marks a directory that has had a locked object below it. It cannot be renamed, because
	// that would change the key of the object.
	Pinned bool
	// Frozen marks a file that is write-once only while it is an old version.
	Frozen bool

	// LockedIn is the root of the bucket that set Lock.
	LockedIn ashlar.Inode
	Lock     wire.ObjectLock
	// Deadline is the end of the retention period on the clock of Env.Uptime. The period ends only
	// when both clocks have passed, so a wall clock that jumps forward does not end it.
	Deadline int64
}

func (h *Protection) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U32(c, &h.Entries)
	wire.Bool(c, &h.BucketRoot)
	wire.Bool(c, &h.Pinned)
	wire.Bool(c, &h.Frozen)
	wire.U64(c, &h.LockedIn)
	h.Lock.Fields(c)
	wire.I64(c, &h.Deadline)
}

// ProtectionOf returns the protection record of an inode, or the zero value. A damaged record fails the operation
// in Finish.
func (o *Op) ProtectionOf(i *Inode) Protection {
	if i.Attr.Flags&ashlar.Held == 0 {
		return Protection{}
	}
	h := new(Protection)
	if _, err := key.Load(o.Tx, key.Protection(i.Attr.Inode), h); err != nil {
		o.Damage = err
	}
	return *h
}

// SetProtection stores the protection record of an inode. The caller writes the inode.
func (o *Op) SetProtection(i *Inode, h Protection) {
	if h != (Protection{}) {
		i.Attr.Flags |= ashlar.Held
		o.SetBucketKey(i.Volume, key.Protection(i.Attr.Inode), key.Encode(&h))
	} else if i.Attr.Flags&ashlar.Held != 0 {
		i.Attr.Flags &^= ashlar.Held
		o.SetBucketKey(i.Volume, key.Protection(i.Attr.Inode), nil)
	}
}

// RetainedAt reports whether the retention period is running at a time, given on both clocks.
func (h *Protection) RetainedAt(now, uptime int64) bool {
	return h.Lock.Mode != wire.NoRetention && (now < h.Lock.Until || uptime < h.Deadline)
}

// Locked reports whether object lock forbids deleting the file. bypass ignores governance retention.
func (h Protection) Locked(env *Env, bypass bool) bool {
	return h.Lock.LegalHold == wire.LegalHoldOn ||
		h.Lock.Mode != wire.NoRetention && h.RetainedAt(env.Now, env.Uptime) && (!bypass || h.Lock.Mode == wire.Compliance)
}

// The causes of refusals. Package bucket returns ErrLocked too.
var (
	ErrLocked    = errors.New("the file is protected by S3 object lock")
	errWriteOnce = errors.New("the content cannot change, because the file is an old version of an S3 object, or is or was protected by S3 object lock")
	errPinned    = errors.New("the directory is part of the key of an object that is or was protected by S3 object lock")
	errIsBucket  = errors.New("the directory is an S3 bucket: remove the bucket first with `ashlar bucket remove`")
)

// CheckUnlocked refuses to change the names or attributes of a locked file, or of a file in a snapshot.
func (o *Op) CheckUnlocked(i *Inode) error {
	if err := checkLive(o.Name, i.Attr.Inode); err != nil {
		return err
	}
	if o.ProtectionOf(i).Locked(o.Env, false) {
		return ashlar.E(o.Name, ashlar.NotOwner, "", ErrLocked)
	}
	return o.Damage
}

// checkContent refuses to change the data of a write-once file.
func (o *Op) checkContent(i *Inode) error { return CheckContent(o.Name, &i.Attr) }

// CheckContent returns the error for a change of the data of a write-once file or of a file
// in a snapshot, otherwise nil.
func CheckContent(operation string, a *ashlar.Attr) error {
	if a.IsWriteOnce() {
		return ashlar.E(operation, ashlar.NotOwner, "", errWriteOnce)
	}
	return checkLive(operation, a.Inode)
}

// checkRemovable refuses to remove a name of a locked file, or the directory of a bucket.
func (o *Op) checkRemovable(i *Inode) error {
	if o.ProtectionOf(i).BucketRoot {
		return ashlar.E(o.Name, ashlar.Busy, "", errIsBucket)
	}
	return o.CheckUnlocked(i)
}

// checkMovable refuses a rename that would change the key of a locked object.
func (o *Op) checkMovable(i *Inode) error {
	if o.ProtectionOf(i).Pinned {
		return ashlar.E(o.Name, ashlar.NotOwner, "", errPinned)
	}
	return o.CheckUnlocked(i)
}

// WriteOnceAmong returns the write-once files among some inodes. It costs one seek if no bucket
// depends on an inode in their range.
func WriteOnceAmong(tx key.Tx, inodes []ashlar.Inode) map[ashlar.Inode]bool {
	if len(inodes) == 0 {
		return nil
	}
	lo, hi, held := inodes[0], inodes[0], false
	for _, ino := range inodes {
		lo, hi = min(lo, ino), max(hi, ino)
	}
	tx.Scan(key.Protection(lo), append(key.Protection(hi), 0), func(_, _ []byte) bool {
		held = true
		return false
	})
	if !held {
		return nil
	}
	o, found := &Op{Tx: tx}, map[ashlar.Inode]bool{}
	for _, ino := range inodes {
		if i, err := o.Inode(ino); err == nil && i.Attr.IsWriteOnce() {
			found[ino] = true
		}
	}
	return found
}

// IndexEntries returns the number of old versions and unmapped objects that refer to a file.
func IndexEntries(tx key.Tx, i *Inode) (uint32, error) {
	o := &Op{Tx: tx}
	entries := o.ProtectionOf(i).Entries
	return entries, o.Damage
}
