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

// NamesTeam reports whether a directory's default ACL gives a team's group full access.
func NamesTeam(list acl.List, gid uint32) bool {
	return slices.Contains(list, acl.Entry{Tag: acl.NamedGroup, Perm: rwx, ID: gid})
}

// HasTeam reports whether the directory exists, and has the permissions for a team.
func (d *Dir) HasTeam(ctx context.Context, gid uint32) (bool, error) {
	if !d.Exists() {
		return false, nil
	}
	list, err := d.defaultACL(ctx, d.last())
	return NamesTeam(list, gid), err
}

// defaultACL returns nil if a directory has none.
func (d *Dir) defaultACL(ctx context.Context, e entry) (acl.List, error) {
	if e.Flags&ashlar.HasDefaultACL == 0 {
		return nil, nil
	}
	return d.readACL(ctx, e, acl.Default)
}

// Create creates the missing directory for a team, and its missing parents for root. Only the team can use the
// directory, whatever its parent allows. Create calls created with the path of each new directory.
func (d *Dir) Create(ctx context.Context, gid uint32, created func(dir string)) error {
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
			list := acl.FromMode(private).WithGroup(gid, rwx)
			return cmp.Or(d.writeACL(ctx, d.last(), acl.Access, list), d.writeACL(ctx, d.last(), acl.Default, list), d.fs.Sync(ctx))
		}
	}
	return nil
}

// OpenParents lets the team pass through the parents of the directory, without listing or changing them. It
// returns the parents that it has changed.
func (d *Dir) OpenParents(ctx context.Context, gid uint32) (changed []string, _ error) {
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

// Grant adds a share's team to the ACLs of the existing directory and of everything in it. All other users keep
// their permissions. The directory itself comes last, so HasTeam is false after an interruption.
//
// Grant skips and returns the directories that belong to the team of another share: those that name this team
// although their parent does not. That also covers such a directory after a rename, and its copies.
func (d *Dir) Grant(ctx context.Context, s *admin.Share, all []admin.Share) (skipped []string, err error) {
	g := &grant{Dir: d, gid: s.TeamGID}
	for _, other := range all {
		if other.Team && other.TeamGID != s.TeamGID {
			g.others = append(g.others, other.TeamGID)
		}
	}
	inherited, err := d.defaultACL(ctx, d.last())
	if err == nil {
		err = cmp.Or(g.tree(ctx, d.last(), inherited), d.fs.Sync(ctx))
	}
	return g.skipped, err
}

// grant is one run of Grant.
type grant struct {
	*Dir
	gid     uint32
	others  []uint32 // the groups of the other teams
	skipped []string
}

// tree grants a directory, whose default ACL is inherited.
func (g *grant) tree(ctx context.Context, dir entry, inherited acl.List) error {
	for m := (wire.Readdir{Inode: dir.Inode, Limit: entriesAtOnce, Plus: true}); ; {
		page, err := g.fs.Readdir(ctx, root, &m)
		if err == nil {
			err = g.entries(ctx, dir, inherited, page.Entries)
		}
		if err != nil {
			return err
		}
		if page.EOF || len(page.Entries) == 0 {
			break
		}
		m.Cookie = page.Entries[len(page.Entries)-1].Cookie
	}
	access, err := g.readACL(ctx, dir, acl.Access)
	if err != nil {
		return err
	}
	if inherited, err = g.defaultACL(ctx, dir); err != nil { // it may have changed during the walk
		return err
	} else if inherited == nil { // a default ACL replaces the umask, so a new one stands for the usual umask
		inherited = acl.FromMode(dir.Mode&0o705 | access.Find(acl.Group).Perm<<3&dir.Mode&0o050)
	}
	if err := g.writeACL(ctx, dir, acl.Access, access.WithGroup(g.gid, rwx)); err != nil {
		return err
	}
	return g.writeACL(ctx, dir, acl.Default, inherited.WithGroup(g.gid, rwx))
}

func (g *grant) entries(ctx context.Context, dir entry, inherited acl.List, entries []wire.DirEntry) (err error) {
	var files errgroup.Group
	files.SetLimit(changesAtOnce)
	for _, child := range entries {
		switch e := (entry{path.Join(dir.path, child.Name), child.Attr}); {
		case err != nil, e.path == "/"+wire.SnapshotsDir:
		case child.Type == ashlar.TypeFile:
			files.Go(func() error { return unlessDeleted(g.grantFile(ctx, e, g.gid)) })
		case child.Type == ashlar.TypeDir:
			err = unlessDeleted(g.subdirectory(ctx, e, inherited))
		}
	}
	return errors.Join(err, files.Wait())
}

func (g *grant) subdirectory(ctx context.Context, dir entry, ofParent acl.List) error {
	own, err := g.defaultACL(ctx, dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(g.others, func(gid uint32) bool { return NamesTeam(own, gid) && !NamesTeam(ofParent, gid) }) {
		g.skipped = append(g.skipped, g.text(dir))
		return nil
	}
	return g.tree(ctx, dir, own)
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
