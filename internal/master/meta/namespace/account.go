package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Quota is the record of a project: a directory with all below it that is
// limited as a whole. What is in it counts towards the projects around it, too.
type Quota struct {
	Usage
	Dir    ashlar.Inode // 0 once there are no limits any more
	Volume ashlar.VolumeID
	Parent uint32 // the project around it, 0 if only the volume is
	// Recounts is how many directories are still marked for its sake.
	Recounts uint64
}

func (q *Quota) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &q.Inodes)
	wire.U64(c, &q.Bytes)
	wire.U64(c, &q.InodesLimit)
	wire.U64(c, &q.BytesLimit)
	wire.U64(c, &q.Dir)
	wire.U32(c, &q.Volume)
	wire.U32(c, &q.Parent)
	wire.U64(c, &q.Recounts)
}

// account is the record of a project, or of the volume as project 0, while an
// operation changes it. It is read once and written once, by Finish.
type account struct {
	Quota
	project uint32
	was     Usage // before the operation
	changed bool  // other than in what it counts
}

// savepoint is the state of the accounts before a change in a journal. A refused change may have
// counted already, and the journal continues after it.
type savepoint struct {
	accounts []account
	owners   *ownerAccounts
	marks    int
	quotas   int // length of Op.quotaChanges
}

func (s *savepoint) take(o *Op) {
	s.accounts, s.marks, s.quotas = s.accounts[:0], len(o.marks), len(o.quotaChanges)
	s.owners = o.ownerAccounts.clone()
	for _, a := range o.accounts {
		s.accounts = append(s.accounts, *a)
	}
}

func (s *savepoint) restore(o *Op) {
	o.accounts, o.marks, o.quotaChanges = o.accounts[:len(s.accounts)], o.marks[:s.marks], o.quotaChanges[:s.quotas]
	o.ownerAccounts = s.owners
	for n, a := range o.accounts {
		*a = s.accounts[n]
	}
}

// account returns the account of a project, nil if it is damaged: Finish fails
// then. A client has none.
func (o *Op) account(project uint32) *account {
	if o.cache != nil {
		return nil
	}
	for _, a := range o.accounts {
		if a.project == project {
			return a
		}
	}
	a := &account{project: project}
	var err error
	if project == 0 {
		_, err = key.Load(o.Tx, key.Usage(o.partition, o.volume), &a.Usage)
	} else {
		ok := false
		k := key.Quota(o.partition, project)
		if ok, err = key.Load(o.Tx, k, &a.Quota); err == nil && !ok {
			err = ashlar.E(o.Name, ashlar.Corrupt, key.String(k), nil)
		}
	}
	if err != nil {
		o.Damage = err
		return nil
	}
	a.was = a.Usage
	o.accounts = append(o.accounts, a)
	return a
}

// around calls fn with a project's account and those around it, the volume's
// last.
func (o *Op) around(project uint32, fn func(*account)) {
	for {
		a := o.account(project)
		if a == nil {
			return
		}
		fn(a)
		if project == 0 {
			return
		}
		project = a.Parent
	}
}

// add counts inodes and bytes, which may be below zero, towards a project and
// those around it.
func (o *Op) add(project uint32, inodes, bytes int64) {
	o.around(project, func(a *account) {
		a.Inodes += uint64(inodes)
		a.Bytes += uint64(bytes)
	})
}

// charge is add for what is new there: it fails, and counts nothing, if that is
// more than a limit allows. An operation that does not fail has charged before
// it writes (N-1).
func (o *Op) charge(project uint32, inodes, bytes int64) error {
	o.add(project, inodes, bytes)
	full := false
	o.around(project, func(a *account) {
		full = full || over(a.Inodes, a.was.Inodes, a.InodesLimit) || over(a.Bytes, a.was.Bytes, a.BytesLimit)
	})
	if full && !o.IgnoreQuotas {
		o.add(project, -inodes, -bytes)
		return o.Fail(ashlar.Quota, "")
	}
	return o.Damage
}

