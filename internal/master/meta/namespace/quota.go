package namespace

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// directoryQuotas sets, moves and recounts the quotas of directories.
type directoryQuotas struct{ op *Op }

func (o *Op) quota() directoryQuotas { return directoryQuotas{o} }

// quotaOf returns the account of the quota that is set on a directory, or nil.
func (dq directoryQuotas) quotaOf(i *Inode) *account {
	if i.Attr.Project == 0 || i.Attr.Type != ashlar.TypeDir {
		return nil
	}
	if a := dq.op.account(i.Attr.Project); a != nil && a.Dir == i.Attr.Inode {
		return a
	}
	return nil
}

// recounting tells whether what belongs to a project is still being found out.
func (dq directoryQuotas) recounting(project uint32) bool {
	if project == 0 {
		return false
	}
	a := dq.op.account(project)
	return a != nil && (a.Recounts > 0 || a.Dir == 0)
}

// projectDepth is how many projects can be around one another; each is written
// when something in the innermost changes.
const projectDepth = 16

// within tells whether a project is another one, or within it, and how many there
// are from it to the volume.
func (dq directoryQuotas) within(project, outer uint32) (inner bool, depth int) {
	dq.op.around(project, func(a *account) {
		inner = inner || a.project == outer
		depth++
	})
	return inner, depth - 1
}

// recharge counts an inode towards another project from now on. The caller
// writes it.
func (dq directoryQuotas) recharge(i *Inode, project uint32) error {
	dq.op.add(i.Attr.Project, -1, -BytesOf(i))
	if err := dq.op.charge(project, 1, BytesOf(i)); err != nil {
		return err
	}
	i.Attr.Project = project
	return nil
}

// moveTo counts an inode towards the project of the directory that it goes to,
// as far as that can be done at once: a directory with something in it stays in
// its project (as on ext4 and XFS, whoever moves it copies), unless it is counted
// as a whole, being a project's, and so does a file that has other names. With
// force both move nevertheless, and Recount charges the directory's contents later.
func (dq directoryQuotas) moveTo(i, dir *Inode, force bool) error {
	dq.op.UseVolumeOf(dir)
	to := dir.Attr.Project
	if a := dq.quotaOf(i); a != nil {
		return dq.moveProject(a, to)
	}
	from := i.Attr.Project
	if from == to {
		return nil
	}
	if dq.op.predicted { // the quota is newer than the change, which the client has reported as done
		force = true
	} else if force {
		if err := dq.checkTreeFits(i, to); err != nil {
			return err
		}
	}
	anyway := force || dq.recounting(from) || dq.recounting(to)
	if (i.Entries > 0 || i.Attr.Type != ashlar.TypeDir && i.Attr.Nlink > 1) && !anyway {
		return dq.op.Reject(ashlar.CrossVolume, "the source and destination directories are under different quotas")
	}
	if err := dq.recharge(i, to); err != nil {
		return err
	}
	if !dq.recounting(to) && (!force || to == 0) {
		to = from
	}
	dq.mark(i, to)
	return nil
}

// moveProject puts a project within another one. That can not be within itself:
// its directory is not, but the other one's may just have come from there.
func (dq directoryQuotas) moveProject(a *account, to uint32) error {
	if a.Parent == to {
		return nil
	}
	if inner, depth := dq.within(to, a.project); inner || depth >= projectDepth {
		return dq.op.Reject(ashlar.CrossVolume, "the move would nest a quota inside itself or exceed the maximum nesting depth of quotas")
	}
	dq.op.add(a.Parent, -int64(a.Inodes), -int64(a.Bytes))
	if err := dq.op.charge(to, int64(a.Inodes), int64(a.Bytes)); err != nil {
		return err
	}
	a.Parent, a.changed = to, true
	return nil
}

// moveLink is moveTo for another name of an inode: its first if it was made
// without one.
func (dq directoryQuotas) moveLink(i, dir *Inode) error {
	switch {
	case i.Attr.Project == dir.Attr.Project:
		return nil
	case i.Attr.Nlink == 0:
		return dq.moveTo(i, dir, false)
	}
	dq.op.UseVolumeOf(dir)
	if dq.op.predicted || dq.recounting(i.Attr.Project) || dq.recounting(dir.Attr.Project) {
		return nil
	}
	return dq.op.Reject(ashlar.CrossVolume, "the source and destination directories are under different quotas")
}

