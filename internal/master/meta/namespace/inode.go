package namespace

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Inode reads an inode; one that does not exist is ashlar.Stale.
func (o *Op) Inode(ino ashlar.Inode) (*Inode, error) {
	i := o.record()
	if o.cache != nil {
		return i, o.cache.LoadInode(ino, i)
	}
	ok, err := key.Load(o.Tx, key.Inode(ino), i)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, o.Fail(ashlar.Stale, "")
	}
	i.Attr.Inode, i.stored = ino, i.Attr.Version
	i.derive()
	if err := o.Snapshots().checkAccessible(i); err != nil {
		return nil, err
	}
	return i, nil
}

// derive sets what attributes tell that follows from the rest of the record.
func (i *Inode) derive() {
	i.Attr.Blocks = blocks(&i.Attr)
	i.Attr.Flags &^= ashlar.NoXattrs
	if i.Xattrs == 0 {
		i.Attr.Flags |= ashlar.NoXattrs
	}
}

// blocks is the st_blocks of an inode. The masters do not know about holes: a
// file counts as if it had none. A symbolic link lives in its inode.
func blocks(a *ashlar.Attr) uint64 {
	if a.Type == ashlar.TypeSymlink {
		return 0
	}
	return (a.Size + 511) / 512
}

// File reads a regular file; a directory is ashlar.IsDir, anything else
// ashlar.Invalid.
func (o *Op) File(ino ashlar.Inode) (*Inode, error) {
	i, err := o.Inode(ino)
	switch {
	case err != nil:
		return nil, err
	case i.Attr.Type == ashlar.TypeDir:
		return nil, o.Fail(ashlar.IsDir, "")
	case i.Attr.Type != ashlar.TypeFile:
		return nil, o.Reject(ashlar.Invalid, "the file is not a regular file")
	}
	return i, nil
}

// Directory reads a directory that a name is looked up in: it must be one,
// and be searchable by the caller.
func (o *Op) Directory(ino ashlar.Inode) (*Inode, error) {
	d, err := o.Inode(ino)
	if err != nil {
		return nil, err
	}
	if d.Attr.Type != ashlar.TypeDir {
		return nil, o.Fail(ashlar.NotDir, "")
	}
	return d, o.CheckAccess(d, MayExec)
}

// Put writes an inode. The reply then shows its new attributes.
func (o *Op) Put(i *Inode) {
	i.derive()
	o.changed = append(o.changed, i)
	if o.cache != nil {
		o.cache.StoreInode(i)
		return
	}
	if i.stored != i.Attr.Version && i.stored != 0 {
		o.Summaries().DropSummary(i)
	}
	if HasOneName(i) && o.Summaries().IsSummarized(i.Parent) {
		o.summaryWork.files = append(o.summaryWork.files, i.Attr.Inode)
	}
	i.stored = i.Attr.Version
	o.SetKey(key.Inode(i.Attr.Inode), key.EncodeSize(i, 160))
}

// PutHidden is Put for an inode that the reply must not show.
func (o *Op) PutHidden(i *Inode) {
	o.Put(i)
	o.changed = o.changed[:len(o.changed)-1]
}

// entry is the answer that shows an inode.
func (o *Op) entry(i *Inode) *wire.Entry {
	if o.memory != nil {
		o.memory.answer = wire.Entry{Attr: i.Attr, Object: i.Object}
		return &o.memory.answer
	}
	return &wire.Entry{Attr: i.Attr, Object: i.Object, Unsettled: i.LayerChanging}
}

// addChanged adds the other inodes that were changed to an answer.
func (o *Op) addChanged(e *wire.Entry) {
	for n, i := range o.changed {
		ino := i.Attr.Inode
		if ino == e.Attr.Inode || IsHolder(i) || slices.ContainsFunc(o.changed[:n], func(j *Inode) bool { return j.Attr.Inode == ino }) {
			continue
		}
		e.Also = append(e.Also, wire.Leased{Attr: i.Attr})
	}
}

// named is entry with the file's name, for chunks that are about to be
// written.
func (o *Op) named(i *Inode) *wire.Entry {
	e := o.entry(i)
	if i.Attr.Type == ashlar.TypeFile {
		e.Hint = FullPath(o.Tx, i.Attr.Inode)
	}
	return e
}

