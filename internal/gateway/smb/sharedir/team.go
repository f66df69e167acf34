package sharedir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	rwx           = acl.Read | acl.Write | acl.Execute
	changesAtOnce = 32
	entriesAtOnce = 1024
)

func teamOf(e entry) uint32 { return (&admin.Share{Path: e.path}).TeamGID() }

// HasTeam reports whether the directory exists, and has the permissions for a team share of its path.
func (d *Dir) HasTeam(ctx context.Context) (bool, error) {
	if !d.Exists() {
		return false, nil
	}
	return d.hasTeam(ctx, d.last())
}

func (d *Dir) hasTeam(ctx context.Context, e entry) (bool, error) {
	if e.Flags&ashlar.HasDefaultACL == 0 {
		return false, nil
	}
	list, err := d.readACL(ctx, e, acl.Default)
	return slices.Contains(list, acl.Entry{Tag: acl.NamedGroup, Perm: rwx, ID: teamOf(e)}), err
}

// Create creates the missing directory for a team, and its missing parents for root. Only the team can use the
// directory, whatever its parent allows. Create calls created with the path of each new directory.
func (d *Dir) Create(ctx context.Context, created func(dir string)) error {
	const private = 0o700
	for !d.Exists() {
		m := &wire.Make{Parent: d.last().Inode, Name: d.missing[0], Type: ashlar.TypeDir, Mode: 0o755, Exclusive: true}
		if len(d.missing) == 1 {
			m.Mode = private
		}
		if d.last().path == "/" && m.Name == wire.SnapshotsDir {
			return ashlar.E("share", ashlar.Invalid, d.volume+":/"+m.Name, errors.New("this name is reserved for snapshots"))
		}
		a, err := d.fs.Make(ctx, root, m)
		if err != nil {
			return fmt.Errorf("cannot create the directory %s: %w", d.text(entry{path: path.Join(d.last().path, m.Name)}), err)
		}
		d.descend(a)
		created(d.last().path)
		if d.Exists() {
			list := acl.FromMode(private).WithGroup(teamOf(d.last()), rwx)
			return cmp.Or(d.writeACL(ctx, d.last(), acl.Access, list), d.writeACL(ctx, d.last(), acl.Default, list), d.fs.Sync(ctx))
		}
	}
	return nil
}

// OpenParents lets the team pass through the parents of the directory, without listing or changing them. It
// returns the parents that it has changed.
func (d *Dir) OpenParents(ctx context.Context) (changed []string, _ error) {
	gid := teamOf(d.last())
	for _, e := range d.found[:len(d.found)-1] {
		if e.Mode&0o111 == 0o111 {
			continue
		}
		list, err := d.readACL(ctx, e, acl.Access)
		if err != nil {
			return changed, err
		}
		if open := list.WithGroup(gid, acl.Execute); !slices.Equal(open, list) {
			if err := d.writeACL(ctx, e, acl.Access, open); err != nil {
				return changed, err
			}
			changed = append(changed, d.text(e))
		}
	}
	return changed, d.fs.Sync(ctx)
}

// Grant adds the team to the ACLs of the existing directory and of everything in it, except for the directories
// of other teams. All other users keep their permissions. The directory itself comes last, so HasTeam is false
// after an interruption.
func (d *Dir) Grant(ctx context.Context) error {
	return cmp.Or(d.grantTree(ctx, d.last(), teamOf(d.last())), d.fs.Sync(ctx))
}

func (d *Dir) grantTree(ctx context.Context, dir entry, gid uint32) error {
	for m := (wire.Readdir{Inode: dir.Inode, Limit: entriesAtOnce, Plus: true}); ; {
		page, err := d.fs.Readdir(ctx, root, &m)
		if err == nil {
			err = d.grantEntries(ctx, dir, page.Entries, gid)
		}
		if err != nil {
			return err
		}
		if page.EOF || len(page.Entries) == 0 {
			break
		}
		m.Cookie = page.Entries[len(page.Entries)-1].Cookie
	}
	access, err := d.readACL(ctx, dir, acl.Access)
	if err != nil {
		return err
	}
	// A default ACL replaces the umask, so a new one stands for the usual umask.
	inherited := acl.FromMode(dir.Mode&0o705 | access.Find(acl.Group).Perm<<3&dir.Mode&0o050)
	if dir.Flags&ashlar.HasDefaultACL != 0 {
		if inherited, err = d.readACL(ctx, dir, acl.Default); err != nil {
			return err
		}
	}
	if err := d.writeACL(ctx, dir, acl.Access, access.WithGroup(gid, rwx)); err != nil {
		return err
	}
	return d.writeACL(ctx, dir, acl.Default, inherited.WithGroup(gid, rwx))
}

func (d *Dir) grantEntries(ctx context.Context, dir entry, entries []wire.DirEntry, gid uint32) (err error) {
	var files errgroup.Group
	files.SetLimit(changesAtOnce)
	for _, child := range entries {
		switch e := (entry{path.Join(dir.path, child.Name), child.Attr}); {
		case err != nil, e.path == "/"+wire.SnapshotsDir:
		case child.Type == ashlar.TypeFile:
			files.Go(func() error { return unlessDeleted(d.grantFile(ctx, e, gid)) })
		case child.Type == ashlar.TypeDir:
			other := false
			if other, err = d.hasTeam(ctx, e); err == nil && !other {
				err = d.grantTree(ctx, e, gid)
			}
			err = unlessDeleted(err)
		}
	}
	return errors.Join(err, files.Wait())
}

// grantFile gives the team the permissions of the file's owner.
func (d *Dir) grantFile(ctx context.Context, e entry, gid uint32) error {
	list, err := d.readACL(ctx, e, acl.Access)
	if err != nil {
		return err
	}
	return d.writeACL(ctx, e, acl.Access, list.WithGroup(gid, list.Find(acl.Owner).Perm))
}

func unlessDeleted(err error) error {
	if errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Stale) {
		return nil
	}
	return err
}

// readACL returns the list that the mode stands for if there is no such ACL.
func (d *Dir) readACL(ctx context.Context, e entry, name string) (acl.List, error) {
	value, err := d.fs.GetXattr(ctx, root, e.Inode, name)
	if errors.Is(err, ashlar.NoAttr) {
		now, err := d.fs.GetAttr(ctx, root, e.Inode)
		return acl.FromMode(now.Mode), err
	} else if err != nil {
		return nil, fmt.Errorf("cannot read the ACL of %s: %w", d.text(e), err)
	}
	return acl.Parse(value)
}

func (d *Dir) writeACL(ctx context.Context, e entry, name string, list acl.List) error {
	if err := d.fs.SetXattr(ctx, root, e.Inode, name, list.Encode(), 0); err != nil {
		return fmt.Errorf("cannot change the ACL of %s: %w", d.text(e), err)
	}
	return nil
}