// over tells whether an operation leads, or goes further, beyond a limit.
func over(n, was, limit uint64) bool { return limit != 0 && n > limit && n > was }

// UseVolumeOf selects the volume whose accounts the operation changes. An operation changes only one.
func (o *Op) UseVolumeOf(i *Inode) {
	if o.volume != 0 && o.volume != i.Volume { // only a journal could be
		o.Damage = ashlar.E(o.Name, ashlar.IO, "", errors.New("one request cannot change several volumes"))
	}
	o.volume, o.partition = i.Volume, ashlar.PartitionOf(i.Attr.Inode)
}

// limited tells whether any limit on inodes counts for a project.
func (o *Op) limited(project uint32) (yes bool) {
	o.around(project, func(a *account) { yes = yes || a.InodesLimit > 0 })
	return yes || o.owners().limitsInodes()
}

// BytesOf returns the bytes that an inode counts towards quotas.
func BytesOf(i *Inode) int64 {
	if i.Attr.Type == ashlar.TypeFile && !IsTemporaryClone(i) {
		return int64(i.Attr.Size)
	}
	return 0
}

// chargeAll is charge for the project, the user and the group of an inode.
func (o *Op) chargeAll(a *ashlar.Attr, inodes, bytes int64) error {
	if err := o.owners().checkBothFit(a, inodes, bytes); err != nil {
		return err
	}
	if err := o.charge(a.Project, inodes, bytes); err != nil {
		return err
	}
	o.owners().addToOwners(a, inodes, bytes)
	return nil
}

// Count adds an inode to the usage of its project, user and group, whatever their limits. A sign of -1 subtracts it.
func (o *Op) Count(i *Inode, sign int64) {
	o.UseVolumeOf(i)
	o.add(i.Attr.Project, sign, sign*BytesOf(i))
	o.owners().addToOwners(&i.Attr, sign, sign*BytesOf(i))
}

// countNew counts the inode that newInode is about to make in a directory.
func (o *Op) countNew(dir *Inode) error {
	o.UseVolumeOf(dir)
	return o.chargeAll(&ashlar.Attr{Inode: o.given, Project: dir.Attr.Project, UID: o.Cred.UID, GID: o.groupIn(dir)}, 1, 0)
}

// countGone counts an inode that is removed.
func (o *Op) countGone(i *Inode) {
	o.Count(i, -1)
	if p := i.Attr.Project; p != 0 && i.Attr.Type == ashlar.TypeDir {
		if a := o.account(p); a != nil && a.Dir == i.Attr.Inode {
			a.Dir = 0
		}
	}
}

// SetSize changes the size of a regular file and counts it (N-5). It fails if
// there is no quota for that; the record alone is changed, which the caller
// writes.
func (o *Op) SetSize(i *Inode, size uint64) error {
	if size == i.Attr.Size {
		return nil
	}
	o.UseVolumeOf(i)
	if !IsTemporaryClone(i) { // as in BytesOf
		if err := o.chargeAll(&i.Attr, 0, int64(size)-int64(i.Attr.Size)); err != nil {
			return err
		}
	}
	i.Attr.Size = size
	return nil
}

// ChargeTo moves a file without a name to the quota of a directory.
func (o *Op) ChargeTo(i, dir *Inode) error {
	if i.Attr.Project == dir.Attr.Project {
		return nil
	}
	o.add(i.Attr.Project, -1, -BytesOf(i))
	i.Attr.Project = dir.Attr.Project
	return o.charge(i.Attr.Project, 1, BytesOf(i))
}

// CheckQuotas fails if some bytes would exceed a quota of a directory or of the calling user. It counts
// nothing. It ignores group quotas, because a file's group depends on its final directory.
func (o *Op) CheckQuotas(dir *Inode, bytes int64) error {
	if err := o.charge(dir.Attr.Project, 0, bytes); err != nil {
		return err
	}
	o.add(dir.Attr.Project, 0, -bytes)
	return o.owners().checkFits(wire.QuotaOwner{ID: o.Cred.UID}, 0, bytes)
}
