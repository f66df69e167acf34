package copytree

import (
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/sparse"
)

// Path is a file or directory, local or in a volume.
type Path struct {
	tree tree
	name string
	text string // as the user wrote it, for errors
}

// Local returns a path in the local file system.
func Local(name string) Path { return Path{localTree{}, filepath.ToSlash(filepath.Clean(name)), name} }

// InVolume returns the path name in v. Errors show it as text.
func InVolume(v *client.Volume, name, text string) Path { return Path{remoteTree{v}, name, text} }

func (s Path) join(name string) Path {
	return Path{s.tree, path.Join(s.name, name), path.Join(s.text, name)}
}

// tree is a file system to copy from or to.
type tree interface {
	Stat(name string) (fs.FileInfo, error)
	Lstat(name string) (fs.FileInfo, error)
	ReadDir(name string) ([]fs.DirEntry, error)
	ReadLink(name string) (string, error)
	open(name string) (readableFile, error)
	create(name string, mode fs.FileMode) (writableFile, error)
	Mkdir(name string, mode fs.FileMode) error
	Symlink(target, name string) error
	Link(old, name string) error
	Remove(name string) error
	Lchown(name string, uid, gid int) error
	Chmod(name string, mode fs.FileMode) error
	Chtimes(name string, atime, mtime time.Time) error
	Lchtimes(name string, atime, mtime time.Time) error
	ListXattr(name string) ([]string, error)
	GetXattr(name, attr string) ([]byte, error)
	SetXattr(name, attr string, value []byte, flags int) error
	RemoveXattr(name, attr string) error
	umask() fs.FileMode
}

// readableFile is a file that open has opened.
type readableFile interface {
	fs.File
	io.ReaderAt
	NextData(off int64) (start, end int64, err error)
}

// writableFile is a file that create has opened. It still has its old content.
type writableFile interface {
	io.WriteCloser
	io.WriterAt
	Stat() (fs.FileInfo, error)
	Truncate(size int64) error
}

// remoteTree is a volume.
type remoteTree struct{ *client.Volume }

func (t remoteTree) create(name string, mode fs.FileMode) (writableFile, error) {
	return t.OpenFile(name, os.O_CREATE|os.O_WRONLY, mode)
}

func (remoteTree) umask() fs.FileMode { return 0 }

func (t remoteTree) open(name string) (readableFile, error) { return t.OpenFile(name, os.O_RDONLY, 0) }

// localTree is the local file system.
type localTree struct{}

func (localTree) Stat(n string) (fs.FileInfo, error)      { return os.Stat(n) }
func (localTree) Lstat(n string) (fs.FileInfo, error)     { return os.Lstat(n) }
func (localTree) ReadDir(n string) ([]fs.DirEntry, error) { return os.ReadDir(n) }
func (localTree) ReadLink(n string) (string, error)       { return os.Readlink(n) }
func (localTree) Link(old, n string) error                { return os.Link(old, n) }
func (localTree) Mkdir(n string, m fs.FileMode) error     { return os.Mkdir(n, m) }
func (localTree) Symlink(target, n string) error          { return os.Symlink(target, n) }
func (localTree) Remove(n string) error                   { return os.Remove(n) }
func (localTree) Lchown(n string, uid, gid int) error     { return os.Lchown(n, uid, gid) }
func (localTree) Chmod(n string, m fs.FileMode) error     { return os.Chmod(n, m) }
func (localTree) Chtimes(n string, a, m time.Time) error  { return os.Chtimes(n, a, m) }
func (localTree) create(n string, m fs.FileMode) (writableFile, error) {
	return os.OpenFile(n, os.O_CREATE|os.O_WRONLY, m)
}

func (localTree) open(n string) (readableFile, error) {
	f, err := os.Open(n)
	return localFile{f}, err
}

// localFile is an open file in the local file system.
type localFile struct{ *os.File }

func (f localFile) NextData(off int64) (start, end int64, err error) {
	return sparse.NextData(f.File, off)
}
