package rights

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// place is where a message may stand.
type place uint8

const (
	alone     place = 1 << iota // as a request
	inSession                   // as the body of an operation
)

// rule is what a key has to have for a kind of message.
type rule struct {
	where place
	check func(*check, wire.Message)
}

// rules has all that keys may send. Everything else is for those who administer.
var rules = map[wire.Kind]rule{}

func allow[M wire.Message](where place, f func(*check, M)) bool {
	var m M
	rules[m.Kind()] = rule{where, func(c *check, m wire.Message) { f(c, m.(M)) }}
	return true
}

// always is the rule of what names nothing but what its session has, or is cut down by Show.
func always[M wire.Message](*check, M) {}

var _ = []bool{
	// Sessions, and finding one's way.
	allow(alone, always[*wire.FindLeader]),
	allow(alone, func(_ *check, m *wire.SessionOpen) { m.Process = 0 }),
	allow(alone, (*check).hello),
	allow(alone, always[*wire.SessionRenew]),
	allow(alone, always[*wire.SessionClose]),
	allow(alone, always[*wire.SyncTrust]),
	allow(alone, always[*wire.RenewCertificate]),
	allow(inSession, always[*wire.Outcome]),
	allow(inSession, (*check).finds),
	allow(alone|inSession, always[*wire.GetGroups]),
	allow(alone|inSession, always[*wire.GetStatus]),
	allow(alone|inSession, always[*wire.GetStatusPage]),
	allow(alone|inSession, func(c *check, m *wire.ListDocuments) { c.documents(m.Prefix) }),
	allow(alone|inSession, func(c *check, m *wire.WatchDocuments) { c.documents(m.Prefix) }),

	// Reads.
	allow(inSession, func(c *check, m *wire.Lookup) { c.sees(m.Parent) }),
	allow(inSession, func(c *check, m *wire.GetAttr) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Readlink) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Readdir) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.GetXattr) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.ListXattr) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.GetXattrs) { c.sees(m.Inodes...) }),
	allow(inSession, func(c *check, m *wire.StatFS) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.StatSpace) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.GetQuotas) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.GetPool) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.ListDirectoryPools) { c.seesVolume(m.Volume) }),
	allow(inSession, (*check).readsOwnerQuotas),
	allow(inSession, func(c *check, m *wire.GetFreeSpace) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Access) { c.uses(m.Inode, m.Mask&mayWrite != 0) }),
	allow(inSession, (*check).opens),
	allow(inSession, always[*wire.Release]),

	// Changes of names and attributes.
	allow(inSession, func(c *check, m *wire.Make) { c.changes(m.Parent) }),
	allow(inSession, func(c *check, m *wire.Link) { c.changes(m.Inode, m.Parent) }),
	allow(inSession, func(c *check, m *wire.Remove) { c.changes(m.Parent, m.Closed) }),
	allow(inSession, func(c *check, m *wire.Rename) { c.changes(m.OldParent, m.NewParent) }),
	allow(inSession, func(c *check, m *wire.Clone) { c.changes(m.Source, m.Parent) }),
	allow(inSession, func(c *check, m *wire.CloneInto) { c.changes(m.Source, m.Target) }),
	allow(inSession, (*check).setsXattr),
	allow(inSession, func(c *check, m *wire.RemoveXattr) { c.changes(m.Inode) }),
	allow(inSession, (*check).setsAttr),
	allow(inSession, func(c *check, m *wire.Accessed) {
		c.changes()
		for _, a := range m.List {
			c.sees(a.Inode)
		}
	}),

	// The same under leases. Which numbers a journal may give to inodes is for package namespace.
	allow(inSession, always[*wire.GetJournalKinds]),
	allow(inSession, always[*wire.GetClock]),
	allow(inSession, func(c *check, m *wire.ReserveInodes) { c.journals(m.Inode) }),
	allow(inSession, (*check).journal),
	allow(inSession, (*check).replay),
	allow(inSession, func(c *check, m *wire.JournalCommit) {
		c.journal(&m.Journal)
		c.writes(m.Commit.Inode)
	}),

	// Changes of data.
	allow(inSession, func(c *check, m *wire.GetSpaceReservation) { c.changes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Reserve) { c.writes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Grow) { c.writes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Commit) { c.writes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.Commits) {
		c.changes()
		for _, x := range m.List {
			c.writes(x.Inode)
		}
	}),

	// Writer records of images.
	allow(inSession, func(c *check, m *wire.GetImageWriter) { c.sees(m.Inode) }),
	allow(inSession, (*check).setsImageWriter),

	// Volume snapshots.
	allow(alone|inSession, func(c *check, m *wire.ListSnapshots) { c.seesVolume(m.Volume) }),
	allow(inSession, (*check).createsSnapshot),
	allow(inSession, (*check).deletesSnapshot),
	allow(inSession, func(c *check, m *wire.CheckBase) { c.sees(m.Inode) }),
	allow(inSession, func(c *check, _ *wire.ReportRestore) { c.changes() }),
	allow(inSession, func(c *check, m *wire.HasBuckets) { c.seesVolume(m.Volume) }),
	allow(inSession, func(c *check, m *wire.RestoreObject) { c.changes(m.Source, m.Target, m.Dir) }),

	// Provisioning.
	allow(inSession, (*check).putsRecords),
	allow(inSession, (*check).setsQuota),
	allow(inSession, (*check).clonesTogether),
	allow(inSession, (*check).getsImageOwner),
	allow(inSession, (*check).cryptsTargetSecret),

	// Leases.
	allow(alone, always[*wire.WatchRecalls]),
	allow(inSession, func(c *check, m *wire.AcquireLease) { c.uses(m.Inode, m.Mode == wire.LeaseExclusive) }),
	allow(inSession, func(c *check, _ *wire.RaiseLeases) { c.changes() }), // of those that it has
	allow(inSession, func(c *check, m *wire.InheritLeases) { c.journals(m.Inodes...) }),
	allow(inSession, (*check).returns),

	// Locks.
	allow(inSession, func(c *check, m *wire.TestLock) { c.sees(m.Lock.Inode) }),
	allow(inSession, func(c *check, m *wire.SetLock) { c.uses(m.Lock.Inode, m.Lock.Type == wire.Exclusive) }),
	allow(inSession, func(c *check, m *wire.WaitLock) { c.uses(m.Lock.Inode, m.Lock.Type == wire.Exclusive) }),
	allow(inSession, func(c *check, m *wire.DelegateLocks) { c.changes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.ReturnLocks) { c.changes(m.Inode) }),
	allow(inSession, func(c *check, m *wire.ReclaimLocks) { c.uses(m.Inode, m.Exclusive()) }),
	allow(inSession, func(c *check, m *wire.SetName) { c.locks(m.Name, m.Mode) }),
	allow(inSession, func(c *check, m *wire.WaitName) { c.locks(m.Want.Name, m.Want.Mode) }),
	allow(inSession, func(c *check, m *wire.WatchName) { c.locks(m.Name, wire.NoLock) }),
}

// readsOwnerQuotas reserves the list of all owners for keys that can act as root, as repquota(8) does.
func (c *check) readsOwnerQuotas(m *wire.GetOwnerQuotas) {
	if c.sees(m.Inode); m.All && c.key.Squash {
		c.refuse(ashlar.Permission, "squashes root, so it cannot list the usage of all owners; `ashlar quota get` shows the quotas of a file")
	}
}

// journal checks each change as the operation that it is.
func (c *check) journal(m *wire.Journal) {
	c.journals()
	for _, j := range m.List {
		c.sees(j.Inode, j.Closed)
		if x, ok := j.Body.(*wire.SetXattr); ok && x.Name == wire.TrashImageXattr && c.key.Provisions() {
			c.forAdministrators() // setsXattr cannot find the pool of a file that this journal creates
		}
		rules[j.Body.Kind()].check(c, j.Body)
	}
}

// replay also keeps a key from probing other volumes with preconditions.
func (c *check) replay(m *wire.Replay) {
	c.journal(&m.Journal)
	for _, x := range m.Expect {
		for _, n := range x.Names {
			c.sees(n.Parent, n.Inode)
		}
		for _, i := range x.Inodes {
			c.sees(i.Inode)
		}
	}
}
