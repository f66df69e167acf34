package trashcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// deletedFile returns the newest entry that a filter selects, if that is a file at the filter's own path.
func deletedFile(ctx context.Context, conn *admin.Conn, f admin.TrashFilter) (*admin.TrashEntry, error) {
	list, err := conn.Trash(ctx, f, 1)
	if len(list) == 0 || list[0].Type == "directory" || client.Clean(list[0].Path) != client.Clean(f.Path) {
		return nil, err
	}
	return &list[0], nil
}

func restoreDeletedFiles(ctx context.Context, inv *command.Invocation, s *trashSelection, arg, to string, all bool) error {
	f, err := s.filter(arg)
	if err != nil {
		return err
	}
	if volume, path, ok := strings.Cut(to, ":/"); ok && !strings.Contains(volume, "/") {
		if to = "/" + path; volume != f.Volume {
			return cmderr.Usagef("invalid --to: files can be restored only in their own volume %s", f.Volume)
		}
	}
	return inv.Admin(func(conn *admin.Conn) error {
		if strings.HasSuffix(to, "/") {
			if file, err := deletedFile(ctx, conn, f); err != nil {
				return err
			} else if file != nil {
				to += path.Base(file.Path)
			}
		}
		b := command.NewBar(inv, "restoring", 0, false)
		done, err := conn.RestoreTrash(ctx, f, admin.RestoreOptions{To: to, All: all, Progress: b.Set})
		switch b.Done(err); {
		case done.Restored+done.Skipped+done.Earlier+done.Purged+done.Missing > 0 || err == nil:
		case ashlar.KindOf(err) == ashlar.Exist:
			return cmderr.Hintf(err, "give a free name with --to")
		default:
			return err
		}
		if inv.JSON {
			return cmp.Or(err, command.PrintJSON(inv.Out, done))
		}
		f.Path = cmp.Or(to, f.Path)
		free := freePaths(ctx, inv, f.Volume, done.SkippedPaths)
		if printTrashRestore(inv, f, &done, free); len(free) > 0 && ashlar.KindOf(err) == ashlar.Exist {
			return cmderr.Hintf(command.Failf(ashlar.Exist, "the restore is incomplete: %s:%s stays in the trash, because %s", f.Volume, free[0], directoryRecreated),
				"restore the deleted directory under another name, or give the new directory the old permissions and repeat the restore")
		}
		return err
	})
}

// directoryRecreated is the reason why an entry whose path is free cannot return.
const directoryRecreated = "its directory was recreated, and now admits more users"

// IsFreePath reports whether no file has the name.
func IsFreePath(v *client.Volume, name string) bool {
	_, err := v.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// freePaths returns the paths that no file has. It omits the keys of S3 objects that are not valid paths.
func freePaths(ctx context.Context, inv *command.Invocation, volume string, paths []string) (free []string) {
	if len(paths) == 0 {
		return nil
	}
	_ = inv.AtPath(ctx, volume+":/", func(v *client.Volume, _ command.VolumePath) error { // they only improve a message
		for _, p := range paths {
			if p == path.Clean(p) && IsFreePath(v, client.Clean(p)) {
				free = append(free, p)
			}
		}
		return nil
	})
	return free
}

// printTrashRestore prints the result of a restore. free has the skipped paths that are not in use.
func printTrashRestore(inv *command.Invocation, f admin.TrashFilter, done *admin.TrashRestore, free []string) {
	list := func(n uint64, paths []string, note func(path string) string) {
		for _, path := range paths {
			inv.Sayf("  %s:%s%s", f.Volume, ashlar.Printable(path), note(path))
		}
		if more := n - uint64(len(paths)); more > 0 {
			inv.Sayf("  and %d more, which `ashlar trash list %s` shows", more, command.ShellQuoted(f.String()))
		}
	}
	inv.Sayf("restored %s", entriesText(done.Restored))
	if done.Earlier > 0 {
		inv.Sayf("left %s in the trash, deleted or replaced earlier:", entriesText(done.Earlier))
		list(done.Earlier, done.EarlierPaths, func(string) string { return "" })
		if done.Journals > 0 {
			inv.Sayf("an old journal would undo changes of its database, so restore the others by their paths if you need them")
		} else {
			inv.Sayf("to restore them too, if their paths are free: ashlar trash restore %s --all", command.ShellQuoted(f.String()))
		}
	}
	if done.Skipped > 0 {
		inv.Sayf("left %s in the trash:", entriesText(done.Skipped))
		list(done.Skipped, done.SkippedPaths, func(path string) string {
			if slices.Contains(free, path) {
				return " (" + directoryRecreated + ")"
			}
			return " (the path is in use)"
		})
		first := done.SkippedPaths[0]
		inv.Sayf("to restore the first under another name: ashlar trash restore %s --to %s", command.ShellQuoted(f.Volume+":"+first), command.ShellQuoted(first+".restored"))
	}
}

// restoreDeletedOver puts a deleted or replaced file in the place of the current one.
func restoreDeletedOver(ctx context.Context, inv *command.Invocation, s *trashSelection, arg string, force bool) error {
	f, err := s.filter(arg)
	if err != nil {
		return err
	}
	return inv.Admin(func(conn *admin.Conn) error {
		file, err := deletedFile(ctx, conn, f)
		if err != nil {
			return err
		} else if file == nil || file.Path != path.Clean(file.Path) {
			return cmderr.Hintf(command.Failf(ashlar.NotExist, "the trash has no matching file at %s", f.String()), "--overwrite restores one file; `ashlar trash list %s` lists the trash", f.Volume)
		}
		p, err := restore.PlanReplacement(ctx, inv, command.NewVolumePath(f.Volume, file.Path), force)
		switch {
		case err != nil:
			return err
		case p.Current == nil:
			return restoreDeletedFiles(ctx, inv, s, arg, "", false)
		case !force && file.Owner != 0 && file.Owner != command.AttrOf(p.Current).UID: // the trash shows no other permissions
			change := fmt.Sprintf("owner %d becomes %d", command.AttrOf(p.Current).UID, file.Owner)
			return restore.ExplainWidening(f.Volume, &client.WideningError{Files: []client.WidenedFile{{Path: file.Path, Change: change}}})
		}
		f.ID = file.ID
		done, err := conn.RestoreTrash(ctx, f, admin.RestoreOptions{To: "/" + p.Staging.Name})
		if err == nil {
			err = p.Finish(ctx, false)
		}
		if err != nil {
			return err
		} else if inv.JSON {
			return command.PrintJSON(inv.Out, done)
		}
		inv.Sayf("restored %s in place of the current file", ashlar.Printable(p.Target.Text))
		return nil
	})
}
