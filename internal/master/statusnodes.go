package master

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// States of nodes and disks.
const (
	nodeUp     = "up"
	nodeSilent = "silent"
	nodeDown   = "down"

	diskFull     = "full"
	diskDraining = "draining"
	diskDrained  = "drained"
	diskOffline  = "offline"
	diskFailed   = "failed"
	diskStalled  = "stalled"
)

// figures are what a chunkserver said of a disk, and when.
type figures struct {
	wire.DiskInfo
	at clock.Time
}

// hearing is how well a chunkserver that is in service is heard.
type hearing struct {
	silent time.Duration // since its last renewal
	never  bool          // not yet since this leader leads
	closed bool          // the connection of its last renewal is
	ahead  time.Duration // its time of day of the leader's
	room   placement.Usage
}

func (r *report) gather() {
	l, now := r.l, r.l.m.clk.Now()
	r.refused = l.refusedDisks()
	r.hearing = map[ashlar.NodeID]hearing{}
	r.disks = map[wire.UUID]figures{}
	r.progress = map[seat]wire.SyncProgress{}
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	for u, f := range l.figures {
		r.disks[u] = f
	}
	var all []copying
	for id, s := range l.servers {
		r.hearing[id] = hearing{silent: now.Sub(s.renewed), never: s.conn == nil, closed: s.conn != nil && !s.heard(), ahead: s.ahead, room: s.room}
		r.s.Synced += s.synced
		r.speed += s.speed.perSec()
		for u, d := range s.disks {
			r.disks[u] = figures{d, s.renewed}
		}
		c := copying{speed: &s.speed, end: s.end}
		for k, p := range s.progress {
			r.progress[k] = p
			if r.isCopied(k) {
				c.left += p.Left
			}
		}
		all = append(all, c)
		r.left += c.left
	}
	r.done = foretell(all)
}

// isCopied tells whether a member is being brought up to date.
func (r *report) isCopied(k seat) bool {
	g := r.v.Group(k.group)
	if g == nil {
		return false
	}
	i, p := g.Index(k.disk), r.v.Pool(g.Pool)
	return i >= 0 && g.Members[i].State == ashlar.Syncing && r.v.Serves(k.disk) && p != nil && !p.Paused
}

// silence says why the word of a node in service is not to be relied on, ""
// if it is.
func (r *report) silence(id ashlar.NodeID) string {
	switch h := r.hearing[id]; {
	case h.closed:
		return "has closed its connection"
	case h.never:
		return "has not reported since the last leader election"
	case h.silent > r.l.m.cfg.Dead/2:
		return fmt.Sprintf("has not reported for %.1f s", h.silent.Seconds())
	}
	return ""
}

func (r *report) nodes() {
	for _, id := range r.v.NodeIDs() {
		n := r.v.Nodes[id]
		st := wire.NodeStatus{
			ID: uint32(id), Name: n.Name, Addr: n.Addr, Rack: n.Rack, Alive: n.Up, State: nodeUp,
			Incarnation: uint64(n.Incarnation), Drain: n.Drain,
		}
		if n.Up {
			st.Silent = r.hearing[id].silent.Seconds()
			if why := r.silence(id); why != "" {
				st.State = nodeSilent
				r.doubt(n, why)
			}
			r.clock(n.Name, r.hearing[id].ahead)
			r.room(n.Name, r.hearing[id].room)
		} else {
			st.State, st.Silent = nodeDown, time.Duration(r.now-n.Since).Seconds()
		}
		if !n.Up && len(r.refused[n.Name]) == 0 { // otherwise the node runs, and its disks are the problem
			r.risk(ofNode(wire.RiskNodeDown, n.Name), warning, fmt.Sprintf("node %s has been down for %s", n.Name, r.ago(n.Since)),
				fmt.Sprintf("%s; %s; for details: ashlar why node %s", r.downAdvice(n.Name), r.replaced(n), n.Name))
		}
		r.s.Nodes = append(r.s.Nodes, st)
	}
}

