package fscmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/idmap"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const recursiveHelp = "also change everything below a directory"

func newFSChownCmd(inv *command.Invocation) *cobra.Command {
	t := &treeChange{inv: inv, what: "owner", contentsFirst: true}
	c := &cobra.Command{
		Use: "chown USER[:GROUP] VOLUME:/PATH...", Short: "change the owner and group of files",
		Long: `Changes the owner and group. :GROUP alone keeps the owner. Give numbers, or
names that this machine knows. A symbolic link is changed itself, and is refused
as a parent.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs chown alice:staff main:/team
  ashlar fs chown -R :2001 main:/projects`,
		Args: command.Args(2, -1), ValidArgsFunction: completeVolumeRoots(inv, 1),
		RunE: func(c *cobra.Command, a []string) error {
			owner, err := ParseOwner(c.Context(), a[0])
			if err != nil {
				return err
			}
			t.change = func(dir *client.Volume, name string, fi fs.FileInfo) error {
				if now := command.AttrOf(fi); (owner.UID < 0 || owner.UID == int(now.UID)) && (owner.GID < 0 || owner.GID == int(now.GID)) {
					return nil
				}
				return dir.Lchown(name, owner.UID, owner.GID)
			}
			return t.run(c.Context(), a[1:])
		},
	}
	c.Flags().BoolVarP(&t.recursive, "recursive", "R", false, recursiveHelp)
	return c
}

func newFSChmodCmd(inv *command.Invocation) *cobra.Command {
	t := &treeChange{inv: inv, what: "permissions", skipsLinks: true}
	c := &cobra.Command{
		Use: "chmod MODE VOLUME:/PATH...", Short: "change the permissions of files",
		Long: `Changes permissions. MODE has up to four octal digits, or is symbolic as in
chmod(1), but no umask applies. An octal mode also replaces a directory's setgid
bit. Symbolic links are not followed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar fs chmod 2770 main:/team
  ashlar fs chmod -R g+rwX,o= main:/projects`,
		Args: command.Args(2, -1), ValidArgsFunction: completeVolumeRoots(inv, 1),
		RunE: func(c *cobra.Command, a []string) error {
			mode, err := ParseModeChange(a[0])
			if err != nil {
				return err
			}
			t.change = func(dir *client.Volume, name string, fi fs.FileInfo) error {
				if to := mode.Apply(fi.Mode()); to != fi.Mode() {
					return dir.Lchmod(name, to) // a user may have replaced the file with a link
				}
				return nil
			}
			return t.run(c.Context(), a[1:])
		},
	}
	c.Flags().BoolVarP(&t.recursive, "recursive", "R", false, recursiveHelp)
	return c
}

// FileOwner is a user and a group. -1 leaves one unchanged.
type FileOwner struct{ UID, GID int }

// ParseOwner reads USER, USER:GROUP or :GROUP. "USER:" selects the user's primary group, as in chown(1).
func ParseOwner(ctx context.Context, text string) (o FileOwner, err error) {
	user, group, hasColon := strings.Cut(strings.TrimSpace(text), ":")
	if o = (FileOwner{-1, -1}); user+group == "" {
		return o, cmderr.Usagef("the owner is empty: write USER, USER:GROUP or :GROUP")
	}
	if hasColon && group == "" {
		account, err := findAccount(ctx, "user", user, "a numeric user and group ID, such as 1000:1000")
		if err != nil {
			return o, err
		}
		return FileOwner{int(account.UID), int(account.GID)}, nil
	}
	if o.UID, err = AccountID(ctx, "user", user); err == nil {
		o.GID, err = AccountID(ctx, "group", group)
	}
	return o, err
}

// AccountID returns the ID of a "user" or a "group", or -1 for an empty name.
func AccountID(ctx context.Context, kind, name string) (int, error) {
	if name == "" {
		return -1, nil
	}
	if n, err := strconv.ParseUint(name, 10, 32); err == nil && n < min(math.MaxUint32, math.MaxInt) {
		return int(n), nil
	}
	account, err := findAccount(ctx, kind, name, "the numeric ID")
	switch {
	case err != nil:
		return -1, err
	case kind == "group":
		return int(account.GID), nil
	}
	return int(account.UID), nil
}

// findAccount looks up a "user" or a "group" by its name on this machine.
// The error for an unknown name asks for the alternative.
func findAccount(ctx context.Context, kind, name, alternative string) (*ashlar.Cred, error) {
	find := idmap.New().User
	if kind == "group" {
		find = idmap.New().Group
	}
	account, err := find(ctx, name)
	if err == nil && account == nil {
		err = cmderr.Usagef("this machine has no %s named %q: give %s", kind, name, alternative)
	}
	return account, err
}

func hintOfRoot(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return cmderr.Hintf(err, "the command acts as the user who runs it: run it as root")
	}
	return err
}

// withoutPath removes the operation and the path from an error.
func withoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// openDirectory returns a view whose root is the directory that fi describes. If a user replaces the
// directory or one of its entries with a symbolic link, a change cannot leave the tree through that link.
func openDirectory(parent *client.Volume, name string, fi fs.FileInfo) (*client.Volume, error) {
	dir, err := parent.SubVolume(name)
	if err != nil {
		return nil, err
	}
	now, err := dir.Lstat(".")
	if err == nil && command.AttrOf(now).Inode != command.AttrOf(fi).Inode {
		err = command.Failf(ashlar.Conflict, "the directory was replaced while the command was running")
	}
	return dir, err
}