// Origin is what chunks of an inode are to note of it; false if it is no file,
// or has no name.
func Origin(tx key.Tx, ino ashlar.Inode) (wire.Origin, bool) {
	i, err := (&Op{Tx: tx, Name: "origin"}).Inode(ino)
	if err != nil || i.Attr.Type != ashlar.TypeFile {
		return wire.Origin{}, false
	}
	a, hint := &i.Attr, FullPath(tx, ino)
	return wire.Origin{Owner: ino, UID: a.UID, GID: a.GID, Mode: a.Mode, Mtime: a.Mtime, Hint: hint}, hint != ""
}

// FullPath returns "volume:/path" of an inode, at most wire.HintMax bytes from
// its end; "" if it has no name any more.
func FullPath(tx key.Tx, ino ashlar.Inode) string {
	o := &Op{Tx: tx, Name: "path"}
	i, err := o.Inode(ino)
	if err != nil {
		return ""
	}
	vol, err := o.Volume(i.Volume)
	path, ok := Path(tx, ino)
	if err != nil || !ok { // it is without a name, and only a hint is missing
		return ""
	}
	full := vol.Name + ":" + path
	return full[max(0, len(full)-wire.HintMax):]
}

// plausible returns t, or the present time if t is so far in the future that it came from a wrong
// clock. Only a change that also raises the inode's version may take its ctime back, because
// clients order the states of one version by their ctimes.
func (o *Op) plausible(t int64) int64 {
	if t > o.Env.Now+int64(wire.ClockSkewMax) && o.cache == nil && !o.predicted {
		return o.Env.Now
	}
	return t
}

// Touch records a change of the content: it sets ctime and mtime, and raises the version.
func (o *Op) Touch(i *Inode) {
	i.Attr.Ctime = o.plausible(i.Attr.Ctime)
	o.Stamp(i)
	i.Attr.Mtime = i.Attr.Ctime
	i.Attr.Version++
}

// Stamp sets the ctime. It never goes back, because a client whose clock is ahead may have set the previous one.
func (o *Op) Stamp(i *Inode) {
	if i.Attr.Ctime > o.Env.Now {
		i.Attr.Ctime++ // so that everybody can tell which is later
		return
	}
	i.Attr.Ctime = o.Env.Now
}

// Permission bits as access(2) numbers them.
const (
	MayExec  = 1
	MayWrite = 2
	MayRead  = 4
)

// modeAllows is the classic check of mode bits: one class decides. It makes no exception for root.
func modeAllows(c *ashlar.Cred, a *ashlar.Attr, mask uint16) bool {
	bits := a.Mode
	switch {
	case c.UID == a.UID:
		bits >>= 6
	case c.Has(a.GID):
		bits >>= 3
	}
	return bits&mask == mask
}

// CheckAccess checks the caller's permission, unless the client has checked it.
func (o *Op) CheckAccess(i *Inode, mask uint16) error {
	if o.Cred.Checked {
		return nil
	}
	return o.check(i, mask)
}

// check asks the access control list, if there is one that the group bits do
// not already say all of, and otherwise the mode. Root may do all, but execute only what somebody may.
func (o *Op) check(i *Inode, mask uint16) error {
	ok := false
	switch a, c := &i.Attr, o.Cred; {
	case o.IsRoot():
		ok = mask&MayExec == 0 || a.Type == ashlar.TypeDir || a.Mode&0o111 != 0
	case a.Inode == o.BucketRoot && c.UID != a.UID:
		ok = o.PermissionsOverS3(i).Allows(c, mask)
	case a.Flags&ashlar.HasACL == 0 || a.Mode&0o070 == 0 || c.UID == a.UID:
		ok = modeAllows(c, a, mask)
	default:
		l, err := o.aclOf(i, acl.Access)
		if err != nil {
			return err
		}
		ok = l.Allows(c, a.GID, mask)
	}
	if !ok {
		return o.Fail(ashlar.Permission, "")
	}
	return nil
}

// IsRoot reports whether the caller overrides file permissions.
func (o *Op) IsRoot() bool { return o.Cred.UID == 0 && !o.Unprivileged }

// Owns reports whether the caller has the rights of an inode's owner.
func (o *Op) Owns(i *Inode) bool {
	return o.Cred.Checked || o.IsRoot() || o.Cred.UID == i.Attr.UID
}

