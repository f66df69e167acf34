package inspectcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
	"github.com/ashlarfs/ashlar/internal/tools/rebuild"
)

type rebuildOptions struct {
	out    string
	volume string
	from   string
	stale  bool
	prefer []string
}

func newRebuildCmd(inv *command.Invocation) *cobra.Command {
	var o rebuildOptions
	c := &cobra.Command{
		Use: "rebuild DISK...", Short: "recover files from the disks after all masters are lost",
		Long: `Recovers files directly from the chunks on the disks. Use it when no master or
backup has the metadata. Stop the chunkservers first. The disks are only read.
Without --into-volume or --out, the command only lists the files that it finds.

With --into-volume, one volume's files are written to a new, running cluster
(--cluster). That cluster must not use the disks that you recover
from. Files with unknown or reused names go to lost+found.

You can interrupt --into-volume and run it again, also with more disks. It keeps
complete files and your own non-empty files, and fills in unfinished or damaged
files. If it finds differing data, or missing chunks of a finished file, move
that file away.

With --out, the files of all volumes are written to a local directory instead,
as DIR/VOLUME/PATH.

List all surviving disks as arguments. If several disks have an intact replica
of a block, the command prefers the disks that stayed in sync the longest, and
uses the newest replica on them. If a disk that may have newer data is missing,
the command recovers what it can, marks the affected files, and exits with 6.

Erasure-coded data is decoded from the shards on the given disks, so include
the disks of cold tiers. If a placement group has no replica left, its stripes
are recovered as they were encoded, and reported as possibly outdated.

A disk that missed a metadata restore or a forced quorum can have newer data
than the disks that stayed in sync. To save that data, give each such disk with
--prefer, and the cluster's other disks as arguments.

A file gets the name, owner, mode and mtime that it had when its chunks were
last written or scrubbed. A file that was renamed later has its old name, and
recently deleted files can reappear. Information that only the masters stored is
not recovered. This includes empty files, directories without files, links and
extended attributes.

The permissions of directories and all ACLs are lost too, so new directories
get the mode 0700. Set their owners and modes before users return. A file
without such a directory above it is accessible only to its owner.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable, exit.Damaged),
		Example: `  ashlar inspect rebuild /mnt/disk1 /mnt/disk2 /mnt/disk3
  ashlar inspect rebuild --into-volume main /mnt/disk*
  ashlar inspect rebuild --out /backup/rescued /mnt/disk*
  ashlar inspect rebuild --out /backup/newer --prefer /mnt/disk3 /mnt/disk1`,
		Args: command.Args(0, -1),
		RunE: func(c *cobra.Command, a []string) error { return runRebuild(c.Context(), inv, o, a) },
	}
	c.Flags().StringVar(&o.out, "out", "", "write the files to this local directory, which must be new or empty")
	c.Flags().StringVar(&o.volume, "into-volume", "", "write the files to this volume of a running cluster")
	c.Flags().StringVar(&o.from, "from-volume", "", "volume of the lost cluster to recover (default: the same name as --into-volume)")
	c.Flags().StringArrayVar(&o.prefer, "prefer", nil, "also read this disk, and prefer its replicas to those of the other disks (repeatable)")
	c.Flags().BoolVar(&o.stale, "stale", false, "also use chunks that exist only on out-of-sync disks; such a chunk may be the last replica, but may also contain data that was since deleted or truncated")
	return c
}

// rebuildResult is the JSON output of `inspect rebuild`.
type rebuildResult struct {
	*inspect.Scan
	Files []*inspect.File `json:"files"`
	// Left are volumes whose files were not asked for.
	Left []string `json:"volumes_left,omitempty"`
	// Omitted are the files that only out-of-sync disks have.
	Omitted []*inspect.File `json:"files_omitted,omitempty"`
	// Detached counts the chunks that cannot be assigned to their files.
	Detached int `json:"chunks_detached,omitempty"`
	// Missing are the disks that may have newer data. Warning and Next describe the effect and the remedy.
	Missing []inspect.MissingDisk `json:"disks_missing,omitempty"`
	Warning string                `json:"warning,omitempty"`
	Next    string                `json:"next,omitempty"`
}

// missingDisksWarning returns a warning and its next step, or empty strings if no disk is missing.
func missingDisksWarning(missing []inspect.MissingDisk) (warning, next string) {
	if len(missing) == 0 {
		return "", ""
	}
	var names, uncertain []string
	for _, d := range missing {
		name := fmt.Sprintf("disk %d", d.Disk)
		if d.Addr != "" {
			name += " (node at " + ashlar.Printable(d.Addr) + ")"
		}
		if d.Uncertain {
			uncertain = append(uncertain, name)
		} else {
			names = append(names, name)
		}
	}
	if len(uncertain) > 0 {
		names = append(names, "possibly "+strings.Join(uncertain, " or "))
	}
	return "files may be outdated or absent, because disks that may have newer data were not given: " + strings.Join(names, ", "),
		"run the command again with all disks, and write the files to a new directory or volume; if the missing disks are lost, check the recently changed files"
}

func runRebuild(ctx context.Context, inv *command.Invocation, o rebuildOptions, disks []string) error {
	disks = slices.Concat(o.prefer, disks)
	switch {
	case len(disks) == 0:
		return cmderr.Usagef("no disk was given; usage: ashlar inspect rebuild DISK... [flags]")
	case o.out != "" && o.volume != "":
		return cmderr.Usagef("--out cannot be combined with --into-volume")
	case o.from != "" && o.volume == "":
		return cmderr.Usagef("--from-volume requires --into-volume; --out always writes the files of all volumes")
	}
	var root *os.Root
	if o.out != "" {
		var err error
		if root, err = rebuild.OpenDir(o.out); err != nil {
			return err
		}
		defer root.Close()
	}
	dirs := make([]string, len(disks))
	total := 0
	for i, d := range disks {
		dirs[i] = filepath.ToSlash(filepath.Clean(d))
		if inv.IsTerminal() && !inv.JSON {
			total += inspect.Count(ctx, vfs.ReadOnly, dirs[i]+"/chunks")
		}
	}
	b := command.NewBar(inv, "reading chunks", uint64(total), false)
	scan, err := inspect.ScanDisks(ctx, vfs.ReadOnly, dirs, func(n int) { b.Set(uint64(n), uint64(max(n, total))) }, dirs[:len(o.prefer)]...)
	b.Done(err)
	if err != nil {
		return err
	}
	found := scan.Files(o.stale)
	omitted := scan.Omitted(found)
	var others []string
	switch {
	case root != nil:
		err = withWriteBar(inv, found, func(progress func(uint64)) error { return rebuild.ToDir(ctx, scan, found, root, progress) })
	case o.volume != "":
		from := cmp.Or(o.from, o.volume)
		_, others = rebuild.OfVolume(slices.Concat(found, omitted), from)
		found, _ = rebuild.OfVolume(found, from)
		omitted, _ = rebuild.OfVolume(omitted, from)
		err = inv.WithFiles(ctx, func(f *command.Files) error {
			v, err := f.Volume(ctx, command.VolumePath{Volume: o.volume, Text: o.volume})
			if err != nil {
				return err
			}
			return withWriteBar(inv, found, func(progress func(uint64)) error { return rebuild.ToVolume(ctx, scan, found, from, v, progress) })
		})
	}
	if err != nil {
		return err
	}
	r := rebuildResult{Scan: scan, Files: found, Left: others, Omitted: omitted, Detached: scan.Detached(), Missing: scan.MissingDisks()}
	r.Warning, r.Next = missingDisksWarning(r.Missing)
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, r); err != nil {
			return err
		}
	} else {
		printRebuild(inv, r)
		if (root != nil || o.volume != "") && len(found) > 0 {
			inv.Sayf("the new directories are private, because the disks do not record their permissions; set their owners and modes before users return")
		}
		for _, v := range others {
			inv.Sayf("the files of volume %s were not recovered; to recover them, run: ashlar inspect rebuild --into-volume NAME --from-volume %s ...", v, v)
		}
	}
	return rebuildVerdict(r, root != nil || o.volume != "")
}

// withWriteBar shows a progress bar while write writes files.
func withWriteBar(inv *command.Invocation, files []*inspect.File, write func(progress func(uint64)) error) error {
	var total uint64
	for _, f := range files {
		total += f.Size
	}
	b := command.NewBar(inv, "writing files", total, true)
	err := write(func(n uint64) { b.Add(int(n)) })
	b.Done(err)
	return err
}

func printRebuild(inv *command.Invocation, r rebuildResult) {
	t := table.New("file", "inode", "owner", "mode", "size", "chunks", "state")
	add := func(f *inspect.File, state string) {
		t.Add(f.Place, f.Inode, fmt.Sprintf("%d:%d", f.UID, f.GID), fmt.Sprintf("%04o", f.Mode), table.Size(f.Size), len(f.Parts), state)
	}
	for _, f := range r.Files {
		add(f, fileState(f))
	}
	for _, f := range r.Omitted {
		add(f, "omitted: only on out-of-sync disks")
	}
	if len(t.Rows) > 0 {
		inv.PrintTable(t)
	}
	for _, d := range r.Disks {
		line := fmt.Sprintf("disk %s: %d chunks", d.Dir, d.Chunks)
		if d.Broken > 0 {
			line += fmt.Sprintf(", %d unreadable", d.Broken)
		}
		if d.NoGroups {
			line += "; its placement group records are unreadable, so other disks take precedence"
		}
		if d.NoCatalog {
			line += "; it has no readable catalog, so outdated chunk files are not detected"
		}
		inv.Sayf("%s", line)
		for _, e := range d.ListErrors {
			inv.Sayf("disk %s: cannot list a directory of chunks: %s", d.Dir, e)
		}
	}
	inv.Sayf("%s", inspect.Summary(r.Files))
}

// fileState says in a few words how a file was found.
func fileState(f *inspect.File) string {
	state := ""
	add := func(format string, a ...any) {
		if state != "" {
			state += "; "
		}
		state += fmt.Sprintf(format, a...)
	}
	if f.Why != "" {
		add("%s", f.Why)
	}
	if f.Absent > 0 {
		add("%d chunks missing", f.Absent)
	}
	if f.OnlyStale > 0 {
		add("%d chunks only on out-of-sync disks", f.OnlyStale)
	}
	if f.OnlyStripes > 0 {
		add("%d chunks only in stripes, possibly outdated", f.OnlyStripes)
	}
	if len(f.MissingDisks) > 0 {
		add("possibly outdated: missing disks %v", f.MissingDisks)
	}
	if r := f.Result; r != nil {
		if r.There {
			add("already recovered")
		}
		var lost uint64
		for _, x := range r.Lost {
			lost += x.Len
		}
		if lost > 0 {
			add("%d bytes lost", lost)
		}
		if r.Stale > 0 {
			add("%d bytes possibly outdated", r.Stale)
		}
		if r.Error != "" {
			add("%s", r.Error)
		}
		if r.Owner != "" {
			add("owner not set: %s", r.Owner)
		}
	}
	if state == "" {
		return "ok"
	}
	return state
}

func rebuildVerdict(r rebuildResult, extracted bool) error {
	incomplete, broken, unlisted := 0, 0, 0
	for _, f := range r.Files {
		if extracted && !f.Complete() || !f.Current() {
			incomplete++
		}
	}
	for _, d := range r.Disks {
		broken += d.Broken
		unlisted += len(d.ListErrors)
	}
	var causes []string
	add := func(n int, cause string) {
		if n > 0 {
			causes = append(causes, fmt.Sprintf("%d %s", n, cause))
		}
	}
	add(incomplete, "files are incomplete")
	add(len(r.Omitted), "files are only on out-of-sync disks")
	add(broken, "chunks could not be read")
	add(r.Detached, "chunks of snapshotted or cloned files could not be assigned to their files")
	add(unlisted, "directories of chunks could not be listed")
	if r.Warning != "" {
		causes = append(causes, r.Warning)
	}
	if len(causes) == 0 {
		return nil
	}
	err := command.Failf(ashlar.Corrupt, "not all data was recovered: %s", strings.Join(causes, ", "))
	return exit.Error{Code: exit.Damaged, Err: cmderr.Hintf(err, "%s", cmp.Or(r.Next, "give every disk that remains; add --stale to also use chunks found only on out-of-sync disks"))}
}
