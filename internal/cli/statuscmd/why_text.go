package statuscmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/report"
)

// notableMax is the number of placement groups that are listed without --groups.
const notableMax = 10

func (w *why) printFile(f *fileWhy) {
	inv := w.inv
	if f.Type != typeWords[ashlar.TypeFile] {
		inv.Sayf("%s is a %s (inode %d): it is stored as metadata on the masters and has no data on the disks", f.Path, f.Type, f.Inode)
		return
	}
	if len(f.Ranges) == 0 {
		inv.Sayf("%s is a file of %s (inode %d) without data on disks", f.Path, config.FormatSize(f.Size), f.Inode)
		return
	}
	inv.Sayf("%s: inode %d, %s in chunks of %s, striped over %s; layer %d, generation %d",
		f.Path, f.Inode, config.FormatSize(f.Size), config.FormatSize(uint64(f.ChunkSize)), command.Count(len(f.Ranges), "placement group"), f.Layer, f.Gen)
	for i, r := range f.Ranges {
		if i >= notableMax && !w.o.groups {
			inv.Sayf("  and %d more: --groups lists them", len(f.Ranges)-i)
			break
		}
		inv.Sayf("  chunks %s (%s) are in placement group %d", shorten(r.Chunks), config.FormatSize(r.Bytes), r.Group)
	}
	w.printGroups(f.Explanation)
	w.printLost(f.Explanation)
}

// shortenMax is how much of a list of chunks is printed.
const shortenMax = 60

func shorten(s string) string {
	if len(s) <= shortenMax {
		return s
	}
	return s[:strings.LastIndexByte(s[:shortenMax], ',')] + ",..."
}

// notable reports whether a group is listed without --groups.
func notable(gr *report.GroupWhy) bool {
	return gr.State != "ok" || len(gr.Moves) > 0 || gr.IfLosesAll || gr.IfLost == "unavailable" || gr.IfLost == "read-only"
}

func (w *why) printGroups(e *report.Explanation) {
	defer w.printTiers(e)
	if len(e.Groups) == 0 {
		w.inv.Sayf("no placement groups")
		return
	}
	gs := slices.Clone(e.Groups)
	slices.SortStableFunc(gs, func(a, b report.GroupWhy) int {
		return slices.Index(clustercmd.StateOrder, a.State) - slices.Index(clustercmd.StateOrder, b.State)
	})
	if len(gs) > 1 {
		plain := make([]report.GroupStatus, len(gs))
		for i := range gs {
			plain[i] = gs[i].GroupStatus
		}
		w.inv.Sayf("%s: %s", command.Count(len(gs), "placement group"), clustercmd.GroupSummary(plain))
	}
	shown, skipped := 0, 0
	for i := range gs {
		if !w.o.groups && len(gs) > 1 && (!notable(&gs[i]) || shown >= notableMax) {
			if notable(&gs[i]) {
				skipped++
			}
			continue
		}
		shown++
		w.printGroup(e, &gs[i])
	}
	if skipped > 0 {
		w.inv.Sayf("and %d more that need attention: --groups lists all", skipped)
	}
	w.printLeft(e)
}

// sentence explains the state of a group.
func sentence(gr *report.GroupWhy) string {
	inSync := 0
	for _, m := range gr.Members {
		if m.Alive && m.State == ashlar.InSync.String() {
			inSync++
		}
	}
	if inSync > gr.Copies && (gr.State == "degraded" || gr.State == "at risk") {
		return fmt.Sprintf("%d replicas are in sync, but in %s instead of %d", inSync, command.Count(gr.Copies, "failure domain"), gr.Want)
	}
	switch gr.State {
	case "ok":
		return fmt.Sprintf("all %d replicas are in sync", gr.Want)
	case "moving":
		return fmt.Sprintf("all %d replicas are in sync; data is moving to another disk", gr.Want)
	case "degraded":
		return fmt.Sprintf("%d of %d replicas are in sync", gr.Copies, gr.Want)
	case "at risk":
		return fmt.Sprintf("1 of %d replicas is in sync: if its disk is lost, the data is lost", gr.Want)
	case "read-only":
		return fmt.Sprintf("%d of %d replicas are in sync, fewer than write-min %d: reads work, but writes wait", inSync, gr.Want, gr.WriteMin)
	case "unavailable":
		if gr.Copies > 0 {
			return "its primary is unreachable; another replica is about to take over"
		}
		return "no in-sync replica is reachable: reads and writes wait"
	}
	return ""
}

