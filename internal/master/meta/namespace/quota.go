package namespace

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// heads returns the account of the project that an inode is the directory of,
// nil if it is of none.
func (o quotaOp) heads(i *Inode) *account {
	if i.Attr.Project == 0 || i.Attr.Type != ashlar.TypeDir {
		return nil
	}
	if a := o.account(i.Attr.Project); a != nil && a.Dir == i.Attr.Inode {
		return a
	}
	return nil
}

// recounting tells whether what belongs to a project is still being found out.
func (o quotaOp) recounting(project uint32) bool {
	if project == 0 {
		return false
	}
	a := o.account(project)
	return a != nil && (a.Recounts > 0 || a.Dir == 0)
}

// projectDepth is how many projects can be around one another; each is written
// when something in the innermost changes.
const projectDepth = 16

// within tells whether a project is another one, or within it, and how many there
// are from it to the volume.
func (o quotaOp) within(project, outer uint32) (inner bool, depth int) {
	o.around(project, func(a *account) {
		inner = inner || a.project == outer
		depth++
	})
	return inner, depth - 1
}

// recharge counts an inode towards another project from now on. The caller
// writes it.
func (o quotaOp) recharge(i *Inode, project uint32) error {
	o.add(i.Attr.Project, -1, -bytesOf(i))
	if err := o.charge(project, 1, bytesOf(i)); err != nil {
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
func (o quotaOp) moveTo(i, dir *Inode, force bool) error {
	o.in(dir)
	to := dir.Attr.Project
	if a := o.heads(i); a != nil {
		return o.moveProject(a, to)
	}
	from := i.Attr.Project
	if from == to {
		return nil
	}
	if o.predicted { // the quota is newer than the change, which the client has reported as done
		force = true
	} else if force {
		if err := o.checkTreeFits(i, to); err != nil {
			return err
		}
	}
	anyway := force || o.recounting(from) || o.recounting(to)
	if (i.Entries > 0 || i.Attr.Type != ashlar.TypeDir && i.Attr.Nlink > 1) && !anyway {
		return o.reject(ashlar.CrossVolume, "the source and destination directories are under different quotas")
	}
	if err := o.recharge(i, to); err != nil {
		return err
	}
	if !o.recounting(to) && (!force || to == 0) {
		to = from
	}
	o.mark(i, to)
	return nil
}

// moveProject puts a project within another one. That can not be within itself:
// its directory is not, but the other one's may just have come from there.
func (o quotaOp) moveProject(a *account, to uint32) error {
	if a.Parent == to {
		return nil
	}
	if inner, depth := o.within(to, a.project); inner || depth >= projectDepth {
		return o.reject(ashlar.CrossVolume, "the move would nest a quota inside itself or exceed the maximum nesting depth of quotas")
	}
	o.add(a.Parent, -int64(a.Inodes), -int64(a.Bytes))
	if err := o.charge(to, int64(a.Inodes), int64(a.Bytes)); err != nil {
		return err
	}
	a.Parent, a.changed = to, true
	return nil
}

// moveLink is moveTo for another name of an inode: its first if it was made
// without one.
func (o quotaOp) moveLink(i, dir *Inode) error {
	switch {
	case i.Attr.Project == dir.Attr.Project:
		return nil
	case i.Attr.Nlink == 0:
		return o.moveTo(i, dir, false)
	}
	o.in(dir)
	if o.predicted || o.recounting(i.Attr.Project) || o.recounting(dir.Attr.Project) {
		return nil
	}
	return o.reject(ashlar.CrossVolume, "the source and destination directories are under different quotas")
}

// renameProjects counts what a rename moves, and makes, where it will be.
func (o quotaOp) renameProjects(v *move) error {
	if v.has(wire.RenameWhiteout) {
		if err := o.countNew(v.oldDir); err != nil {
			return err
		}
	}
	if !v.across() {
		// Who replaces a name gets its place, which Recount may have passed.
		o.in(v.oldDir)
		o.follow(v.from, v.oldDir.Attr.Project, v.oldDir.Attr.Project)
		if v.exchange() {
			o.follow(v.to, v.oldDir.Attr.Project, v.oldDir.Attr.Project)
		}
		return nil
	}
	force := v.has(wire.RenameAcrossQuotas)
	if v.exchange() {
		if err := o.moveTo(v.to, v.oldDir, force); err != nil {
			return err
		}
	}
	return o.moveTo(v.from, v.newDir, force)
}

// openForLimits returns the directory of a request that sets or removes limits, if the request is valid.
func (o quotaOp) openForLimits(ino ashlar.Inode, set uint8) (*Inode, error) {
	i, err := o.inode(ino)
	switch {
	case err != nil:
		return nil, err
	case i.Attr.Type != ashlar.TypeDir:
		return nil, o.fail(ashlar.NotDir, "")
	case wire.InSnapshot(ino):
		return nil, checkLive(o.name, ino)
	case !o.cred.Checked && o.cred.UID != 0:
		return nil, o.fail(ashlar.NotOwner, "")
	case i.Attr.Nlink == 0:
		return nil, o.reject(ashlar.NotExist, "the directory was removed")
	case set == 0 || set&wire.QuotaRemove != 0 && set != wire.QuotaRemove || set > wire.QuotaRemove:
		return nil, o.reject(ashlar.Invalid, "a quota request must either set limits or remove the quota")
	}
	o.in(i)
	return i, nil
}

// setQuota evaluates wire.SetQuota. What is in a directory already is counted in
// the background, by Recount.
func (o quotaOp) setQuota(m *wire.SetQuota) (wire.Message, error) {
	o.name = "set quota"
	i, err := o.openForLimits(m.Inode, m.Set)
	if err != nil {
		return nil, err
	}
	a := o.heads(i)
	if i.Parent == m.Inode { // the root: its quota is the volume's
		a = o.account(0)
	}
	if o.damage != nil {
		return nil, o.damage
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
		return nil, o.reject(ashlar.NotExist, "the directory has no quota")
	case none && a.project != 0: // what it counted is for the one around it
		a.Dir = 0
		o.retag(i, a.Parent, a.project)
	case a == nil:
		if a, err = o.newProject(i); err != nil {
			return nil, err
		}
	}
	a.BytesLimit, a.InodesLimit, a.changed = limits.BytesLimit, limits.InodesLimit, true
	o.say(o.name).sayInode(m.Inode).say("bytes").sayNumber(a.BytesLimit).say("inodes").sayNumber(a.InodesLimit)
	return &wire.Empty{}, nil
}

// newProject makes a directory one that is counted as a whole.
func (o quotaOp) newProject(i *Inode) (*account, error) {
	if _, depth := o.within(i.Attr.Project, 0); depth >= projectDepth {
		return nil, o.reject(ashlar.Invalid, "the maximum nesting depth of quotas would be exceeded")
	}
	id, err := o.nextID()
	if err != nil {
		return nil, err
	}
	a := &account{project: id, changed: true}
	a.Dir, a.Volume, a.Parent = i.Attr.Inode, i.Volume, i.Attr.Project
	o.accounts = append(o.accounts, a)
	o.retag(i, a.project, a.project)
	return a, nil
}

// nextID returns an unused number for a project or a table of owners.
func (o quotaOp) nextID() (uint32, error) {
	n, err := key.Next(o.tx, o.partition, key.CounterProject)
	if err == nil && n > math.MaxUint32 {
		err = o.reject(ashlar.NoSpace, "no more quotas can be created, because the cluster has used all of its quota IDs")
	}
	return uint32(n), err
}

// retag counts an inode towards another project, whatever the limits, and marks
// it if that concerns what is in it, for the sake of a project.
func (o quotaOp) retag(i *Inode, project, sake uint32) {
	o.add(i.Attr.Project, -1, -bytesOf(i))
	o.add(project, 1, bytesOf(i))
	i.Attr.Project = project
	o.put(i)
	o.mark(i, sake)
}

// getQuotas evaluates wire.GetQuotas.
func (o quotaOp) getQuotas(m *wire.GetQuotas) (wire.Message, error) {
	o.name = "get quotas"
	i, err := o.inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := o.volumeOf(i)
	if err != nil {
		return nil, err
	}
	o.in(i)
	r := &wire.QuotasReply{}
	if !m.All {
		o.around(i.Attr.Project, func(a *account) { o.listQuota(r, a, vol) })
	} else {
		ps := o.projects(m.After)
		if len(ps) == wire.QuotasMax {
			r.Next = ps[len(ps)-1]
		}
		for _, p := range ps {
			if a := o.account(p); a != nil && (p == 0 || a.Volume == i.Volume) {
				o.listQuota(r, a, vol)
			}
		}
	}
	return r, o.damage
}

// projects lists up to wire.QuotasMax projects of a partition that are numbered
// above after, the volume first.
func (o quotaOp) projects(after uint32) (out []uint32) {
	if after == 0 {
		out = append(out, 0)
	}
	_, hi := key.Range(o.partition, key.KindQuota)
	o.tx.Scan(key.Quota(o.partition, after+1), hi, func(k, _ []byte) bool {
		out = append(out, key.Tail32(k, 0))
		return len(out) < wire.QuotasMax
	})
	return out
}

// listQuota adds a quota to an answer if it limits anything.
func (o quotaOp) listQuota(r *wire.QuotasReply, a *account, vol *Volume) {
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
	path, ok := Path(o.tx, q.Dir)
	if !ok { // the directory was removed, and is open
		return
	}
	q.Path = path
	r.List = append(r.List, q)
}

// statFS evaluates wire.StatFS, or wire.StatSpace if diskInodes is set.
func (o quotaOp) statFS(ino ashlar.Inode, diskInodes bool) (wire.Message, error) {
	o.name = "statfs"
	i, err := o.inode(ino)
	if err != nil {
		return nil, err
	}
	to, err := o.pools().destinationOf(i)
	if err != nil {
		return nil, err
	}
	o.in(i)
	r := &wire.StatFSReply{Left: math.MaxUint64, InodesLeft: math.MaxUint64}
	r.Total, r.Free = o.env.Space.Space(to.pool)
	o.around(i.Attr.Project, func(a *account) {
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
		r.InodesLeft = min(r.InodesLeft, o.env.Space.FreeInodes(to.pool))
	} else {
		o.owners().limitStatFS(r, i)
	}
	return r, o.damage
}

// getAllowance evaluates wire.GetAllowance.
func (o quotaOp) getAllowance(m *wire.GetAllowance) (wire.Message, error) {
	o.name = "reserve quota space"
	i, err := o.inode(m.Inode)
	if err != nil {
		return nil, err
	}
	vol, err := o.volumeOf(i)
	if err != nil {
		return nil, err
	}
	r := &wire.AllowanceReply{Bytes: math.MaxUint64, Ms: math.MaxUint32}
	for _, pool := range o.pools().all(i.Volume, vol) { // the client does not know which of them its files get
		bytes, d := o.env.Space.Allow(pool, o.session)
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
