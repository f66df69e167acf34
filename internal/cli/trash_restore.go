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

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// deletedFile returns the newest entry that a filter selects, if that is a file at the filter's own path.
func deletedFile(ctx context.Context, conn *admin.Conn, f admin.TrashFilter) (*admin.TrashEntry, error) {
	list, err := conn.Trash(ctx, f, 1)
	if len(list) == 0 || list[0].Type == "directory" || client.Clean(list[0].Path) != client.Clean(f.Path) {
		return nil, err
	}
	return &list[0], nil
}

func restoreDeletedFiles(ctx context.Context, g *global, s *trashSelection, arg, to string, all bool) error {
	f, err := s.filter(arg)
	if err != nil {
		return err
	}
	if volume, path, ok := strings.Cut(to, ":/"); ok && !strings.Contains(volume, "/") {
		if to = "/" + path; volume != f.Volume {
			return usagef("invalid --to: files can be restored only in their own volume %s", f.Volume)
		}
	}
	return g.admin(func(conn *admin.Conn) error {
		if strings.HasSuffix(to, "/") {
			if file, err := deletedFile(ctx, conn, f); err != nil {
				return err
			} else if file != nil {
				to += path.Base(file.Path)
			}
		}
		b := newBar(g, "restoring", 0, false)
		done, err := conn.RestoreTrash(ctx, f, admin.RestoreOptions{To: to, All: all, Progress: b.set})
		switch b.done(err); {
		case done.Restored+done.Skipped+done.Earlier+done.Purged+done.Missing > 0 || err == nil:
		case ashlar.KindOf(err) == ashlar.Exist:
			return hintf(err, "give a free name with --to")
		default:
			return err
		}
		if g.json {
			return cmp.Or(err, printJSON(g.Out, done))
		}
		f.Path = cmp.Or(to, f.Path)
		free := g.freePaths(ctx, f.Volume, done.SkippedPaths)
		if printTrashRestore(g, f, &done, free); len(free) > 0 && ashlar.KindOf(err) == ashlar.Exist {
			return hintf(failf(ashlar.Exist, "the restore is incomplete: %s:%s stays in the trash, because %s", f.Volume, free[0], directoryRecreated),
				"restore the deleted directory under another name, or give the new directory the old permissions and repeat the restore")
		}
		return err
	})
}

// directoryRecreated is the reason why an entry whose path is free cannot return.
const directoryRecreated = "its directory was recreated, and now admits more users"

func isFreePath(v *client.Volume, name string) bool {
	_, err := v.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// freePaths returns the paths that no file has. It omits the keys of S3 objects that are not valid paths.
func (g *global) freePaths(ctx context.Context, volume string, paths []string) (free []string) {
	if len(paths) == 0 {
		return nil
	}
	_ = g.at(ctx, volume+":/", func(v *client.Volume, _ remote) error { // they only improve a message
		for _, p := range paths {
			if p == path.Clean(p) && isFreePath(v, client.Clean(p)) {
				free = append(free, p)
			}
		}
		return nil
	})
	return free
}

// printTrashRestore prints the result of a restore. free has the skipped paths that are not in use.
func printTrashRestore(g *global, f admin.TrashFilter, done *admin.TrashRestore, free []string) {
	list := func(n uint64, paths []string, note func(path string) string) {
		for _, path := range paths {
			g.sayf("  %s:%s%s", f.Volume, ashlar.Printable(path), note(path))
		}
		if more := n - uint64(len(paths)); more > 0 {
			g.sayf("  and %d more, which `ashlar trash list %s` shows", more, shellQuoted(f.String()))
		}
	}
	g.sayf("restored %s", entriesText(done.Restored))
	if done.Earlier > 0 {
		g.sayf("left %s in the trash, deleted or replaced earlier:", entriesText(done.Earlier))
		list(done.Earlier, done.EarlierPaths, func(string) string { return "" })
		if done.Journals > 0 {
			g.sayf("an old journal would undo changes of its database, so restore the others by their paths if you need them")
		} else {
			g.sayf("to restore them too, if their paths are free: ashlar trash restore %s --all", shellQuoted(f.String()))
		}
	}
	if done.Skipped > 0 {
		g.sayf("left %s in the trash:", entriesText(done.Skipped))
		list(done.Skipped, done.SkippedPaths, func(path string) string {
			if slices.Contains(free, path) {
				return " (" + directoryRecreated + ")"
			}
			return " (the path is in use)"
		})
		first := done.SkippedPaths[0]
		g.sayf("to restore the first under another name: ashlar trash restore %s --to %s", shellQuoted(f.Volume+":"+first), shellQuoted(first+".restored"))
	}
}

// restoreDeletedOver puts a deleted or replaced file in the place of the current one.
func restoreDeletedOver(ctx context.Context, g *global, s *trashSelection, arg string, force bool) error {
	f, err := s.filter(arg)
	if err != nil {
		return err
	}
	return g.admin(func(conn *admin.Conn) error {
		file, err := deletedFile(ctx, conn, f)
		if err != nil {
			return err
		} else if file == nil || file.Path != path.Clean(file.Path) {
			return hintf(failf(ashlar.NotExist, "the trash has no matching file at %s", f.String()), "--overwrite restores one file; `ashlar trash list %s` lists the trash", f.Volume)
		}
		p, err := g.planReplacement(ctx, remoteAt(f.Volume, file.Path), force)
		switch {
		case err != nil:
			return err
		case p.current == nil:
			return restoreDeletedFiles(ctx, g, s, arg, "", false)
		case !force && file.Owner != 0 && file.Owner != attrOf(p.current).UID: // the trash shows no other permissions
			change := fmt.Sprintf("owner %d becomes %d", attrOf(p.current).UID, file.Owner)
			return explainWidening(f.Volume, &client.WideningError{Files: []client.WidenedFile{{Path: file.Path, Change: change}}})
		}
		f.ID = file.ID
		done, err := conn.RestoreTrash(ctx, f, admin.RestoreOptions{To: "/" + p.beside.name})
		if err == nil {
			err = p.finish(ctx, false)
		}
		if err != nil {
			return err
		} else if g.json {
			return printJSON(g.Out, done)
		}
		g.sayf("restored %s in place of the current file", ashlar.Printable(p.target.text))
		return nil
	})
}
