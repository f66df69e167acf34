package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/fscmd"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// backupFile is the JSON form of a file in a backup.
type backupFile struct {
	Path   ashlar.Name `json:"path"`
	Mode   string      `json:"mode"`
	Size   uint64      `json:"size"`
	UID    uint32      `json:"uid"`
	GID    uint32      `json:"gid"`
	Mtime  time.Time   `json:"mtime"`
	Target ashlar.Name `json:"target,omitempty"`
	Backup string      `json:"backup"`
	// Object is the bucket's directory with the key of an S3 object that has no path.
	Object     string `json:"object,omitempty"`
	ObjectKind string `json:"object_kind,omitempty"`
}

func newBackupLsCmd(inv *command.Invocation) *cobra.Command {
	var o backupReadOptions
	var recursive bool
	c := &cobra.Command{
		Use: "ls [STORE] JOB", Short: "list the files in a backup",
		Long: "Lists a directory in the newest backup of a job. STORE is as for restore.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar backup ls nightly --path /docs --key-file backup.key
  ashlar backup ls /mnt/backup nightly -r --key-file backup.key`,
		Args: command.Args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			r, keys, err := o.openWithKeys(c.Context(), inv, a)
			var rd *repository.Reader
			if err == nil {
				rd, err = r.Read(c.Context(), o.id, repository.ReadOptions{Identities: keys})
			}
			if repository.IsWrongKey(err) {
				inv.RejectKey()
			}
			if err != nil {
				return err
			}
			if rd.Header().Name == job.SiteSource {
				return errors.Join(errNeedsSource(), rd.Close())
			}
			return errors.Join(listBackup(c.Context(), inv, rd, cmp.Or(o.shownID, rd.Header().Backup), o.path, recursive), rd.Close())
		},
	}
	o.addFlags(inv, c)
	o.addSelection(c, "directory or file to list (default: /)")
	c.Flags().BoolVarP(&recursive, "recursive", "r", false, "also list subdirectories")
	return c
}

func listBackup(ctx context.Context, inv *command.Invocation, rd *repository.Reader, id, dir string, recursive bool) error {
	list := newLongList(inv, "mode", "uid", "gid", "size", "modified", "path")
	err := rd.WalkWithObjects(ctx, dir, func(f repository.File) error {
		var err error
		if !inv.Browses(fscmd.BrowsedFile(f.Path, f.Mode, f.Size, f.UID, f.GID, f.Modified)) {
			err = list.add(newBackupFile(f, id), fscmd.ModeText(f.Mode), f.UID, f.GID, f.Size, field.FormatTime(f.Modified), backupFileLabel(f))
		}
		if err == nil && !recursive {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		return err
	}
	return list.close()
}

// findVersionsMax limits the memory of a search. A version takes about 1.5 KiB.
const findVersionsMax = 100_000

func newBackupFindCmd(inv *command.Invocation) *cobra.Command {
	var o backupReadOptions
	c := &cobra.Command{
		Use: "find [STORE] JOB PATTERN", Short: "search all backups of a job for a file",
		Long: `Lists each version of the matching files, with the newest backup that has it.
PATTERN is a name or the end of a path. It ignores case, and may contain *, ?
and [a-z]. STORE is as for restore.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar backup find nightly 'report*' --key-file backup.key
  ashlar backup find nightly docs/plan.odt --key-file backup.key`,
		Args: command.Args(2, 3),
		RunE: func(c *cobra.Command, a []string) error {
			r, keys, err := o.openJob(c.Context(), inv, a[:len(a)-1])
			if err != nil {
				return err
			}
			if err = findInBackups(c.Context(), inv, r, &o, repository.FindOptions{Identities: keys, Pattern: a[len(a)-1], Limit: findVersionsMax}); err != nil && o.source == "" {
				if _, notSite := r.Site(c.Context(), ""); notSite == nil {
					return errNeedsSource()
				}
			}
			return err
		},
	}
	o.addFlags(inv, c)
	return c
}

func findInBackups(ctx context.Context, inv *command.Invocation, r *repository.Repository, read *backupReadOptions, o repository.FindOptions) (err error) {
	bar := command.NewBar(inv, "searching backups", 0, false)
	o.Searched = func(done, total int) { bar.Set(uint64(done), uint64(total)) }
	var found []repository.Version
	if read.source == "" {
		found, err = r.Find(ctx, o)
	} else {
		found, err = r.FindInMember(ctx, read.memberName(), o)
	}
	bar.Done(err)
	switch {
	case found == nil:
		return err
	case inv.JSON || len(found) > 0:
		if err := printVersions(inv, found); err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(found, func(v repository.Version) bool { return v.Site == "" }); i >= 0 && read.source != "" {
		fmt.Fprintf(inv.Err, "warning: no site backup has some of these versions, so their IDs, such as %s, work only with --source\n", found[i].Backup)
	}
	if err != nil || len(found) > 0 {
		return cmderr.Hintf(err, "the search has skipped the backups that it could not read")
	}
	return cmderr.Hintf(command.Failf(ashlar.NotExist, "no backup has a file that matches %q", o.Pattern), "to match a part of a name, use '*%s*'", strings.Trim(path.Base(o.Pattern), "*"))
}

func backupFileLabel(f repository.File) string {
	if o := f.Object; o.Kind != "" {
		return ashlar.Printable(f.Path) + " (" + o.Kind + " " + ashlar.Printable(o.Path) + ")"
	}
	return fscmd.FileEntry{Name: ashlar.Name(f.Path), Target: ashlar.Name(f.Target)}.Label()
}

func printVersions(inv *command.Invocation, found []repository.Version) error {
	list := newLongList(inv, "backup", "size", "modified", "path")
	for _, f := range found {
		id := cmp.Or(f.Site, f.Backup)
		if err := list.add(newBackupFile(f.File, id), id, f.Size, field.FormatTime(f.Modified), backupFileLabel(f.File)); err != nil {
			return err
		}
	}
	return list.close()
}

func newBackupFile(f repository.File, backup string) backupFile {
	return backupFile{ashlar.Name(f.Path), f.Mode.String(), f.Size, f.UID, f.GID, f.Modified, ashlar.Name(f.Target), backup, f.Object.Path, f.Object.Kind}
}