func (w *why) printGroup(e *report.Explanation, gr *report.GroupWhy) {
	inv := w.inv
	inv.Sayf("placement group %d of pool %s is %s: %s (epoch %d%s)", gr.ID, gr.Pool, gr.State, sentence(gr), gr.Epoch, bytesOf(gr))
	if gr.LastCopy {
		inv.Sayf("  its last in-sync replica was restarted with no other replica to compare against; the group continues with that replica's data")
	}
	for _, m := range gr.Members {
		line := fmt.Sprintf("  disk %d on %s: %s", m.Disk, command.OrWord(m.Node, "a removed node"), m.State)
		if m.Primary {
			line += ", primary"
		}
		if !m.Alive {
			line += ", unreachable"
		} else if n := nodeOf(e, m.Node); n != nil && n.State == "silent" {
			line += fmt.Sprintf(", silent for %s", command.Elapsed(n.Silent))
		}
		if d := diskIn(e, m.Disk); d != nil && d.Damaged > d.Repaired {
			line += fmt.Sprintf(", %s on that disk", command.Count(int(d.Damaged-d.Repaired), "damaged block"))
		}
		for _, mv := range gr.Moves {
			if mv.Disk == m.Disk && mv.What != "missing" {
				line += "; " + moveLine(&mv)
			}
		}
		inv.Sayf("%s", line)
	}
	for _, mv := range gr.Moves {
		if mv.What == "missing" {
			inv.Sayf("  a replica is missing: %s", mv.Text)
		}
	}
	if line := ifLost(gr); line != "" {
		inv.Sayf("  %s", line)
	}
}

func bytesOf(gr *report.GroupWhy) string {
	if gr.Bytes == 0 {
		return ""
	}
	return ", about " + config.FormatSize(gr.Bytes) + " on each disk"
}

