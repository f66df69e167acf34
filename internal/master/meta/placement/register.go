package placement

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Registered is what a registration gave.
type Registered struct {
	Node    ashlar.NodeID
	Session ashlar.SessionID
	Disks   []ashlar.DiskID // in the order of the message
	Lives   []wire.Life     // of these disks; see wire.RegisterReply
	// Replaced is the session of the incarnation before, 0 if there was none
	// or it is known to be over.
	Replaced ashlar.SessionID
	// First: the node was not known. Again: this registration was made before.
	First, Again bool
	Added        []*Disk // that were not known
}

// Register takes a new incarnation of a chunkserver under a session of its
// own, which open makes. It is refused with Busy while another data directory
// or address or a later incarnation lives under its name, or one of its disks on another live
// node; with Fenced if a disk is older than it was and comes from elsewhere, or
// had the last replica of anything; with WrongCluster if a disk that nobody knows
// holds chunks, or a disk was removed. Repeating a registration changes nothing.
func Register(tx Tx, now int64, open func(ashlar.NodeID) (ashlar.SessionID, error), m *wire.Register) (*Registered, error) {
	v, err := Load(tx)
	if err != nil {
		return nil, err
	}
	n, err := v.claimNode(m)
	if err != nil {
		return nil, err
	}
	old, err := v.claimDisks(m, n)
	if err != nil {
		return nil, err
	}
	if err := refuseRemoved(tx, m); err != nil {
		return nil, err
	}
	first, known := n == nil, v.DiskIDs()
	if first {
		id, err := issue(tx, key.CounterNode)
		if err != nil {
			return nil, err
		}
		n = &Node{ID: ashlar.NodeID(id), Name: m.Name, UUID: m.UUID}
		v.Nodes[n.ID] = n
		key.StoreNumber(tx, key.NodeName(n.Name), uint64(n.ID))
	}
	again := n.Up && n.Incarnation == m.Incarnation
	out := &Registered{Node: n.ID, First: first, Again: again}
	if n.Up && !again {
		out.Replaced = n.Session
	}
	if !n.Up {
		n.Since = now
	}
	n.UUID, n.Addr, n.Rack, n.Incarnation, n.Process, n.Up = m.UUID, m.Addr, m.Rack, m.Incarnation, m.Process, true
	if !again {
		if n.Session, err = open(n.ID); err != nil {
			return nil, err
		}
	}
	out.Session = n.Session
	putNode(tx, n)
	if out.Disks, err = v.registerDisks(tx, now, m, n, old); err != nil {
		return nil, err
	}
	for _, id := range out.Disks {
		out.Lives = append(out.Lives, v.Disks[id].Life)
		if !slices.Contains(known, id) {
			out.Added = append(out.Added, v.Disks[id])
		}
	}
	if !again {
		v.restarted(tx, now, n.ID, old)
	}
	return out, nil
}

// Fenced notes that a node has acknowledged every fence up to a revision, if
// session is still the node's. It is logged because a new leader has to know,
// and nobody tells it again.
func Fenced(tx Tx, id ashlar.NodeID, session ashlar.SessionID, revision uint64) error {
	n, ok, err := getNode(tx, id)
	if err != nil || !ok || n.Session != session || n.Fenced >= revision {
		return err
	}
	n.Fenced = revision
	putNode(tx, n)
	return nil
}

// Lived notes the numbers that disks were given while the session of their node lasts.
func Lived(tx Tx, session ashlar.SessionID, disks []wire.DiskInfo) error {
	for i := range disks {
		id, _, err := key.LoadNumber(tx, key.DiskUUID(disks[i].UUID))
		if err != nil {
			return err
		}
		d, ok, err := getDisk(tx, ashlar.DiskID(id))
		if err != nil {
			return err
		}
		if !ok || disks[i].Life.N <= d.Life.N {
			continue
		}
		n, ok, err := getNode(tx, d.Node)
		if err != nil {
			return err
		}
		if ok && n.Session == session {
			d.Life = disks[i].Life
			putDisk(tx, d)
		}
	}
	return nil
}