// roomLow is how little room for a node's data directory is told of: less than this, and
// than a tenth of the file system.
const roomLow = 512 << 20

// room tells of a node whose data directory will soon have no room.
func (r *report) room(node string, u placement.Usage) {
	if u.Free < min(roomLow, u.Total/10) {
		r.risk(ofNode(wire.RiskNodeRoom, node), warning, fmt.Sprintf("node %s has only %d MiB free for its data directory", node, u.Free>>20),
			"free some space on that file system: a master stops when its data directory is full, and all masters need about the same space")
	}
}

// doubt is about a node whose copies still count for placement: nobody should
// be told that all is well on the word of a process that may be gone.
func (r *report) doubt(n *placement.Node, why string) {
	severity := warning
	if len(r.v.GroupsOn(n.ID)) > 0 {
		severity = degraded
		h := r.hearing[n.ID]
		r.s.Redundant = r.s.Redundant && !h.closed && !h.never
	}
	r.risk(ofNode(wire.RiskNodeSilent, n.Name), severity, fmt.Sprintf("node %s %s: its replicas may be unreachable", n.Name, why),
		fmt.Sprintf("the node is marked down if it does not report for %s", r.l.m.cfg.Dead))
}

// ago writes how long ago something was.
func (r *report) ago(t int64) string {
	return time.Duration(r.now - t).Round(time.Second).String()
}

// replaced tells when the seats on the disks of a node that went away are
// given to others.
func (r *report) replaced(n *placement.Node) string {
	f := placement.Facts{RepairAfter: r.l.m.cfg.RepairAfter}
	after, seats := time.Duration(0), 0
	for _, g := range r.v.GroupsOn(n.ID) {
		for _, m := range g.Members {
			if m.Node != n.ID {
				continue
			}
			p := r.v.Pool(g.Pool)
			if p != nil && p.Paused {
				return fmt.Sprintf("its data is not re-replicated, because repair of pool %s is paused", p.Name)
			}
			if t := f.RepairTime(p); seats == 0 || t < after {
				after = t
			}
			seats++
		}
	}
	if seats == 0 && r.missedRestore(n) {
		return "do not empty its disks: they were missing when the metadata was restored, and may have newer data than the cluster (see " + missedRestorePage + ")"
	}
	if seats == 0 {
		return "it holds no data"
	}
	if left := after - time.Duration(r.now-n.Since); left > 0 {
		return fmt.Sprintf("otherwise re-replication of its data starts in %s", left.Round(time.Second))
	}
	return "its data is being re-replicated, if other nodes can take it"
}

// missedRestore reports whether a disk of a node has been missing since before the last restore.
func (r *report) missedRestore(n *placement.Node) bool {
	for _, d := range r.v.Disks {
		if d.Node == n.ID && errors.Is(r.l.view(func(tx meta.Tx) error { return placement.CheckNotNewer(tx, d) }), ashlar.Conflict) {
			return true
		}
	}
	return false
}

// diskState is the word for a disk. in is what was last said of it.
func (r *report) diskState(d *placement.Disk, in *figures) string {
	why := d.Failed
	if why == "" && r.v.Serves(d.ID) {
		why = in.Error // about to be recorded
	}
	switch {
	case strings.HasPrefix(why, wire.StalledPrefix):
		return diskStalled
	case why != "":
		return diskFailed
	case !r.v.Serves(d.ID):
		return diskOffline
	case r.silence(d.Node) != "":
		return nodeSilent
	case r.v.Draining(d.ID) && r.v.Seats(d.ID) == 0:
		return diskDrained
	case r.v.Draining(d.ID):
		return diskDraining
	case in.Total > 0 && in.Free == 0:
		return diskFull
	}
	return healthy
}

