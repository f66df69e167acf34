// Package copytree copies files and directory trees between the local file system and volumes, without a mount.
package copytree

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Options says what to copy, as the flags of cp(1) do.
type Options struct {
	Recursive bool // copy directories
	Archive   bool // copy directories, and keep owners, times, links, ACLs and extended attributes
}

// Progress receives the progress of a copy. Both functions must be set.
type Progress struct {
	File  func(name string) // is called when the copy of a file starts
	Bytes func(n int)       // is called after each write, and for each hole
}

// Copier is a copy that is ready to run.
type Copier struct {
	o        Options
	from     []source
	to       Path
	into     bool // to is an existing directory
	progress Progress
	total    uint64
	buf      []byte
	links    map[fileID]Path // the first copy of each file that has several names
	omitted  omissions
}

// New checks and measures the sources. If to is a directory, they will be copied into it.
func New(o Options, from []Path, to Path) (*Copier, error) {
	fi, err := to.tree.Stat(to.name)
	c := &Copier{o: o, to: to, into: err == nil && fi.IsDir(), links: map[fileID]Path{}}
	if len(from) > 1 && !c.into {
		return nil, cmderr.Usagef("cannot copy several sources to %s because it is not a directory", to.text)
	}
	if err := c.checkDistinct(from); err != nil {
		return nil, err
	}
	for _, src := range from {
		if err := c.measure(src); err != nil {
			return nil, err
		}
	}
	if !c.into && NamesDirectory(to.text) {
		if err := c.checkNewDirectory(from[0], err); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// NamesDirectory reports whether a path, as the user wrote it, can only be a directory.
func NamesDirectory(text string) bool {
	text = filepath.ToSlash(text)
	return strings.HasSuffix(text, "/") || strings.HasSuffix(text, "/.")
}

// checkNewDirectory refuses a destination that is written as a directory and is none, unless the copy
// creates that directory. statErr is the error of looking up the destination.
func (c *Copier) checkNewDirectory(src Path, statErr error) error {
	if statErr == nil {
		return ashlar.E("cp", ashlar.NotDir, c.to.text, nil)
	}
	if !errors.Is(statErr, fs.ErrNotExist) {
		return statErr
	}
	if fi, err := c.stat(src); err != nil || fi.IsDir() {
		return err
	}
	return cmderr.Hintf(ashlar.E("cp", ashlar.NotExist, "", fmt.Errorf("the directory %s does not exist", c.to.text)),
		"create the directory first, or give the name of the new file without a slash at its end")
}

// Size returns the number of bytes to copy.
func (c *Copier) Size() uint64 { return c.total }

// Run copies the sources. If it succeeds, the copy is equal to the sources at one instant. It fails with
// ashlar.Busy if a source has changed since New. The caller must sync a destination volume.
func (c *Copier) Run(ctx context.Context, p Progress) error {
	c.progress, c.buf = p, make([]byte, copyBuffer)
	for _, src := range c.from {
		if err := c.copy(ctx, src.Path, c.destination(src.Path), named); err != nil {
			return err
		}
	}
	for _, src := range c.from {
		if err := c.checkUnchanged(src); err != nil {
			return err
		}
	}
	return c.omitted.err()
}

// destination returns the path of a source's copy.
func (c *Copier) destination(src Path) Path {
	if base := path.Base(src.name); c.into && base != "." && base != "/" {
		return c.to.join(base)
	}
	return c.to
}

// stat follows symbolic links, unless they are to be copied as links.
func (c *Copier) stat(s Path) (fs.FileInfo, error) {
	if c.o.Archive {
		return s.tree.Lstat(s.name)
	}
	return s.tree.Stat(s.name)
}

// copy copies a file or a tree.
func (c *Copier) copy(ctx context.Context, src, dst Path, at place) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	fi, err := c.stat(src)
	if err != nil {
		return err
	}
	if c.o.Archive && c.linked(src, dst, fi) {
		return nil
	}
	var l limits
	var isNew bool
	if fi.IsDir() || fi.Mode().IsRegular() {
		if l, isNew, err = c.prepare(src, dst, fi, at); err != nil {
			return err
		}
	}
	switch {
	case fi.IsDir():
		err = c.dir(ctx, src, dst, l)
	case fi.Mode()&fs.ModeSymlink != 0:
		err = symlink(src, dst)
	case fi.Mode().IsRegular():
		err = c.file(src, dst, fi, l, isNew)
	default:
		err = ashlar.E("cp", ashlar.Unsupported, src.text, errors.New("only regular files, directories and symbolic links can be copied"))
	}
	if err != nil || !c.o.Archive {
		return err
	}
	return c.attributes(src, dst, fi, l)
}

// prepare makes an existing destination ready for the copy of a file or directory. It returns the limits of
// the copy's permissions, and reports whether the destination has to be created.
func (c *Copier) prepare(src, dst Path, fi fs.FileInfo, at place) (l limits, isNew bool, err error) {
	source, err := permissionsOf(src, fi)
	if l = (limits{source}); err != nil || at == inNewDirectory {
		return l, true, err
	}
	existing, statErr := dst.tree.Stat(dst.name)
	if statErr == nil && !c.o.Archive {
		replaced, err := permissionsOf(dst, existing)
		if err != nil {
			return nil, false, err
		}
		l = append(l, replaced)
	}
	if removed, err := c.unshare(src, dst, fi, at); removed || err != nil || statErr != nil {
		return l, true, err
	}
	if existing.IsDir() != fi.IsDir() { // the copy fails
		return l, false, nil
	}
	if err = c.closeExisting(dst, existing, source); err == nil && existing.IsDir() {
		c.handOver(dst, existing, fi)
	}
	return l, false, err
}

func (c *Copier) dir(ctx context.Context, src, dst Path, l limits) error {
	const ownerAccess = 0o700 // so that its entries can be created
	at := inNewDirectory
	if err := dst.tree.Mkdir(dst.name, c.initialMode(l)|ownerAccess); err != nil {
		if have, serr := dst.tree.Stat(dst.name); serr != nil || !have.IsDir() {
			return err
		}
		at = inExistingDirectory
	} else if err := c.completeMode(dst, l); err != nil {
		return err
	}
	ds, err := src.tree.ReadDir(src.name)
	if err != nil {
		return err
	}
	for _, d := range ds {
		if err := c.copy(ctx, src.join(d.Name()), dst.join(d.Name()), at); err != nil {
			return err
		}
	}
	return nil
}
