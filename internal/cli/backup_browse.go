package cli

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

func newBackupLsCmd(g *global) *cobra.Command {
	var o backupReadOptions
	var recursive bool
	c := &cobra.Command{
		Use: "ls [STORE] JOB", Short: "list the files in a backup",
		Long: "Lists a directory in the newest backup of a job. STORE is as for restore.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar backup ls nightly --path /docs --key-file backup.key
  ashlar backup ls /mnt/backup nightly -r --key-file backup.key`,
		Args: args(1, 2),
		RunE: func(c *cobra.Command, a []string) error {
			r, keys, err := o.openWithKeys(c.Context(), g, a)
			var rd *repository.Reader
			if err == nil {
				rd, err = r.Read(c.Context(), o.id, repository.ReadOptions{Identities: keys})
			}
			if repository.IsWrongKey(err) {
				g.rejectKey()
			}
			if err != nil {
				return err
			}
			if rd.Header().Name == job.SiteSource {
				return errors.Join(errNeedsSource(), rd.Close())
			}
			return errors.Join(g.listBackup(c.Context(), rd, cmp.Or(o.shownID, rd.Header().Backup), o.path, recursive), rd.Close())
		},
	}
	o.addFlags(c)
	o.addSelection(c, "directory or file to list (default: /)")
	c.Flags().BoolVarP(&recursive, "recursive", "r", false, "also list subdirectories")
	return c
}

func (g *global) listBackup(ctx context.Context, rd *repository.Reader, id, dir string, recursive bool) error {
	list := g.newLongList("mode", "uid", "gid", "size", "modified", "path")
	err := rd.WalkWithObjects(ctx, dir, func(f repository.File) error {
		var err error
		if !g.browses(browsedFile(f.Path, f.Mode, f.Size, f.UID, f.GID, f.Modified)) {
			err = list.add(newBackupFile(f, id), modeText(f.Mode), f.UID, f.GID, f.Size, localTime(f.Modified), backupFileLabel(f))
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

func newBackupFindCmd(g *global) *cobra.Command {
	var o backupReadOptions
	c := &cobra.Command{
		Use: "find [STORE] JOB PATTERN", Short: "search all backups of a job for a file",
		Long: `Lists each version of the matching files, with the newest backup that has it.
PATTERN is a name or the end of a path. It ignores case, and may contain *, ?
and [a-z]. STORE is as for restore.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar backup find nightly 'report*' --key-file backup.key
  ashlar backup find nightly docs/plan.odt --key-file backup.key`,
		Args: args(2, 3),
		RunE: func(c *cobra.Command, a []string) error {
			r, keys, err := o.openJob(c.Context(), g, a[:len(a)-1])
			if err != nil {
				return err
			}
			if err = g.findInBackups(c.Context(), r, &o, repository.FindOptions{Identities: keys, Pattern: a[len(a)-1], Limit: findVersionsMax}); err != nil && o.source == "" {
				if _, notSite := r.Site(c.Context(), ""); notSite == nil {
					return errNeedsSource()
				}
			}
			return err
		},
	}
	o.addFlags(c)
	return c
}

func (g *global) findInBackups(ctx context.Context, r *repository.Repository, read *backupReadOptions, o repository.FindOptions) (err error) {
	bar := newBar(g, "searching backups", 0, false)
	o.Searched = func(done, total int) { bar.set(uint64(done), uint64(total)) }
	var found []repository.Version
	if read.source == "" {
		found, err = r.Find(ctx, o)
	} else {
		found, err = r.FindInMember(ctx, read.memberName(), o)
	}
	bar.done(err)
	switch {
	case found == nil:
		return err
	case g.json || len(found) > 0:
		if err := g.printVersions(found); err != nil {
			return err
		}
	}
	if i := slices.IndexFunc(found, func(v repository.Version) bool { return v.Site == "" }); i >= 0 && read.source != "" {
		fmt.Fprintf(g.Err, "warning: no site backup has some of these versions, so their IDs, such as %s, work only with --source\n", found[i].Backup)
	}
	if err != nil || len(found) > 0 {
		return hintf(err, "the search has skipped the backups that it could not read")
	}
	return hintf(failf(ashlar.NotExist, "no backup has a file that matches %q", o.Pattern), "to match a part of a name, use '*%s*'", strings.Trim(path.Base(o.Pattern), "*"))
}

func backupFileLabel(f repository.File) string {
	if o := f.Object; o.Kind != "" {
		return ashlar.Printable(f.Path) + " (" + o.Kind + " " + ashlar.Printable(o.Path) + ")"
	}
	return fileEntry{Name: ashlar.Name(f.Path), Target: ashlar.Name(f.Target)}.label()
}

func (g *global) printVersions(found []repository.Version) error {
	list := g.newLongList("backup", "size", "modified", "path")
	for _, f := range found {
		id := cmp.Or(f.Site, f.Backup)
		if err := list.add(newBackupFile(f.File, id), id, f.Size, localTime(f.Modified), backupFileLabel(f.File)); err != nil {
			return err
		}
	}
	return list.close()
}

func newBackupFile(f repository.File, backup string) backupFile {
	return backupFile{ashlar.Name(f.Path), f.Mode.String(), f.Size, f.UID, f.GID, f.Modified, ashlar.Name(f.Target), backup, f.Object.Path, f.Object.Kind}
}