func (v *View) claimNode(m *wire.Register) (*Node, error) {
	switch {
	case m.Name == "" || len(m.Name) > ashlar.NameMax:
		return nil, fail("register", ashlar.Invalid, m.Name, "a node name must be 1 to 255 bytes long")
	case m.Addr == "" || m.Incarnation == 0 || m.UUID == (wire.UUID{}):
		return nil, fail("register", ashlar.Invalid, m.Name, "the node's registration lacks its address, its process incarnation or its data directory ID (a bug or"+
			" version mismatch in the sender)")
	}
	for _, id := range v.NodeIDs() {
		n := v.Nodes[id]
		switch {
		case n.Name == m.Name && n.UUID != m.UUID && n.Up:
			return nil, fail("register", ashlar.Busy, m.Name, "a node with this name and a different data directory is already running at "+n.Addr)
		case n.Name != m.Name && n.UUID == m.UUID:
			return nil, fail("register", ashlar.Invalid, m.Name, "this data directory belongs to node "+n.Name)
		case n.Name == m.Name && n.Up && n.Incarnation != m.Incarnation && n.Addr != m.Addr:
			// A restart where the old process listened proves that one dead;
			// this may be a copy, and the old one's lease holds (I-6).
			return nil, fail("register", ashlar.Busy, m.Name, "this node is still registered as running at "+n.Addr)
		case n.Name == m.Name && n.Up && v.Predates(m, n):
			return nil, fail("register", ashlar.Busy, m.Name, "a later run of this node is still registered; a node that was restored from a snapshot joins when that registration expires")
		case n.Name == m.Name:
			return n, nil
		}
	}
	return nil, nil
}

// incarnationSpan is the distance within which two incarnations count as attempts of one process.
// A chunkserver adds at most 2^28 for each attempt.
const incarnationSpan = 1 << 44

// Predates reports whether a registration may have been sent before the node's current one. Such a
// registration does not prove that the current incarnation has stopped serving (I-6).
func (v *View) Predates(m *wire.Register, n *Node) bool {
	if m.Process == n.Process {
		switch {
		case m.Incarnation-n.Incarnation < incarnationSpan:
			return false
		case n.Incarnation-m.Incarnation < incarnationSpan:
			return true
		}
	}
	// Each process raises the open count of its disks.
	return slices.ContainsFunc(m.Disks, func(in wire.DiskInfo) bool {
		d := v.diskByUUID(in.UUID)
		return d != nil && d.Node == n.ID && d.Attached && in.Owner < d.Owner
	})
}

// outdated are disks that are older than they were.
type outdated map[ashlar.DiskID]bool

func (o outdated) not(m *ashlar.Member) bool { return !o[m.Disk] }

// claimDisks checks whose the disks are, and returns those that are older than they were.
func (v *View) claimDisks(m *wire.Register, n *Node) (outdated, error) {
	old := outdated{}
	seen := map[wire.UUID]bool{}
	for i := range m.Disks {
		in := &m.Disks[i]
		if in.UUID == (wire.UUID{}) || seen[in.UUID] {
			return nil, fail("register", ashlar.Invalid, in.Path, "the disk ID is missing, or another disk of this node has the same ID")
		}
		seen[in.UUID] = true
		d := v.diskByUUID(in.UUID)
		if d == nil && in.Chunks > 0 {
			// Taken in, it would be told to delete what nobody knows (I-5).
			return nil, fail("register", ashlar.WrongCluster, in.Path, fmt.Sprintf(
				"the disk contains %d chunks but is unknown to the masters, because the masters were recreated or the disk was removed; restore the previous masters, or empty the disk if you do not need its data", in.Chunks))
		}
		if d == nil {
			continue
		}
		moved := n == nil || d.Node != n.ID
		if host := v.Nodes[d.Node]; moved && host != nil && host.Up && d.Attached {
			return nil, fail("register", ashlar.Busy, in.Path, fmt.Sprintf("disk %d is already in use on node %s", d.ID, host.Name))
		}
		if !d.older(in) {
			continue
		}
		old[d.ID] = true
		if moved && !d.Accepted {
			return nil, fail("register", ashlar.Fenced, in.Path, fmt.Sprintf("this is an outdated copy of disk %d; %s", d.ID, insteadOf(d.ID)))
		}
	}
	return old, v.lastOn(old)
}

func insteadOf(d ashlar.DiskID) string {
	return fmt.Sprintf("attach the up-to-date disk instead, or list the affected files with `ashlar lost list` and accept the older data with `ashlar disk accept %d --force`", d)
}

// lastOn refuses disks that are older than they were and had the last replica of a group:
// what was written since is nowhere else, and who wrote it was told that it is safe. An
// operator may go on without it, but not beside replicas that may have some of it: they
// would never be sent what is here instead.
func (v *View) lastOn(old outdated) error {
	for _, g := range v.Groups {
		if otherInSync(g, -1, old.not) || v.successor(g, old.not) >= 0 {
			continue
		}
		p := g.Group.Primary()
		d := v.Disks[g.Members[p].Disk]
		if !d.Accepted {
			return fail("register", ashlar.Fenced, d.Path, fmt.Sprintf(
				"disk %d contains older data than before, as if restored from a snapshot or backup, and it had the last replica of pg %d; %s", d.ID, g.ID, insteadOf(d.ID)))
		}
		for i, m := range g.Members {
			if i != p {
				return fail("register", ashlar.Fenced, d.Path, fmt.Sprintf(
					"disk %d may contain data that disk %d is missing for pg %d; to continue without that data, stop the node of the first disk and run `ashlar disk remove --force %d`", m.Disk, d.ID, g.ID, m.Disk))
			}
		}
	}
	return nil
}