// CheckDelete checks that the caller may take a name of i out of dir: write
// permission, and under the sticky bit ownership of either.
func (o *Op) CheckDelete(dir, i *Inode) error {
	if err := cmp.Or(checkLive(o.Name, i.Attr.Inode), o.Snapshots().checkSnapshotsDir(i)); err != nil {
		return err
	}
	if err := o.CheckAccess(dir, MayWrite); err != nil {
		return err
	}
	if dir.Attr.Mode&ashlar.ModeSticky != 0 && !o.Owns(i) && !o.Owns(dir) {
		return o.Reject(ashlar.NotOwner, "the directory has the sticky bit set, and the user owns neither the directory nor the file")
	}
	return nil
}

// CheckCreate checks that the caller may put a name into dir.
func (o *Op) CheckCreate(dir *Inode) error {
	if dir.Attr.Nlink == 0 {
		return o.Reject(ashlar.NotExist, "the directory was removed")
	}
	if err := checkLive(o.Name, dir.Attr.Inode); err != nil {
		return err
	}
	return o.CheckAccess(dir, MayWrite)
}

// dropPrivileges clears setuid and setgid, as a change of content by anybody
// but root does; whoever it is, capabilities go.
func (o *Op) dropPrivileges(i *Inode) {
	if o.Cred.UID != 0 && i.Attr.Mode&(ashlar.ModeSetuid|ashlar.ModeSetgid) != 0 {
		o.dropSetid(i)
	}
	o.dropCapability(i)
}

// dropSetid clears setuid, and setgid of what the group may execute or of a
// group that the caller is not in.
func (o *Op) dropSetid(i *Inode) {
	i.Attr.Mode &^= ashlar.ModeSetuid
	if i.Attr.Mode&0o010 != 0 || o.Cred.UID != 0 && !o.Cred.Has(i.Attr.GID) {
		i.Attr.Mode &^= ashlar.ModeSetgid
	}
}

// dropCapability takes a file's capabilities away. The caller writes the
// inode.
func (o *Op) dropCapability(i *Inode) {
	if i.Attr.Flags&ashlar.HasCapability != 0 {
		o.deleteXattr(i, capability)
		i.Attr.Flags &^= ashlar.HasCapability
	}
}

// CheckName refuses what can not be the name of anything.
func (o *Op) CheckName(name string) error {
	switch {
	case len(name) > ashlar.NameMax:
		return o.Fail(ashlar.NameTooLong, "")
	case name == "" || strings.IndexByte(name, '/') >= 0 || strings.IndexByte(name, 0) >= 0:
		return o.Reject(ashlar.Invalid, "the name is empty or contains '/' or a NUL byte")
	}
	return nil
}

// checkNewName is CheckName for a name to be created. "." and ".." exist already.
func (o *Op) checkNewName(name string) error {
	if special(name) {
		return o.Fail(ashlar.Exist, name)
	}
	return o.CheckName(name)
}

// special tells whether a name is "." or "..".
func special(name string) bool { return name == "." || name == ".." }

// InodeIfAny returns an inode, even a trashed one, or nil.
func (o *Op) InodeIfAny(ino ashlar.Inode) *Inode {
	i, err := LoadInode(o.Tx, ino)
	if err != nil {
		o.Damage = err
	}
	return i
}

// IsVolumeRoot reports whether a directory is the root of its volume.
func IsVolumeRoot(dir *Inode) bool { return dir.Parent == dir.Attr.Inode }

// decodeInode decodes the record of an inode. It returns nil for an absent one.
func decodeInode(ino ashlar.Inode, value []byte) (*Inode, error) {
	if value == nil {
		return nil, nil
	}
	i := new(Inode)
	if err := key.Decode(value, i); err != nil {
		return nil, ashlar.E("read metadata", ashlar.Corrupt, key.String(key.Inode(ino)), err)
	}
	i.Attr.Inode, i.stored = ino, i.Attr.Version
	return i, nil
}

// LoadInode reads the record of an inode, or returns nil.
func LoadInode(tx key.Tx, ino ashlar.Inode) (*Inode, error) {
	if value, ok := tx.Get(key.Inode(ino)); ok {
		return decodeInode(ino, value)
	}
	return nil, nil
}

// HasName reports whether an inode exists and is in the directory tree.
func HasName(i *Inode) bool { return i != nil && i.Attr.Nlink > 0 }
