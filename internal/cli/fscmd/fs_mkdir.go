package fscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type mkdirOptions struct {
	parents     bool
	mode, owner string
}

func newFSMkdirCmd(inv *command.Invocation) *cobra.Command {
	var o mkdirOptions
	c := &cobra.Command{
		Use: "mkdir VOLUME:/PATH...", Short: "create directories",
		Long: `Creates directories. The mode and the owner apply only to a new PATH, and not to
its parents. A symbolic mode starts from 777. Symbolic links are refused.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs mkdir -p main:/projects/2027
  ashlar fs mkdir main:/team --owner alice:staff --mode 2770`,
		Args: command.Args(1, -1), ValidArgsFunction: completeVolumeRoots(inv, 0),
		RunE: func(c *cobra.Command, a []string) error { return o.run(c.Context(), inv, a) },
	}
	f := c.Flags()
	f.BoolVarP(&o.parents, "parents", "p", false, "create missing parents, and accept an existing directory")
	f.StringVarP(&o.mode, "mode", "m", "", "permissions, as for chmod (default 755)")
	f.StringVar(&o.owner, "owner", "", "`USER[:GROUP]`, as for chown (default: you)")
	return c
}

func (o *mkdirOptions) run(ctx context.Context, inv *command.Invocation, paths []string) error {
	mode, err := ParseModeChange(cmp.Or(o.mode, "755"))
	if err != nil {
		return err
	}
	owner := FileOwner{-1, -1}
	if o.owner != "" {
		if owner, err = ParseOwner(ctx, o.owner); err != nil {
			return err
		}
	}
	return inv.EachPath(ctx, paths, func(v *client.Volume, r command.VolumePath) error {
		err := o.create(v, r.Name, mode.Apply(fs.ModeDir|0o777), owner, func(dir string) { inv.OnUndoMkdir(r.Volume, dir) })
		if err != nil {
			err = fmt.Errorf("cannot create the directory %s: %w", ashlar.Printable(r.Text), withoutPath(err))
		}
		if errors.Is(err, ashlar.NotExist) {
			return cmderr.Hintf(err, "add --parents to create the missing parent directories")
		}
		return hintOfRoot(err)
	})
}

// create makes one directory. It calls created for each directory that it leaves, including the parents.
func (o *mkdirOptions) create(v *client.Volume, fullName string, mode fs.FileMode, owner FileOwner, created func(dir string)) error {
	var createdParent func(string)
	if o.parents {
		createdParent = created
	}
	v, err := openParent(v, fullName, createdParent)
	if err != nil {
		return err
	}
	name := path.Base(fullName)
	switch fi, err := v.Lstat(name); {
	case err != nil: // Mkdir reports any other error than a missing file
	case fi.IsDir() && o.parents:
		return nil
	case fi.Mode().Type() == fs.ModeSymlink:
		return command.Failf(ashlar.Exist, "it already exists as a symbolic link")
	default:
		return command.Failf(ashlar.Exist, "it already exists")
	}
	if err := v.Mkdir(name, mode.Perm()); err != nil {
		return err
	}
	if o.mode+o.owner != "" {
		if err := o.setAccess(v, name, mode, owner); err != nil {
			return err
		}
	}
	created(fullName)
	return nil
}

// setAccess gives a new directory in v its owner and mode, or else removes it.
func (o *mkdirOptions) setAccess(v *client.Volume, name string, mode fs.FileMode, owner FileOwner) error {
	fi, err := v.Lstat(name)
	if err != nil {
		return err
	}
	dir, err := openDirectory(v, name, fi)
	if err != nil {
		return err
	}
	if o.owner != "" {
		err = dir.Chown(".", owner.UID, owner.GID)
	}
	if err == nil && o.mode != "" && owner.GID >= 0 {
		err = admitGroup(dir, uint16(mode>>3&0o7))
	}
	if err == nil && o.mode != "" {
		err = dir.Chmod(".", mode|fi.Mode()&fs.ModeSetgid) // as in mkdir(1), an inherited setgid bit stays
	}
	if err != nil {
		return errors.Join(fmt.Errorf("setting its owner and mode failed: %w", withoutPath(err)), withoutPath(v.Remove(name)))
	}
	return nil
}

// admitGroup gives the owning group permissions in the ACLs that a new directory has inherited. Its mode sets
// only their mask.
func admitGroup(dir *client.Volume, perm uint16) error {
	for _, name := range []string{acl.Access, acl.Default} {
		value, err := dir.GetXattr(".", name)
		if errors.Is(err, ashlar.NoAttr) {
			continue
		} else if err != nil {
			return err
		}
		list, err := acl.Parse(value)
		if err != nil {
			return err
		}
		list.Find(acl.Group).Perm = perm
		if err := dir.SetXattr(".", name, list.Encode(), 0); err != nil {
			return err
		}
	}
	return nil
}

// completeVolumeRoots completes VOLUME:/ in the arguments from a position on.
func completeVolumeRoots(inv *command.Invocation, from int) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, word string) (roots []string, _ cobra.ShellCompDirective) {
		if len(a) >= from {
			names, _ := inv.CompleteVolumeNames(c, a, word)
			for _, name := range names {
				roots = append(roots, name+":/")
			}
		}
		return roots, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}