func (v *View) diskByUUID(u wire.UUID) *Disk {
	for _, d := range v.Disks {
		if d.UUID == u {
			return d
		}
	}
	return nil
}

// registerDisks records the disks that came and those that did not.
func (v *View) registerDisks(tx Tx, now int64, m *wire.Register, n *Node, old outdated) ([]ashlar.DiskID, error) {
	ids := make([]ashlar.DiskID, len(m.Disks))
	for i := range m.Disks {
		in := &m.Disks[i]
		d := v.diskByUUID(in.UUID)
		if d == nil {
			id, err := issue(tx, key.CounterDisk)
			if err != nil {
				return nil, err
			}
			d = &Disk{ID: ashlar.DiskID(id), UUID: in.UUID, Added: now}
			v.Disks[d.ID] = d
			key.StoreNumber(tx, key.DiskUUID(d.UUID), uint64(d.ID))
		}
		if d.Node != n.ID {
			v.moveDisk(tx, d, n.ID)
		}
		d.Node, d.Path, d.Owner, d.Accepted = n.ID, in.Path, in.Owner, false
		switch {
		case !old[d.ID]:
			d.Life = in.Life
		case d.Life == (wire.Life{}): // one that it can not have
			d.Life = wire.Life{N: in.Life.N, Nonce: ^in.Life.Nonce}
		} // or it stays, until the disk says that it goes on from there
		if !d.Relabeled {
			d.Labels = slices.Clone(in.Labels)
		}
		d.Failed, d.Attached = in.Error, true
		d.Damaged = min(d.Damaged, in.Damaged) // it counts from its opening
		switch {
		case in.Error == "":
			d.Away = 0
		case d.Away == 0:
			d.Away = now
		}
		putDisk(tx, d)
		ids[i] = d.ID
	}
	for _, id := range v.DiskIDs() {
		d := v.Disks[id]
		if d.Node == n.ID && d.Attached && !slices.Contains(ids, id) {
			d.Attached, d.Away = false, now
			putDisk(tx, d)
		}
	}
	return ids, nil
}

// moveDisk records in every group of a disk that it is in another node now.
// The epoch need not rise for it: restarted does that.
func (v *View) moveDisk(tx Tx, d *Disk, to ashlar.NodeID) {
	for _, g := range v.Groups {
		if i := g.Index(d.ID); i >= 0 {
			g.Members[i].Node = to
			putGroup(tx, g)
		}
	}
}

// restarted takes the disks of a node that has a new incarnation out of the
// in-sync sets. The slot stays in-sync, and the group is marked, if nobody
// else that could be primary has the data; a slot whose disk did not come
// back goes offline. One whose disk is older than it was leaves for others that
// are down or only up to date, too: they have what it lacks.
func (v *View) restarted(tx Tx, now int64, node ashlar.NodeID, old outdated) {
	up := func(m *ashlar.Member) bool { return v.Serves(m.Disk) && m.Node != node }
	for _, g := range v.Groups {
		c := edit(g, now)
		c.old = old
		if !otherInSync(g, -1, old.not) {
			if i := v.successor(g, old.not); i >= 0 {
				c.promote(i)
			}
		}
		for i := range g.Members {
			m := &g.Members[i]
			if m.Node != node {
				continue
			}
			g.Slots[i].Failures = 0 // they were another process's
			switch serves := v.Serves(m.Disk); {
			case m.State == ashlar.InSync && (otherInSync(g, i, up) || old[m.Disk] && otherInSync(g, i, old.not)):
				c.set(i, back(serves))
			case m.State == ashlar.InSync && serves && otherInSync(g, i, anyReplica):
				// The others in-sync are down: all hold the same (I-5), and this
				// one is here. It goes on alone.
				c.promote(i)
			case m.State == ashlar.InSync && serves:
				g.LastCopy, c.hit = true, true
			case m.State != ashlar.InSync:
				c.set(i, back(serves))
				c.hit = true // a catch-up that was under way begins again
			}
		}
		c.save(tx)
	}
}

func back(serves bool) ashlar.MemberState {
	if serves {
		return ashlar.Syncing
	}
	return ashlar.Offline
}