func (r *report) diskStatus(d *placement.Disk) (wire.DiskStatus, figures) {
	in, known := r.disks[d.UUID]
	st := wire.DiskStatus{
		ID: uint32(d.ID), Path: d.Path, UUID: fmt.Sprintf("%x", d.UUID[:]), State: r.diskState(d, &in), Error: d.Failed,
		Labels: d.Labels, Total: in.Total, Free: in.Free, Chunks: in.Chunks, Groups: r.v.Seats(d.ID),
		Damaged: in.Damaged, Repaired: in.Repaired, Inherited: in.Inherited, Age: -1,
	}
	r.addSpace(d, &st)
	if st.Error == "" {
		st.Error = in.Error
	}
	if d.Drain {
		st.Drained = d.Why
	}
	if known {
		st.Age = r.l.m.clk.Now().Sub(in.at).Seconds()
	}
	if n := r.v.Nodes[d.Node]; n != nil {
		st.Node = n.Name
	}
	return st, in
}

func (r *report) diskList() {
	counted := map[placement.FileSystemID]bool{}
	for _, id := range r.v.DiskIDs() {
		d := r.v.Disks[id]
		st, in := r.diskStatus(d)
		if fs := r.v.FileSystem(id); r.v.Serves(id) && !counted[fs] { // an unreachable disk is no capacity
			counted[fs] = true
			r.s.Total += in.Total
			r.s.Free += in.Free
		}
		r.diskRisks(d, &st)
		r.s.Disks = append(r.s.Disks, st)
	}
}

// diskRisks says what is wrong with a disk.
func (r *report) diskRisks(d *placement.Disk, st *wire.DiskStatus) {
	name := diskName(st)
	why := fmt.Sprintf("; for details: ashlar why disk %d", d.ID)
	switch st.State {
	case diskFailed:
		r.risk(ofDisk(wire.RiskDiskFailed, st), warning, fmt.Sprintf("%s failed: %s", name, st.Error),
			"check the kernel log; if the disk is healthy, repair and mount its file system and restart the node; "+r.lostDiskAdvice(d.ID)+why)
	case diskStalled:
		r.risk(ofDisk(wire.RiskDiskStalled, st), warning, fmt.Sprintf("%s %s", name, st.Error),
			"the disk returns to service when it responds again; check the kernel log; "+r.lostDiskAdvice(d.ID)+why)
	case diskOffline:
		if n := r.v.Nodes[d.Node]; n != nil && n.Up && !r.isRefused(d.ID) { // otherwise another problem names the cause
			r.risk(ofDisk(wire.RiskDiskOffline, st), warning, name+" is offline, although its node is up",
				"check the node's log and that the disk is mounted; the disk rejoins as soon as it is readable; "+r.lostDiskAdvice(d.ID)+why)
		}
	case diskFull:
		if st.Free == 0 { // otherwise it lacks inodes: see diskInodes
			r.risk(ofDisk(wire.RiskDiskFull, st), degraded, name+" is full", "delete files or add a disk"+why)
		}
	case diskDraining:
		if d.Why != "" {
			r.risk(ofDisk(wire.RiskDiskDraining, st), warning, fmt.Sprintf("%s is being drained automatically: %s", name, d.Why),
				fmt.Sprintf("replace the disk when it is empty; to keep using it: ashlar disk undrain %d%s", d.ID, why))
		}
	case diskDrained:
		text := name + " is drained and empty"
		if d.Why != "" {
			text += ", because " + d.Why
		}
		r.risk(ofDisk(wire.RiskDiskDrained, st), warning, text, r.drainedAdvice(d, st))
	}
	own := st.Damaged - min(st.Repaired, st.Damaged)
	if lost := min(st.Inherited, own); lost > 0 { // no fault of this disk's
		own -= lost
		r.risk(ofDisk(wire.RiskBlocksLost, st), degraded, fmt.Sprintf("%s has %s with no intact replica: reads of this data fail", name, blocks(lost)),
			lostBlocksAdvice+"; a disk may have older data in chunk files named *.old"+why)
	}
	if own > 0 {
		r.risk(ofDisk(wire.RiskDiskDamaged, st), degraded, fmt.Sprintf("%s has %d damaged blocks", name, own), r.damageAdvice(d)+why)
	}
}

func blocks(n uint64) string {
	if n == 1 {
		return "1 block"
	}
	return fmt.Sprintf("%d blocks", n)
}