// openParent returns a view whose root is the parent directory of a path. It refuses symbolic links,
// because a user could redirect the command with one. If created is not nil, it creates missing directories,
// and calls created with the path of each.
func openParent(v *client.Volume, name string, created func(dir string)) (*client.Volume, error) {
	parts := strings.Split(name, "/")
	for i, part := range parts[:len(parts)-1] {
		fi, err := v.Lstat(part)
		if created != nil && errors.Is(err, fs.ErrNotExist) {
			if err = v.Mkdir(part, 0o755); err == nil {
				created(path.Join(parts[:i+1]...))
			}
			if err == nil || errors.Is(err, fs.ErrExist) {
				fi, err = v.Lstat(part)
			}
		}
		if err != nil {
			return nil, err
		}
		if fi.Mode().Type() == fs.ModeSymlink {
			link := v.Name() + ":/" + path.Join(parts[:i+1]...)
			return nil, command.Failf(ashlar.NotDir, "%s is a symbolic link; give a path without links", ashlar.Printable(link))
		}
		if v, err = openDirectory(v, part, fi); err != nil {
			return nil, err
		}
	}
	return v, nil
}

const (
	changesAtOnce = 32
	failuresShown = 10
)

// treeChange changes an attribute of files, and with recursive of whole trees.
type treeChange struct {
	inv           *command.Invocation
	what          string
	change        func(dir *client.Volume, name string, fi fs.FileInfo) error
	recursive     bool
	skipsLinks    bool
	contentsFirst bool // so that a directory's new owner cannot interfere

	bar    *command.Bar
	mu     sync.Mutex
	failed int
	errs   []error // the first failuresShown
}

// run continues after a file has failed, and reports the failures at the end.
func (t *treeChange) run(ctx context.Context, paths []string) error {
	if t.bar = (&command.Bar{}); t.recursive {
		t.bar = command.NewBar(t.inv, "files and directories", 0, false)
	}
	err := t.inv.EachPath(ctx, paths, func(v *client.Volume, r command.VolumePath) error {
		parent, err := openParent(v, r.Name, nil)
		var fi fs.FileInfo
		if err == nil {
			fi, err = parent.Lstat(path.Base(r.Name))
		}
		switch text := v.Name() + ":" + path.Join("/", r.Name); {
		case err != nil:
			t.note(text, err)
		case t.skipsLinks && fi.Mode().Type() == fs.ModeSymlink:
			t.note(text, errors.New("it is a symbolic link; give the path that it points to"))
		default:
			t.note(text, t.visit(ctx, parent, path.Base(r.Name), fi, text))
		}
		return ctx.Err()
	})
	if t.failed > len(t.errs) {
		t.errs = append(t.errs, fmt.Errorf("%d more files could not be changed", t.failed-len(t.errs)))
	}
	err = errors.Join(append(t.errs, err)...)
	t.bar.Done(err)
	return hintOfRoot(err)
}

func (t *treeChange) note(text string, err error) {
	if err == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failed++; t.failed <= failuresShown {
		t.errs = append(t.errs, fmt.Errorf("cannot change the %s of %s: %w", t.what, ashlar.Printable(text), withoutPath(err)))
	}
}

// visit changes one entry of a directory, and its contents. text is the entry's path for messages.
func (t *treeChange) visit(ctx context.Context, parent *client.Volume, name string, fi fs.FileInfo, text string) error {
	t.bar.Add(1)
	switch {
	case t.skipsLinks && fi.Mode().Type() == fs.ModeSymlink:
		return nil
	case !fi.IsDir():
		return t.change(parent, name, fi)
	}
	dir, err := openDirectory(parent, name, fi)
	if err != nil {
		return err
	}
	if !t.contentsFirst {
		t.note(text, t.change(dir, ".", fi))
	}
	if t.recursive {
		err = t.visitContents(ctx, dir, text)
	}
	if t.contentsFirst && ctx.Err() == nil {
		t.note(text, t.change(dir, ".", fi))
	}
	return err
}

func (t *treeChange) visitContents(ctx context.Context, dir *client.Volume, text string) error {
	entries, err := dir.ReadDir(".")
	if err != nil {
		return err
	}
	var changes errgroup.Group
	changes.SetLimit(changesAtOnce)
	for _, e := range entries {
		visit := func() error {
			child := strings.TrimSuffix(text, "/") + "/" + e.Name()
			fi, err := e.Info()
			if err == nil {
				err = t.visit(ctx, dir, e.Name(), fi, child)
			}
			if !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil { // a file may be deleted meanwhile
				t.note(child, err)
			}
			return nil
		}
		switch {
		case ctx.Err() != nil, e.Name() == client.SnapshotsDir && text == dir.Name()+":/":
		case e.IsDir():
			_ = visit() // it notes its own failures
		default:
			changes.Go(visit)
		}
	}
	return changes.Wait()
}
