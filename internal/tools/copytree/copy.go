// Package copytree copies files and directory trees between the local file system and volumes, without a mount.
package copytree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// copyBuffer is the size of one read or write.
const copyBuffer = 1 << 20

// Options says what to copy, as the flags of cp(1) do.
type Options struct {
	Recursive bool // copy directories
	Archive   bool // copy directories, and keep owners, times and symbolic links
}

// Progress receives the progress of a copy. Both functions must be set.
type Progress struct {
	File  func(name string) // is called when the copy of a file starts
	Bytes func(n int)       // is called after each write
}

// Copier is a copy that is ready to run.
type Copier struct {
	o         Options
	from      []Path
	to        Path
	into      bool // to is an existing directory
	progress  Progress
	total     uint64
	left      map[fileID]bool // measured and not yet copied
	lossy     string          // see Lossy
	lostOwner string          // see LostOwner
}

// New checks and measures the sources. If to is a directory, they will be copied into it.
func New(o Options, from []Path, to Path) (*Copier, error) {
	fi, err := to.tree.Stat(to.name)
	c := &Copier{o: o, from: from, to: to, into: err == nil && fi.IsDir(), left: map[fileID]bool{}}
	if len(from) > 1 && !c.into {
		return nil, cmderr.Usagef("cannot copy several sources to %s because it is not a directory", to.text)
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

// Lossy returns the first source file with a hard link, an ACL or an extended attribute, which a
// copy does not preserve. It returns "" if there is none, or if Archive is not set.
func (c *Copier) Lossy() string { return c.lossy }

// LostOwner returns the first copy whose owner Run was not permitted to set, or "". It is always ""
// unless this process runs as root, because other users do not expect to preserve owners.
func (c *Copier) LostOwner() string { return c.lostOwner }

// Run copies the sources. It fails with ashlar.Busy if it missed a file that was moved within a source
// during the copy. The caller must sync a destination volume.
func (c *Copier) Run(ctx context.Context, p Progress) error {
	c.progress = p
	for _, src := range c.from {
		if err := c.copy(ctx, src, c.destination(src)); err != nil {
			return err
		}
	}
	for _, src := range c.from {
		if err := c.checkComplete(src); err != nil {
			return err
		}
	}
	return nil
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
func (c *Copier) copy(ctx context.Context, src, dst Path) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	fi, err := c.stat(src)
	if err != nil {
		return err
	}
	delete(c.left, statOf(fi).id)
	switch {
	case fi.IsDir():
		err = c.dir(ctx, src, dst, fi)
	case fi.Mode()&fs.ModeSymlink != 0:
		err = link(src, dst)
	case fi.Mode().IsRegular():
		err = c.file(src, dst, fi)
	default:
		err = ashlar.E("cp", ashlar.Unsupported, src.text, errors.New("only regular files, directories and symbolic links can be copied"))
	}
	if err != nil {
		return err
	}
	return c.attributes(dst, fi)
}

func (c *Copier) dir(ctx context.Context, src, dst Path, fi fs.FileInfo) error {
	const ownerAccess = 0o700 // so that its entries can be created
	if err := dst.tree.Mkdir(dst.name, fi.Mode().Perm()|ownerAccess); err != nil {
		if have, serr := dst.tree.Stat(dst.name); serr != nil || !have.IsDir() {
			return err
		}
	}
	ds, err := src.tree.ReadDir(src.name)
	if err != nil {
		return err
	}
	for _, d := range ds {
		if err := c.copy(ctx, src.join(d.Name()), dst.join(d.Name())); err != nil {
			return err
		}
	}
	return nil
}

func link(src, dst Path) error {
	target, err := src.tree.ReadLink(src.name)
	if err != nil {
		return err
	}
	if fi, err := dst.tree.Lstat(dst.name); err == nil && fi.Mode()&fs.ModeSymlink != 0 {
		if err := dst.tree.Remove(dst.name); err != nil {
			return err
		}
	}
	return dst.tree.Symlink(target, dst.name)
}

func (c *Copier) file(src, dst Path, fi fs.FileInfo) error {
	c.progress.File(path.Base(src.name))
	in, err := src.tree.Open(src.name)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := dst.tree.create(dst.name, fi.Mode().Perm())
	if err != nil {
		return err
	}
	if err := truncateCopy(out, in, src, dst); err != nil {
		return errors.Join(err, out.Close())
	}
	err = Stream(out, in, c.progress.Bytes)
	if cerr := out.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("cannot copy %s to %s: %w", src.text, dst.text, err)
	}
	return nil
}

// truncateCopy empties an open destination, unless it is the source under another name.
func truncateCopy(out writableFile, in fs.File, src, dst Path) error {
	existing, err := out.Stat()
	if err != nil || existing.Size() == 0 {
		return err
	}
	source, err := in.Stat()
	if err != nil {
		return err
	}
	if sameFile(src, dst, source, existing) {
		return sameFileError(src, dst)
	}
	return out.Truncate(0)
}

// attributes copies owner, mode and times if Archive is set. A failure to set the owner is an error
// only for root, and only if the cause is not a lack of permission: the destination may squash root.
func (c *Copier) attributes(dst Path, fi fs.FileInfo) error {
	if !c.o.Archive {
		return nil
	}
	st := statOf(fi)
	bits := fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky
	if err := dst.tree.Lchown(dst.name, st.uid, st.gid); err != nil {
		if os.Geteuid() == 0 {
			if !errors.Is(err, fs.ErrPermission) {
				return err
			}
			c.lostOwner = cmp.Or(c.lostOwner, dst.text)
		}
		if !fi.IsDir() { // the copy must not run with the rights of its new owner
			bits &^= fs.ModeSetuid | fs.ModeSetgid
		}
	}
	if fi.Mode()&fs.ModeSymlink != 0 {
		return nil
	}
	if err := dst.tree.Chmod(dst.name, fi.Mode()&bits); err != nil {
		return err
	}
	return dst.tree.Chtimes(dst.name, st.atime, fi.ModTime())
}

// Stream copies r to w in large requests. It calls progress with the size of each.
func Stream(w io.Writer, r io.Reader, progress func(n int)) error {
	buf := make([]byte, copyBuffer)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
			progress(n)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