func nodeOf(e *report.Explanation, name string) *report.NodeStatus {
	i := slices.IndexFunc(e.Nodes, func(n report.NodeStatus) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return &e.Nodes[i]
}

func diskIn(e *report.Explanation, id uint32) *report.DiskStatus {
	i := slices.IndexFunc(e.Disks, func(d report.DiskStatus) bool { return d.ID == id })
	if i < 0 {
		return nil
	}
	return &e.Disks[i]
}

func moveLine(m *report.MoveWhy) string {
	s := m.What + " (" + m.Why + "): " + m.Text
	if m.Left > 0 {
		s += ", " + config.FormatSize(m.Left) + " left"
	}
	return s
}

// ifLost describes the state of one group after an assumed loss.
func ifLost(gr *report.GroupWhy) string {
	switch {
	case gr.IfLost == "":
		return ""
	case gr.IfLosesAll:
		return "if lost: no in-sync replica would be left, and the group's data would be lost"
	case gr.IfLost == "unavailable":
		return "if lost: the group would be unavailable until an unreachable replica returns"
	case gr.IfLost == "read-only":
		return fmt.Sprintf("if lost: writes would wait, because the replica count would drop to %d", gr.IfCopies)
	case gr.IfLost == "at risk":
		return "if lost: the group would continue with its last replica"
	case gr.IfLost == gr.State && gr.IfCopies == gr.Copies:
		return "if lost: nothing would change"
	}
	return fmt.Sprintf("if lost: the group would continue with %d replicas", gr.IfCopies)
}

// printLeft prints the amount of data that remains to be copied.
func (w *why) printLeft(e *report.Explanation) {
	left, n := uint64(0), 0
	for _, gr := range e.Groups {
		for _, m := range gr.Moves {
			if m.What == "copying" {
				left += m.Left
				n++
			}
		}
	}
	switch {
	case n == 0:
	case e.Rate > 0 && left > 0:
		w.inv.Sayf("%s being copied, %s left; the cluster copies %s/s in total, so this takes at least %s", command.Count(n, "replica")+isAre(n), config.FormatSize(left), config.FormatSize(e.Rate),
			time.Duration(float64(left)/float64(e.Rate)*float64(time.Second)).Round(time.Second))
	default:
		w.inv.Sayf("%s being copied, %s left", command.Count(n, "replica")+isAre(n), config.FormatSize(left))
	}
}

func isAre(n int) string {
	if n == 1 {
		return " is"
	}
	return " are"
}

// diskWords explains the states of a disk.
var diskWords = map[string]string{
	"ok":       "is in service",
	"silent":   "is still in service, but its node has not reported recently",
	"full":     "is in service, but has no free space or no free inodes, so writes to it fail",
	"draining": "stays in service while its data is moved to other disks",
	"drained":  "is empty, and you can remove it with ashlar disk remove",
	"offline":  "cannot be reached",
	"stalled":  "does not respond, and returns to service when it does",
	"failed":   "is no longer used",
}

func (w *why) printDisk(e *report.Explanation, d *report.DiskStatus) {
	inv := w.inv
	inv.Sayf("disk %d (%s on %s) is %s: it %s", d.ID, d.Path, command.OrWord(d.Node, "no node"), d.State, diskWords[d.State])
	if d.Drained != "" {
		inv.Sayf("  it was drained automatically: %s", d.Drained)
	}
	if d.Error != "" {
		inv.Sayf("  error: %s", d.Error)
	}
	if n := nodeOf(e, d.Node); n != nil && n.State != "up" {
		inv.Sayf("  node %s has been %s for %s; for details: ashlar why node %s", n.Name, n.State, command.Elapsed(n.Silent), n.Name)
	}
	if d.Age < 0 {
		inv.Sayf("  its usage has not been reported to the current leader")
	} else {
		inv.Sayf("  %s free of %s, %d chunks; %d blocks found damaged, %d of them repaired (as of %s ago)",
			config.FormatSize(d.Free), config.FormatSize(d.Total), d.Chunks, d.Damaged, d.Repaired, command.Elapsed(d.Age))
	}
	if d.ShardSets > 0 {
		inv.Sayf("  %s of shards in %s; %d shards found damaged, %d of them rebuilt", config.FormatSize(d.ShardBytes), command.Count(d.ShardSets, "shard set"), d.ShardsDamaged, d.ShardsRepaired)
	}
	if d.Inodes > 0 {
		inv.Sayf("  %d of %d inodes are free", d.FreeInodes, d.Inodes)
	}
	if text := clustercmd.CatalogRebuild(d.CatalogRebuild); text != "" {
		inv.Sayf("  %s", text)
	}
	coming, going, left := 0, 0, uint64(0)
	for _, gr := range e.Groups {
		for _, m := range gr.Moves {
			if m.Disk != d.ID {
				continue
			}
			switch m.What {
			case "copying":
				coming++
				left += m.Left
			case "leaving":
				going++
			}
		}
	}
	if coming > 0 {
		inv.Sayf("  incoming: %s, %s left", command.Count(coming, "replica"), config.FormatSize(left))
	}
	if going > 0 {
		inv.Sayf("  outgoing: %s", command.Count(going, "replica"))
	}
}

func (w *why) printNode(e *report.Explanation, name string) {
	n := nodeOf(e, name)
	if n == nil {
		return
	}
	line := fmt.Sprintf("node %s at %s is %s", n.Name, n.Addr, n.State)
	if n.State != "up" {
		line += " (for " + command.Elapsed(n.Silent) + ")"
	}
	if n.Drain {
		line += ", and is being drained"
	}
	w.inv.Sayf("%s", line)
	for i := range e.Disks {
		if e.Disks[i].Node == name {
			w.printDisk(e, &e.Disks[i])
		}
	}
}

// damageIfLost names the remaining disks whose damage the lost disks may be needed to repair.
func damageIfLost(e *report.Explanation) (lines []string) {
	for _, id := range e.Lost.DamagedDisks {
		name := fmt.Sprintf("disk %d", id)
		if d := diskIn(e, id); d != nil {
			name += " on " + d.Node
		}
		lines = append(lines, "data could be lost: "+name+" has damaged blocks or missing files that are not repaired yet")
	}
	return lines
}

// printLost prints the effects of an assumed loss.
func (w *why) printLost(e *report.Explanation) {
	l := e.Lost
	if l == nil {
		return
	}
	var what []string
	what = append(what, l.Nodes...)
	for _, d := range l.Disks {
		what = append(what, fmt.Sprintf("disk %d", d))
	}
	w.inv.Sayf("if %s were lost now, of %s:", strings.Join(what, " and "), command.Count(l.Groups, "placement group"))
	for _, line := range []struct {
		n    int
		text string
	}{
		{l.Gone, "would lose their last in-sync replica: their data would be lost"},
		{l.Unavailable, "would be unavailable until an unreachable replica returns"},
		{l.ReadOnly, "would accept no writes (fewer replicas than write-min)"},
		{l.AtRisk, "would continue with their last replica"},
		{l.Degraded, "would continue with a replica missing"},
		{l.Whole, "would keep all their replicas"},
		{l.Groups - l.Touched, "would not be affected"},
		{l.Homeless, "could not be repaired: no suitable disk would be left for a new replica"},
	} {
		if line.n > 0 {
			w.inv.Sayf("  %d %s", line.n, line.text)
		}
	}
	for _, line := range slices.Concat(shardsIfLost(e), damageIfLost(e)) {
		w.inv.Sayf("  %s", line)
	}
	switch {
	case !l.Majority:
		w.inv.Sayf("  the masters would lose their quorum: %d of %d would be left, %d are needed; the cluster would stop until enough return", l.Left, l.Voters, l.Needed)
	case !l.HasLeader:
		w.inv.Sayf("  the masters would keep their quorum and elect a new leader: %d of %d would be left", l.Left, l.Voters)
	default:
		w.inv.Sayf("  the masters would keep their quorum: %d of %d would be left", l.Left, l.Voters)
	}
}