// renameProjects counts what a rename moves, and makes, where it will be.
func (dq directoryQuotas) renameProjects(v *move) error {
	if v.has(wire.RenameWhiteout) {
		if err := dq.op.countNew(v.oldDir); err != nil {
			return err
		}
	}
	if !v.across() {
		// Who replaces a name gets its place, which Recount may have passed.
		dq.op.UseVolumeOf(v.oldDir)
		dq.follow(v.from, v.oldDir.Attr.Project, v.oldDir.Attr.Project)
		if v.exchange() {
			dq.follow(v.to, v.oldDir.Attr.Project, v.oldDir.Attr.Project)
		}
		return nil
	}
	force := v.has(wire.RenameAcrossQuotas)
	if v.exchange() {
		if err := dq.moveTo(v.to, v.oldDir, force); err != nil {
			return err
		}
	}
	return dq.moveTo(v.from, v.newDir, force)
}

// openForLimits returns the directory of a request that sets or removes limits, if the request is valid.
func (dq directoryQuotas) openForLimits(ino ashlar.Inode, set uint8) (*Inode, error) {
	i, err := dq.op.Inode(ino)
	switch {
	case err != nil:
		return nil, err
	case i.Attr.Type != ashlar.TypeDir:
		return nil, dq.op.Fail(ashlar.NotDir, "")
	case wire.InSnapshot(ino):
		return nil, checkLive(dq.op.Name, ino)
	case !dq.op.Cred.Checked && dq.op.Cred.UID != 0:
		return nil, dq.op.Fail(ashlar.NotOwner, "")
	case i.Attr.Nlink == 0:
		return nil, dq.op.Reject(ashlar.NotExist, "the directory was removed")
	case set == 0 || set&wire.QuotaRemove != 0 && set != wire.QuotaRemove || set > wire.QuotaRemove:
		return nil, dq.op.Reject(ashlar.Invalid, "a quota request must either set limits or remove the quota")
	}
	dq.op.UseVolumeOf(i)
	return i, nil
}

// setQuota evaluates wire.SetQuota. What is in a directory already is counted in
// the background, by Recount.
func (dq directoryQuotas) setQuota(m *wire.SetQuota) (wire.Message, error) {
	dq.op.Name = "set quota"
	i, err := dq.openForLimits(m.Inode, m.Set)
	if err != nil {
		return nil, err
	}
	a := dq.quotaOf(i)
	if i.Parent == m.Inode { // the root: its quota is the volume's
		a = dq.op.account(0)
	}
	if dq.op.Damage != nil {
		return nil, dq.op.Damage
	}
	var limits Usage
	if a != nil && m.Set != wire.QuotaRemove {
		limits = a.Usage
	}
	if m.Set&wire.QuotaBytes != 0 {
		limits.BytesLimit = m.Bytes
	}
	if m.Set&wire.QuotaInodes != 0 {
		limits.InodesLimit = m.Inodes
	}
	none := limits.BytesLimit|limits.InodesLimit == 0
	switch {
	case none && (a == nil || a.BytesLimit|a.InodesLimit == 0):
		return nil, dq.op.Reject(ashlar.NotExist, "the directory has no quota")
	case none && a.project != 0: // what it counted is for the one around it
		a.Dir = 0
		dq.retag(i, a.Parent, a.project)
	case a == nil:
		if a, err = dq.newProject(i); err != nil {
			return nil, err
		}
	}
	a.BytesLimit, a.InodesLimit, a.changed = limits.BytesLimit, limits.InodesLimit, true
	dq.op.Log(dq.op.Name).Inode(m.Inode).Text("bytes").Number(a.BytesLimit).Text("inodes").Number(a.InodesLimit)
	return &wire.Empty{}, nil
}

// newProject makes a directory one that is counted as a whole.
func (dq directoryQuotas) newProject(i *Inode) (*account, error) {
	if _, depth := dq.within(i.Attr.Project, 0); depth >= projectDepth {
		return nil, dq.op.Reject(ashlar.Invalid, "the maximum nesting depth of quotas would be exceeded")
	}
	id, err := dq.nextID()
	if err != nil {
		return nil, err
	}
	a := &account{project: id, changed: true}
	a.Dir, a.Volume, a.Parent = i.Attr.Inode, i.Volume, i.Attr.Project
	dq.op.accounts = append(dq.op.accounts, a)
	dq.retag(i, a.project, a.project)
	return a, nil
}

// nextID returns an unused number for a project or a table of owners.
func (dq directoryQuotas) nextID() (uint32, error) {
	n, err := key.Next(dq.op.Tx, dq.op.partition, key.CounterProject)
	if err == nil && n > math.MaxUint32 {
		err = dq.op.Reject(ashlar.NoSpace, "no more quotas can be created, because the cluster has used all of its quota IDs")
	}
	return uint32(n), err
}

// retag counts an inode towards another project, whatever the limits, and marks
// it if that concerns what is in it, for the sake of a project.
func (dq directoryQuotas) retag(i *Inode, project, sake uint32) {
	dq.op.add(i.Attr.Project, -1, -BytesOf(i))
	dq.op.add(project, 1, BytesOf(i))
	i.Attr.Project = project
	dq.op.Put(i)
	dq.mark(i, sake)
}

