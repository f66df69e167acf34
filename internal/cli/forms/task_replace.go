package forms

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

// pathIsFree reports whether the directory of a disk can be unmounted for its replacement.
func pathIsFree(d *report.DiskStatus) bool {
	return slices.Contains([]string{"offline", "stalled", "failed"}, d.State) && d.PathUsedBy == 0
}

// isBeingReplaced reports whether a disk has a replacement that is still part of the cluster.
func (t *task) isBeingReplaced(d report.DiskStatus) bool {
	return slices.ContainsFunc(t.Status.Disks, func(o report.DiskStatus) bool { return o.ID == d.ReplacedBy })
}

// chosenDisk returns nil if the user has not chosen a disk yet.
func (t *task) chosenDisk() (*report.DiskStatus, error) {
	if t.Answers["disk"] == "" {
		return nil, nil
	}
	for i, d := range t.Status.Disks {
		if fmt.Sprint(d.ID) != t.Answers["disk"] {
			continue
		}
		if t.isBeingReplaced(d) {
			return nil, fmt.Errorf("disk %d is already being replaced by disk %d, so leave the new drive mounted; the overview shows the progress", d.ID, d.ReplacedBy)
		}
		if !slices.ContainsFunc(t.Status.Nodes, func(n report.NodeStatus) bool { return n.Name == d.Node && n.Alive }) {
			return nil, fmt.Errorf("node %s is down, so its disk may be intact: start the node, and then open this task again", d.Node)
		}
		return &t.Status.Disks[i], nil
	}
	return nil, fmt.Errorf("the cluster has no disk %q; a replaced disk is removed when it is empty", t.Answers["disk"])
}

// askWhichDisk lists the disks, those in the worst state first.
func (t *task) askWhichDisk() (*console.Questions, error) {
	st := *t.Status
	st.Disks = slices.DeleteFunc(slices.Clone(st.Disks), t.isBeingReplaced)
	slices.SortStableFunc(st.Disks, func(a, b report.DiskStatus) int { return int(table.SeverityOf(b.State) - table.SeverityOf(a.State)) })
	choices := diskChoices(&choiceLookup{Call: console.Call{Status: &st}}).Choices
	if len(choices) == 0 {
		return nil, errors.New("the cluster has no disk yet")
	}
	for i, c := range choices {
		choices[i].Note = "Disk " + c.Value + ": " + c.Note
	}
	intro := "Moves the data of a failed or working disk to a new disk on the same node. The node keeps running."
	for _, d := range t.Status.Disks {
		if t.isBeingReplaced(d) {
			intro += fmt.Sprintf(" Disk %d is already being replaced by disk %d.", d.ID, d.ReplacedBy)
		}
	}
	return &console.Questions{
		Intro: intro, Button: "Continue", Continues: true,
		List: []console.Question{{Key: "disk", Label: "Disk to replace", Control: console.Menu, Choices: choices, Default: choices[0].Value}},
	}, nil
}

func (t *task) askReplace(context.Context) (*console.Questions, error) {
	d, err := t.chosenDisk()
	if err != nil {
		return nil, err
	} else if d == nil {
		return t.askWhichDisk()
	}
	var drives []string
	for _, drive := range d.Drives {
		text := strings.TrimSpace(drive.Device + " " + drive.Model)
		if drive.Serial != "" {
			text += " with the serial number " + drive.Serial
		}
		drives = append(drives, text)
	}
	intro := fmt.Sprintf("Disk %d is at %s on node %s, and its state is %s.", d.ID, d.Path, d.Node, d.State)
	if d.PathUsedBy != 0 {
		intro = fmt.Sprintf("Disk %d was on node %s, and its state is %s. Disk %d now uses its directory, so leave that mounted.", d.ID, d.Node, d.State, d.PathUsedBy)
	}
	if len(drives) > 0 {
		intro += " Its drive is " + strings.Join(drives, ", ") + "."
	}
	if d.State == "offline" && pathIsFree(d) {
		intro += " If the drive is intact and only not mounted, mount it again instead."
	}
	dir, first := d.Path, []console.Instruction{{
		Title: "Take out the old drive", Text: "umount --lazy " + command.ShellQuoted(d.Path),
		Note: "Run this as root on " + d.Node + " if the disk is still mounted, and then swap the drives. Keep the old drive until the cluster is healthy.",
	}}
	if !pathIsFree(d) {
		dir, first = t.freeDiskPath(d), nil
	}
	if !pathIsFree(d) && d.PathUsedBy == 0 {
		intro += " Leave it in place, so that its data stays redundant."
	}
	return &console.Questions{
		Intro: intro, Button: "Replace the disk",
		First: append(first, console.Instruction{
			Title: "Mount the new drive",
			Note: "Run this as root on " + d.Node + ", with the new drive's name from lsblk in place of NEW. The first command erases that drive. " +
				"If your disks are encrypted, set up LUKS first. Enter the mount in /etc/fstab too.",
			Text: fmt.Sprintf("mkfs.xfs /dev/NEW\nmkdir -p %s\nmount /dev/NEW %[1]s", command.ShellQuoted(dir)),
		}),
		List: []console.Question{
			{Key: "disk", Control: console.Hidden},
			{Key: "directory", Label: "Mount point of the new drive", Default: dir, Required: true},
			{Key: "system-disk", Label: "The directory is on the node's system disk", Control: console.Checkbox, Advanced: true},
		},
	}, nil
}

// freeDiskPath proposes a mount point next to a disk's directory.
func (t *task) freeDiskPath(d *report.DiskStatus) string {
	for n := 2; ; n++ {
		dir := fmt.Sprint(strings.TrimRight(d.Path, "0123456789"), n)
		if !slices.ContainsFunc(t.Status.Disks, func(o report.DiskStatus) bool { return o.Node == d.Node && o.Path == dir }) {
			return dir
		}
	}
}

func (t *task) planReplace(context.Context) error {
	d, err := t.chosenDisk()
	if err != nil {
		return err
	} else if d == nil {
		return wrongf("disk", "Choose a disk.")
	}
	dir := path.Clean(t.Answers["directory"])
	switch {
	case !path.IsAbs(dir):
		return wrongf("directory", "Enter an absolute path on node %s, such as %s.", d.Node, t.freeDiskPath(d))
	case dir == d.Path && !pathIsFree(d) && d.PathUsedBy == 0:
		return wrongf("directory", "The old disk still works at this path. Mount the new drive at another one, such as %s.", t.freeDiskPath(d))
	}
	t.run("Add the new disk, and drain the old one", "disk replace", []string{fmt.Sprint(d.ID), dir}, "system-disk", t.Answers["system-disk"])
	t.plan.Done, t.plan.Page, t.plan.PageName = fmt.Sprintf("Disk %d is being replaced", d.ID), "/disks", "Show the disks"
	next := []console.Instruction{{
		Title: "Wait for the copy", Text: "ashlar status --wait",
		Note: fmt.Sprintf("Clients need no change. Disk %d disappears from the list of disks when its data is on other disks. The overview and this command show the progress.", d.ID),
	}}
	if dir != d.Path && d.PathUsedBy == 0 {
		next = append(next, console.Instruction{
			Title: "Then take out the old drive", Text: "umount " + command.ShellQuoted(d.Path),
			Note: fmt.Sprintf("When disk %d has disappeared, run this as root on %s, and remove the mount from /etc/fstab.", d.ID, d.Node),
		})
	}
	t.plan.Finish = func(context.Context, string) ([]console.Instruction, error) { return next, nil }
	return nil
}