// getQuotas evaluates wire.GetQuotas.
func (dq directoryQuotas) getQuotas(m *wire.GetQuotas) (wire.Message, error) {
	dq.op.Name = "get quotas"
	i, err := dq.op.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := dq.op.Volume(i.Volume)
	if err != nil {
		return nil, err
	}
	dq.op.UseVolumeOf(i)
	r := &wire.QuotasReply{}
	if !m.All {
		dq.op.around(i.Attr.Project, func(a *account) { dq.listQuota(r, a, vol) })
	} else {
		ps := dq.projects(m.After)
		if len(ps) == wire.QuotasMax {
			r.Next = ps[len(ps)-1]
		}
		for _, p := range ps {
			if a := dq.op.account(p); a != nil && (p == 0 || a.Volume == i.Volume) {
				dq.listQuota(r, a, vol)
			}
		}
	}
	return r, dq.op.Damage
}

// projects lists up to wire.QuotasMax projects of a partition that are numbered
// above after, the volume first.
func (dq directoryQuotas) projects(after uint32) (out []uint32) {
	if after == 0 {
		out = append(out, 0)
	}
	_, hi := key.Range(dq.op.partition, key.KindQuota)
	dq.op.Tx.Scan(key.Quota(dq.op.partition, after+1), hi, func(k, _ []byte) bool {
		out = append(out, key.Tail32(k, 0))
		return len(out) < wire.QuotasMax
	})
	return out
}

// listQuota adds a quota to an answer if it limits anything.
func (dq directoryQuotas) listQuota(r *wire.QuotasReply, a *account, vol *Volume) {
	if a.BytesLimit|a.InodesLimit == 0 {
		return
	}
	q := wire.Quota{
		ID: a.project, Dir: a.Dir, Bytes: a.Bytes, BytesLimit: a.BytesLimit, Inodes: a.Inodes, InodesLimit: a.InodesLimit,
		Counting: a.Recounts > 0,
	}
	if a.project == 0 {
		q.Dir = vol.Root
	}
	path, ok := Path(dq.op.Tx, q.Dir)
	if !ok { // the directory was removed, and is open
		return
	}
	q.Path = path
	r.List = append(r.List, q)
}

// statFS evaluates wire.StatFS, or wire.StatSpace if diskInodes is set.
func (dq directoryQuotas) statFS(ino ashlar.Inode, diskInodes bool) (wire.Message, error) {
	dq.op.Name = "statfs"
	i, err := dq.op.Inode(ino)
	if err != nil {
		return nil, err
	}
	to, err := dq.op.pools().destinationOf(i)
	if err != nil {
		return nil, err
	}
	dq.op.UseVolumeOf(i)
	r := &wire.StatFSReply{Left: math.MaxUint64, InodesLeft: math.MaxUint64}
	r.Total, r.Free = dq.op.Env.Space.Space(to.pool)
	dq.op.around(i.Attr.Project, func(a *account) {
		if r.Limit == 0 && (a.BytesLimit > 0 || a.project == 0) {
			r.Limit, r.Used = a.BytesLimit, a.Bytes
		}
		if r.InodesLeft == math.MaxUint64 && (a.InodesLimit > 0 || a.project == 0) {
			r.Inodes = a.Inodes
		}
		r.Left = min(r.Left, left(a.Bytes, a.BytesLimit))
		r.InodesLeft = min(r.InodesLeft, left(a.Inodes, a.InodesLimit))
	})
	if diskInodes {
		r.InodesLeft = min(r.InodesLeft, dq.op.Env.Space.FreeInodes(to.pool))
	} else {
		dq.op.owners().limitStatFS(r, i)
	}
	return r, dq.op.Damage
}

// getReservation evaluates wire.GetSpaceReservation.
func (dq directoryQuotas) getReservation(m *wire.GetSpaceReservation) (wire.Message, error) {
	dq.op.Name = "reserve quota space"
	i, err := dq.op.Inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := dq.op.Volume(i.Volume)
	if err != nil {
		return nil, err
	}
	r := &wire.SpaceReservation{Bytes: math.MaxUint64, Ms: math.MaxUint32}
	for _, pool := range dq.op.pools().all(i.Volume, vol) { // the client does not know which of them its files get
		bytes, d := dq.op.Env.Space.Allow(pool, dq.op.Session)
		r.Bytes, r.Ms = min(r.Bytes, bytes), min(r.Ms, uint32(d.Milliseconds()))
	}
	return r, nil
}

// left is how much more a limit allows.
func left(n, limit uint64) uint64 {
	if limit == 0 {
		return math.MaxUint64
	}
	return limit - min(n, limit)
}

// HasQuota reports whether a quota is set on a directory below the root.
func (o *Op) HasQuota(dir *Inode) bool { return o.quota().quotaOf(dir) != nil }
